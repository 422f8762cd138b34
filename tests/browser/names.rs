//! Long host names and maintenance on a phone-sized screen.

use rumord::member::NodeName;
use serde_json::{Value, json};

use crate::browser::Browser;
use crate::mock::{AT, MockApi, member};

const LABELS: &str = "[...document.querySelectorAll('td.name b')]";

/// A member whose name differs from its peers' only in the middle.
fn cloud_member((pool, number): (&str, u8)) -> Value {
    let full =
        format!("gke-production-{pool}-default-pool-{number}.europe-west4-a.c.example.internal");
    let mut member = member(NodeName::shorten(&full).unwrap().as_str(), "alive");
    member["full_name"] = full.into();
    member
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_long_names_and_maintenance_are_visible_at_390_pixels() {
    let mut members = [("api", 2), ("api", 10), ("web", 2), ("web", 10)].map(cloud_member);
    members[1]["maintenance"] = json!({"until": AT, "reason": "new disk"});
    let mock = MockApi::serve(members.to_vec());
    let browser = Browser::open_at(&mock.address, "#/members");
    browser.resize(390, 844);
    browser.reload();
    browser.wait_for(&format!(
        "new Set({LABELS}.map((b) => b.textContent)).size === 4"
    ));
    browser.wait_for(&format!(
        "{LABELS}.every((b) => b.scrollWidth <= b.clientWidth)"
    ));
    browser.wait_for("document.documentElement.scrollWidth <= 390");
    browser.wait_for("/maintenance/.test(document.querySelectorAll('td.name')[1].innerText)");
    browser.visit("#/overview");
    browser.wait_for("/1 in maintenance/.test(document.querySelector('#ring canvas').ariaLabel)");

    browser.keys("/example.internal status:maintenance".chars());
    browser.wait_for(&format!("{LABELS}.length === 1"));
    browser.eval("document.querySelector('td.name').click()");
    browser.wait_for_texts("#panel-title", &[members[1]["full_name"].as_str().unwrap()]);
    browser.assert_clean(false);
}
