//! The page of an agent whose reads need a token.

use support::tools::{clean, run};
use support::{Agent, Dir, namespace};

use crate::browser::Browser;

const ENTER: char = '\u{e007}';

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_page_asks_for_a_token_and_keeps_it_for_the_tab() {
    let dir = Dir::new();
    let file = dir.secret("tokens", "a:viewer read\nb:sender events\n");
    let flags = ["--http-token-file", &file, "--http-reads", "authenticated"];
    let agent = Agent::start("n1", &flags);
    let browser = Browser::open_at(&agent.http, "#/events");
    browser.wait_for("document.activeElement.id === 'token'");
    browser.keys("sender".chars().chain([ENTER]));
    browser.wait_for("document.getElementById('lost-what').textContent.includes('refused')");
    // Without data, no view claims that there is nothing to show.
    browser.visit("#/overview");
    browser.wait_for_text("#verdict", "No current data");
    browser.visit("#/locks");
    browser.wait_for_text("#view-locks", "The holders are not known yet.");
    browser.visit("#/events");
    browser.keys("viewer".chars().chain([ENTER]));
    let live = "document.body.dataset.connection === 'live'";
    browser.wait_for(live);
    let sent = agent.command(&[
        "event",
        "deploy",
        "--token-file",
        &dir.secret("b", "sender"),
    ]);
    assert!(sent.status.success(), "{sent:?}");
    browser.wait_for("document.getElementById('tail').textContent.includes('deploy')");
    browser.reload();
    browser.wait_for(live);
    // This needs every source to have accepted the token.
    browser.visit("#/overview");
    browser.wait_for_text("#verdict", "All is well");
    assert!(!browser.text("location.href").contains("viewer"));
}

#[test]
#[ignore = "slow, and needs chromium, ip and namespaces"]
fn slow_the_page_says_that_events_need_a_token_beyond_loopback() {
    namespace::isolate(|| {
        clean(&run(
            "ip",
            &["address", "add", "10.244.0.7", "dev", "lo"],
            "",
        ));
        let dir = Dir::new();
        let file = dir.secret("tokens", "a:viewer read\n");
        let plain = Agent::start("n1", &["--http", "10.244.0.7:7481"]);
        let browser = Browser::open_at(&plain.http, "#/overview");
        browser.wait_for_text("#verdict", "All is well");
        browser.wait_for_text("#latest-none", "Events need a token");
        browser.visit("#/events");
        browser.wait_for_text("#events-denied", "http_reads");
        assert!(!browser.text("document.body.innerText").contains("None yet"));

        drop(plain);
        let _agent = Agent::start(
            "n1",
            &["--http", "10.244.0.7:7481", "--http-token-file", &file],
        );
        browser.wait_for("!document.getElementById('events-sign-in').hidden");
        browser.wait_for("!document.querySelector('#events-sign-in input').focus()");
        browser.keys("viewer".chars().chain([ENTER]));
        browser.wait_for("document.getElementById('events-denied').hidden");
    });
}
