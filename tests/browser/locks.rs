//! The locks card, against real voters.

use crate::agent::{Agent, poll};
use crate::browser::Browser;

#[test]
fn holders_and_a_lost_quorum_are_shown() {
    let root = format!(
        "{}/voters-{}",
        env!("CARGO_TARGET_TMPDIR"),
        std::process::id()
    );
    let start = |name: &str, flags: &[&str]| {
        Agent::start(
            name,
            &[&["--voter", "--data-dir", &format!("{root}/{name}")], flags].concat(),
        )
    };
    let agent = start("n1", &[]);
    if let Some(browser) = Browser::open(&agent.http) {
        let others = ["n2", "n3"].map(|name| start(name, &["--join", &agent.gossip]));
        for (path, body) in [
            ("/v1/voters/init", r#"{"voters": ["n1", "n2", "n3"]}"#),
            (
                "/v1/locks/scheduler",
                r#"{"holder": "0123456789abcdef", "ttl": "5m", "value": "<img>"}"#,
            ),
        ] {
            poll(path, || {
                agent.post(path, body).filter(|answer| answer.status == 200)
            });
        }
        browser.load();
        browser.wait_for(
            "/leader.*scheduler on n1.*<img>/.test(document.getElementById('holders').textContent)",
        );
        browser.screenshot("locks", 1400, 900);
        drop(others);
        browser.wait_for("document.getElementById('locks-state').textContent === 'no quorum'");
    }
    drop(agent);
    std::fs::remove_dir_all(root).expect("the agents have stopped");
}
