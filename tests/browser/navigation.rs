//! Links, reloading and the back button.

use serde_json::json;

use crate::browser::Browser;
use crate::mock::{AT, instance, problem};
use crate::scenes;

const CURRENT_TAB: &str = "#tabs [aria-current=page]";

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_selection_and_the_filter_survive_a_reload_and_the_back_button() {
    let name = "a/b?q=100% #c";
    let mock = scenes::calm();
    mock.change(|answers| {
        answers.instances.push(instance(name, "n7", "critical"));
        answers
            .problems
            .push(problem("service-down", name, name, ""));
    });
    let browser = Browser::open(&mock.address);
    browser.click("#problems a");
    browser.wait_for_texts("#instances-title", &[name]);
    browser.keys("/member:n7".chars());
    browser.reload();
    browser.wait_for_texts("#instances-title", &[name]);
    browser.wait_for_texts("#service-list b", &[name]);
    let filter = "document.getElementById('services-filter').value";
    assert_eq!(browser.text(filter), "member:n7");

    browser.click("#instances a");
    browser.wait_for_text("#panel-title", "n7");
    browser.wait_for_text(CURRENT_TAB, "Members");
    browser.click("#panel-close");
    browser.wait_for("document.getElementById('panel').hidden");
    browser.back();
    browser.wait_for_text("#panel-title", "n7");
    browser.back();
    browser.wait_for_text("#instances-title", name);
    assert_eq!(browser.text(filter), "member:n7");
    // Typing added no history entries.
    browser.back();
    browser.wait_for_text("#verdict", "1 problem");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_bare_name_opens_that_member_and_a_bad_link_is_harmless() {
    let mock = scenes::calm();
    mock.change(|answers| {
        answers.members[4]["name"] = "services".into();
        answers.members[5]["full_name"] = "n6.example.internal".into();
    });
    let browser = Browser::open_at(&mock.address, "#n4");
    browser.wait_for_text("#panel-title", "n4");
    for (fragment, place, text) in [
        ("#services", "#panel-title", "services"),
        ("#N6.example.internal", "tr.open", "n6"),
        ("#/unknown", CURRENT_TAB, "Overview"),
        (
            "#/services/%zz",
            "#view-services",
            "No member provides %zz.",
        ),
    ] {
        browser.visit(fragment);
        browser.wait_for_text(place, text);
    }
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_paused_events_hold_still_and_catch_up() {
    let event = |name| json!({"time": AT, "kind": "user", "uid": name, "name": name});
    let mock = scenes::calm();
    mock.change(|answers| answers.events.push(event("first")));
    let browser = Browser::open_at(&mock.address, "#/events");
    browser.wait_for_texts("#tail b", &["first"]);
    browser.click("#events-pause");
    mock.change(|answers| answers.events.push(event("second")));
    browser.visit("#/overview");
    browser.wait_for_text("#latest", "second");
    browser.visit("#/events");
    browser.wait_for_texts("#tail b", &["first"]);
    browser.click("#events-pause");
    browser.wait_for_texts("#tail b", &["second", "first"]);
    browser.assert_clean(false);
}
