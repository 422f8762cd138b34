//! The services card, against a real agent.

use support::Agent;

use crate::browser::Browser;

#[test]
fn a_failing_instance_is_listed_first_with_its_reason_as_text() {
    let agent = Agent::start("n1", &["--service", "api=5001,api=5002"]);
    let Some(browser) = Browser::open(&agent.http) else {
        return;
    };
    browser.load();
    browser.wait_for("document.getElementById('services-state').textContent === '2 of 2 passing'");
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
    browser.screenshot("services", 1400, 900);
    browser.resize(390, 844);
    browser.wait_for("document.documentElement.scrollWidth <= 390");
    browser.assert_clean(false);
}
