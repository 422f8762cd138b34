//! The zones above the members and the instances.

use serde_json::json;

use crate::browser::Browser;
use crate::mock::{MockApi, instance, member};

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_zones_show_their_counts_and_filter_both_lists() {
    let hosts = [
        ("n1", "eu", "a", "alive", "passing"),
        ("n2", "eu", "a", "alive", "critical"),
        ("n3", "eu", "<b> \"x\"", "alive", "passing"),
        ("n4", "us", "a", "dead", "critical"),
        ("n5", "", "", "alive", "passing"),
    ];
    let members = hosts.map(|(name, region, zone, status, _)| {
        let mut member = member(name, status);
        member["tags"] = json!({"region": region, "zone": zone});
        member
    });
    let api = MockApi::serve(members.into());
    api.change(|it| {
        it.instances = hosts
            .map(|(name, .., health)| instance("web", name, health))
            .into();
        it.instances.push(instance("db", "n1", "passing"));
    });
    let browser = Browser::open_at(&api.address, "#/members");
    browser.wait_for_texts(
        "#member-zones a",
        &[
            "eu/<b> 'x' 1 of 1 alive",
            "eu/a 2 of 2 alive",
            "no zone 1 of 1 alive",
            "us/a 0 of 1 alive",
        ],
    );
    browser.click("#member-zones a");
    browser.wait_for_texts("td.name b", &["n3"]);
    browser.click("#member-zones [data-key='eu/a']");
    browser.wait_for_texts("td.name b", &["n1", "n2"]);
    browser.screenshot("zones-members");
    browser.click("#member-zones [aria-current]");
    browser.wait_for_texts("#shown", &["5"]);

    browser.visit("#/services/web");
    browser.wait_for_texts(
        "#instance-zones .quiet",
        &[
            "1 of 1 healthy",
            "1 of 2 healthy",
            "1 of 1 healthy",
            "0 of 1 healthy",
        ],
    );
    browser.screenshot("zones-service");
    browser.click("#instance-zones [data-key='us/a']");
    browser.wait_for_texts("#instances .name", &["n4"]);
    browser.resize(390, 844);
    browser.wait_for("document.documentElement.scrollWidth <= 390");
    browser.screenshot("zones-phone");

    api.change(|it| {
        it.members
            .iter_mut()
            .for_each(|member| member["tags"] = json!({}))
    });
    browser.wait_for("!document.querySelector('#instance-zones').checkVisibility()");
    browser.assert_clean(false);
}
