//! The services view, against a real agent.

use support::tools::clean;
use support::{Agent, Cluster, member};

use crate::browser::Browser;
use crate::mock::{self, MockApi};

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_failing_instance_is_listed_first_with_its_reason_as_text() {
    let agent = Agent::start("n1", &["--service", "api=5001,api=5002"]);
    let browser = Browser::open_at(&agent.http, "#/services");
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

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_last_resort_is_not_shown_as_without_traffic() {
    let api = MockApi::serve(vec![
        mock::member("n1", "alive"),
        mock::member("n2", "dead"),
    ]);
    let mut offered = mock::instance("db", "n2", "critical");
    offered["last_resort"] = true.into();
    offered["reason"] = "offered as a last resort".into();
    api.change(|answers| answers.instances = vec![offered]);

    let browser = Browser::open_at(&api.address, "#/services");
    browser.wait_for_texts("#service-list .quiet", &["1 of 1 as a last resort"]);
    browser.wait_for_texts("#instances .reason", &["offered as a last resort"]);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_faulty_link_is_shown_on_its_instances_and_its_member() {
    let api = MockApi::serve(vec![
        mock::member("n1", "alive"),
        mock::member("n2", "alive"),
    ]);
    let mut only = mock::instance("db", "n2", "passing");
    only["link_fault"] = "loss".into();
    let mut avoided = mock::instance("web", "n2", "passing");
    avoided["link_fault"] = "loss".into();
    avoided["avoided"] = true.into();
    api.change(|answers| {
        answers.instances = vec![only, mock::instance("web", "n1", "passing"), avoided];
        answers.explanation["link_fault"] = "loss".into();
    });

    let browser = Browser::open_at(&api.address, "#/services");
    browser.wait_for_texts(
        "#instances .reason",
        &[
            "the member's link loses packets (receives traffic)",
            "the member's link loses packets (no traffic)",
        ],
    );
    browser.screenshot("faulty-link-instances");

    browser.visit("#/members/n2");
    browser.wait_for_text("#panel-sections", "so lookups prefer other instances");
    browser.screenshot("faulty-link-member");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_an_instance_opens_to_its_checks_and_stays_open_while_they_change() {
    let agent = Agent::start("n1", &["--service", "web=5001"]);
    let browser = Browser::open_at(&agent.http, "#/services");
    let service = r#"{"name": "web", "port": 80, "meta": {"commit": "<b>4f2a"}, "checks": [
        {"id": "ready", "name": "Readiness", "notes": "<i>See the runbook", "ttl": "1h", "status": "passing"}
    ]}"#;
    agent.put("/v1/self/services/web-2", service);
    clean(&agent.command_line("service disable web --reason deploy"));
    let output = "<h1>Oops</h1>";
    agent.put(
        "/v1/self/checks/ready",
        &format!(r#"{{"status": "critical", "output": "{output}"}}"#),
    );
    browser.wait_for_texts("#instances .badge", &["critical", "drained"]);
    let failure = format!("ready: {output} (no traffic)");
    browser.wait_for_texts("#instances .reason", &[&failure, "deploy (no traffic)"]);

    browser.click("#instances button");
    for text in ["Readiness", "<i>See the runbook", output, "commit<b>4f2a"] {
        browser.wait_for_text("#instances .opened", text);
    }
    browser.screenshot("instance");
    agent.put("/v1/self/checks/ready", r#"{"status": "passing"}"#);
    browser.wait_for_texts("#instances .opened .badge", &["passing"]);
    browser.resize(390, 844);
    browser.wait_for("document.documentElement.scrollWidth <= 390");
    browser.screenshot("instance-phone");
    browser.click("#instances [aria-expanded=true]");
    browser.wait_for_texts("#instances .opened", &[]);

    browser.visit("#/events?q=-kind:member-up");
    browser.wait_for_texts(
        "#tail p",
        &[
            "web-2 on n1 is passing",
            &format!("web-2 on n1 is critical ready: {output}"),
            "web on n1 is drained deploy",
            "n1 was updated changed instance:web",
            "n1 was updated added instance:web-2",
        ],
    );
    browser.screenshot("instance-events");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_drained_instance_is_critical_only_if_a_check_fails_too() {
    let agent = Agent::start("n1", &["--service", "api=5001"]);
    let service = r#"{"port": 80, "checks": [{"id": "ready", "ttl": "1h", "status": "passing"}]}"#;
    agent.put("/v1/self/services/web", service);
    clean(&agent.command_line("service disable api --reason move"));
    clean(&agent.command_line("service disable web --reason deploy"));
    let browser = Browser::open_at(&agent.http, "#/services?q=health:drained");
    browser.wait_for_texts("#instances b", &["api", "web"]);
    browser.visit("#/services?q=health:critical");
    browser.wait_for_text("#view-services", "No instances match");

    let failure = r#"{"status": "critical", "output": "disk full"}"#;
    agent.put("/v1/self/checks/ready", failure);
    browser.wait_for_texts(
        "#instances .reason",
        &["deploy; also critical: ready: disk full (no traffic)"],
    );
    browser.wait_for_texts("#instances .badge", &["drained"]);

    clean(&agent.command_line("service enable web"));
    clean(&agent.command_line("maintenance on --for 1h --reason kernel"));
    browser.wait_for_texts(
        "#instances .reason",
        &["the member is in maintenance; also critical: ready: disk full (no traffic)"],
    );
    browser.screenshot("drained-and-failing");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_service_whose_only_host_is_forgotten_is_down_until_it_is_retired() {
    let mut agents: [_; 3] = Cluster::new(&["--profile", "local"]).start();
    clean(&agents[0].command_line("service add web --port 80"));
    clean(&agents[2].command_line("service add db --port 5432"));
    let browser = Browser::open_at(&agents[0].http, "#/services/db");
    browser.wait_for_texts("#service-list b", &["db", "web"]);

    agents[2].kill();
    agents[0].wait_for("the death", |table| member(table, "n3")["status"] == "dead");
    clean(&agents[0].command_line("forget n3"));
    browser.wait_for_text("#view-services .empty", "rumord service retire db");
    browser.wait_for_texts("#service-list .badge", &["down", "passing"]);
    browser.screenshot("lost-service");
    browser.visit("#/services?q=health:critical");
    browser.wait_for_texts("#service-list b", &["db"]);
    browser.visit("#/overview");
    browser.wait_for_text("#verdict", "1 of 2 services available");

    clean(&agents[0].command_line("service retire db"));
    browser.wait_for_texts("#summary-list b", &["web"]);
    browser.assert_clean(false);
}
