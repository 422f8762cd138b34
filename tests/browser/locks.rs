//! The locks card, against real voters.

use support::{Cluster, poll};

use crate::browser::Browser;

#[test]
fn holders_and_a_lost_quorum_are_shown() {
    let cluster = Cluster::new(&[]).voters(3);
    let agent = cluster.launch(0, &[]);
    let Some(browser) = Browser::open(&agent.http) else {
        return;
    };
    let others = [1, 2].map(|index| cluster.launch(index, &["--join", &agent.gossip]));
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
