//! The overview's list of problems, and their links.

use serde_json::{Value, json};

use crate::browser::Browser;
use crate::mock::{AT, instance, problem};
use crate::scenes;

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_every_problem_is_listed_by_severity_with_a_link_to_its_view() {
    let mock = scenes::troubled();
    let browser = Browser::open(&mock.address);
    browser.wait_for_text("#verdict", "11 problems");
    let listed = browser.eval(
        "[...document.querySelectorAll('#problems li')]
          .map((row) => [row.querySelector('b').textContent, row.firstChild.hash ?? ''])",
    );
    let expected = json!([
        ["This node cannot write its data directory", ""],
        ["db has no healthy instance", "#/services/db"],
        ["n3 is dead", "#/members/n3"],
        ["web has 2 failing instances", "#/services/web"],
        ["Lock voter n2 has a problem", "#/locks"],
        ["Lock voter n3 is unreachable", "#/locks"],
        ["n4 is suspect", "#/members/n4"],
        ["n5 cannot fully reach n6", "#/members/n6"],
        ["Event delivery to n7 is stalled", "#/events"],
        ["1 handler delivery is parked", "#/events"],
        ["1 handler delivery is being retried", "#/events"],
    ]);
    assert_eq!(listed, expected);
    // The instances of "web" and "WEB" are one service.
    let counts = ["0 of 1 healthy", "2 of 3 healthy", "1 of 1 healthy"];
    browser.wait_for_texts("#summary .quiet", &counts);

    // The node's own problems stay visible in the other views.
    browser.click("#problems a[href='#/locks']");
    browser.wait_for_text("#voters", "its disk is too slow");
    browser.wait_for_text("#notice", "the disk is full");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_only_the_agents_list_decides_whether_all_is_well() {
    let mock = scenes::calm();
    let browser = Browser::open(&mock.address);
    let claim = "9 members alive · 3 services available · 2 locks held";
    browser.wait_for_texts("#verdict > *", &["All is well", claim]);
    let window = json!({"until": AT, "reason": "new disk"});
    mock.change(|answers| {
        answers.members[1]["status"] = "dead".into();
        answers.members[1]["maintenance"] = window.clone();
        answers.instances[3] = instance("web", "n2", "critical");
    });
    browser.wait_for_text("#summary", "2 of 3 healthy");
    browser.wait_for_text("#verdict", "8 of 9 members alive · 1 in maintenance");
    browser.wait_for_text("#verdict", "All is well");
    mock.change(|answers| {
        answers.members[2]["maintenance"] = window;
        answers.instances[1] = instance("db", "n3", "critical");
        answers.problems = vec![problem(
            "service-down",
            "db",
            "db has no healthy instance",
            "",
        )];
    });
    browser.wait_for_texts("#problems b", &["db has no healthy instance"]);
    browser.wait_for_texts("#said", &["db has no healthy instance"]);
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_locks_that_cannot_be_loaded_are_not_reported_as_free() {
    let mock = scenes::calm();
    mock.change(|answers| answers.broken = Some("/v1/voters"));
    let browser = Browser::open_at(&mock.address, "#/locks");
    browser.wait_for_text("#view-locks", "The holders cannot be loaded.");
    mock.change(|answers| answers.broken = None);
    browser.wait_for_text("#holders", "scheduler");
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_an_error_is_a_problem_but_a_route_that_the_node_lacks_is_not() {
    let mock = scenes::calm();
    mock.change(|answers| {
        answers.group = Value::Null;
        answers.broken = Some("/v1/services");
        answers.problems = vec![problem(
            "not-joined",
            "",
            "This node has not joined a cluster",
            "",
        )];
    });
    let browser = Browser::open(&mock.address);
    let titles = [
        "This node has not joined a cluster",
        "The page cannot load the services data",
    ];
    browser.wait_for_texts("#problems b", &titles);
    browser.visit("#/services");
    browser.wait_for_text("#notice", "the store is unavailable");
    mock.change(|answers| {
        answers.broken = None;
        answers.problems.clear();
    });
    browser.visit("#/overview");
    browser.wait_for_text("#verdict", "All is well");
    browser.visit("#/locks");
    browser.wait_for_text("#view-locks", "This node does not serve locks.");
}
