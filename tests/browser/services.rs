//! The services view, against a real agent.

use support::Agent;

use crate::browser::Browser;

#[test]
#[ignore = "slow"]
fn slow_a_failing_instance_is_listed_first_with_its_reason_as_text() {
    let agent = Agent::start("n1", &["--service", "api=5001,api=5002"]);
    let Some(browser) = Browser::open_at(&agent.http, "#/services") else {
        return;
    };
    browser.wait_for_texts("#service-list .quiet", &["2 of 2 healthy"]);
    let service =
        r#"{"port": 80, "tags": ["<i>/api"], "checks": [{"ttl": "1h", "status": "passing"}]}"#;
    agent.put("/v1/self/services/web", service);
    agent.put(
        "/v1/self/checks/service:web",
        r#"{"status": "critical", "output": "<img> disk full"}"#,
    );
    browser.wait_for(
        "/<i>.*<img> disk full/.test(document.querySelector('#instances li').textContent)",
    );
    browser.wait_for_texts("#service-list .badge", &["down", "passing"]);
    // The member table's own summary omits critical instances.
    browser.visit("#/members");
    browser.wait_for_text("td.services", "web:80");
    browser.visit("#/services");

    // An instance with a warning still receives traffic.
    agent.put("/v1/self/checks/service:web", r#"{"status": "warning"}"#);
    browser.wait_for_texts("#service-list .badge", &["degraded", "passing"]);
    browser.wait_for_texts(
        "#service-list .quiet",
        &["1 of 1 healthy", "2 of 2 healthy"],
    );
    browser.resize(390, 844);
    browser.wait_for("document.documentElement.scrollWidth <= 390");
    browser.assert_clean(false);
}
