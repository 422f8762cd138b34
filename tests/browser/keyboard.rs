//! The page without a mouse.

use crate::browser::{Browser, DOWN, END, ENTER, ESCAPE, HOME, TAB};
use crate::mock::{MockApi, member};
use crate::scenes;

/// Names of the rows, from the top.
const NAMES: &str = "[...document.querySelectorAll('#table tr[data-name]')]
    .map((row) => row.dataset.name).join(' ')";
const ACTIVE: &str = "document.getElementById('table').getAttribute('aria-activedescendant')";
const FOCUSED: &str = "document.activeElement.id";

fn six() -> MockApi {
    let statuses = [
        ("n1", "alive"),
        ("n2", "left"),
        ("n3", "dead"),
        ("n4", "suspect"),
        ("n9", "alive"),
        ("n10", "alive"),
    ];
    let members = statuses.map(|(name, status)| {
        let mut member = member(name, status);
        member["tags"] = serde_json::json!({"zone": if name == "n9" { "b" } else { "a" }});
        member["rtt_ms"] = match name {
            "n1" => serde_json::Value::Null,
            "n9" => 7.5.into(),
            _ => 0.4.into(),
        };
        member
    });
    MockApi::serve(members.into())
}

fn assert_names(browser: &Browser, names: &str) {
    browser.wait_for(&format!("{NAMES} === '{names}'"));
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_keyboard_reaches_everything() {
    let mock = six();
    let browser = Browser::open_at(&mock.address, "#/members");
    // Sorted by urgency, then naturally by name.
    assert_names(&browser, "n4 n3 n1 n9 n10 n2");

    browser.keys(['/']);
    assert_eq!(browser.text(FOCUSED), "filter");
    for (typed, names) in [
        ("tag:zone=b", "n9"),
        ("zone:b", "n9"),
        ("zone=b", "n9"),
        ("status=FAILED", "n3"),
        ("status:dead,suspect", "n4 n3"),
        ("-status:alive -n2", "n4 n3"),
        ("web:8080 name:n1.*", "n1 n10"),
    ] {
        browser.keys(typed.chars());
        assert_names(&browser, names);
        browser.keys([ESCAPE]);
        assert_names(&browser, "n4 n3 n1 n9 n10 n2");
    }
    browser.keys("nobody".chars());
    assert_names(&browser, "");
    browser.wait_for("!document.getElementById('empty').hidden");
    browser.keys([ESCAPE, ENTER]);
    browser.wait_for(&format!("{FOCUSED} === 'table'"));

    browser.keys([HOME, DOWN]);
    browser.wait_for(&format!("{ACTIVE} === 'row-n3'"));
    browser.keys([END]);
    browser.wait_for(&format!("{ACTIVE} === 'row-n2'"));
    browser.keys([HOME, ENTER]);
    browser.wait_for("document.getElementById('panel-summary').textContent === 'It is alive.'");
    assert_eq!(browser.text(FOCUSED), "panel-title");
    assert_eq!(
        browser.text("document.getElementById('panel-title').textContent"),
        "n4"
    );
    assert_eq!(browser.text("location.hash"), "#/members/n4");
    let command = browser.text("document.getElementById('panel-command').dataset.copy");
    let here = format!("rumord explain n4 --http http://{}", mock.address);
    assert_eq!(command, here);
    browser.keys([ESCAPE]);
    browser.wait_for("document.getElementById('panel').hidden");
    assert_eq!(browser.text(FOCUSED), "table");

    browser.keys(['?']);
    browser.wait_for("document.getElementById('help').open");
    browser.keys([ESCAPE]);
    browser.wait_for("!document.getElementById('help').open");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_keyboard_reaches_every_view_and_its_filter() {
    let mock = scenes::troubled();
    let browser = Browser::open(&mock.address);
    // The skip link leads to the first problem.
    browser.wait_for_text("#problems", "db has no healthy instance");
    browser.keys([TAB, ENTER, ENTER]);
    browser.wait_for_text("#instances-title", "db");
    assert_eq!(browser.text(FOCUSED), "view-services");
    browser.keys([ESCAPE]);
    browser.wait_for_text("#instances-title", "All instances");

    for (typed, rows, texts) in [
        ("3/health:warning", "#service-list b", &["web"][..]),
        ("3/member:n1 -web", "#instances b", &["api"]),
        ("4/kind:user", "#tail b", &["deploy"]),
        ("5/sched", "#holders b", &["scheduler"]),
        ("1/status:dead", "td.name b", &["n3"]),
    ] {
        browser.keys(typed.chars());
        browser.wait_for_texts(rows, texts);
        // The first press clears the filter, and the second leaves it.
        browser.keys([ESCAPE, ESCAPE]);
    }

    // A focused row keeps the focus when an update moves it.
    browser.keys("3/web".chars().chain([ENTER, ESCAPE]));
    browser.wait_for_texts("#service-list b", &["db", "web", "api"]);
    mock.change(|answers| {
        for instance in &mut answers.instances {
            let service = instance["service"].as_str().unwrap();
            instance["routable"] = (!service.eq_ignore_ascii_case("web")).into();
        }
    });
    browser.wait_for_texts("#service-list b", &["web", "db", "api"]);
    assert_eq!(
        browser.text("document.activeElement.hash"),
        "#/services/web"
    );
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_every_column_sorts_both_ways_by_keyboard() {
    let mock = six();
    let browser = Browser::open_at(&mock.address, "#/members");
    assert_names(&browser, "n4 n3 n1 n9 n10 n2");
    browser.keys(['/', TAB]);
    let columns = browser.eval("document.querySelectorAll('#table th button').length");
    assert_eq!(columns, 9);
    browser.eval("document.querySelector('th.name button').focus()");
    browser.keys([ENTER]);
    assert_names(&browser, "n1 n2 n3 n4 n9 n10");
    browser.keys([ENTER]);
    assert_names(&browser, "n10 n9 n4 n3 n2 n1");
    assert_eq!(
        browser.text("document.querySelector('th.name').ariaSort"),
        "descending"
    );
    browser.eval("document.querySelector('th.rtt button').focus()");
    browser.keys([ENTER]);
    // Unknown values come last in both directions.
    assert_names(&browser, "n9 n2 n3 n4 n10 n1");
    browser.keys([ENTER]);
    assert_names(&browser, "n2 n3 n4 n10 n9 n1");
    browser.eval("document.querySelector('th.phi button').focus()");
    browser.keys([ENTER]);
    assert_names(&browser, "n4 n1 n2 n3 n9 n10");
    browser.eval("document.querySelector('th.tags button').focus()");
    browser.keys([ENTER]);
    assert_names(&browser, "n1 n2 n3 n4 n10 n9");
    assert_eq!(
        browser.text("document.querySelector('th.phi').ariaSort"),
        "none"
    );
    browser.assert_clean(false);
}
