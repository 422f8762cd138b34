//! The locks view, against real voters.

use support::{Cluster, poll};

use crate::browser::Browser;

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_holders_and_a_lost_quorum_are_shown() {
    let cluster = Cluster::new(&[]).voters(3);
    let agent = cluster.launch(0, &[]);
    let browser = Browser::open_at(&agent.http, "#/locks");
    let others = [1, 2].map(|index| cluster.launch(index, &["--join", &agent.gossip]));
    for (path, body) in [
        ("/v1/voters/init", r#"{"voters": ["n1", "n2", "n3"]}"#),
        (
            "/v1/locks/scheduler",
            r#"{"holder": "0123456789abcdef", "ttl": "5m", "value": "<img>"}"#,
        ),
    ] {
        poll(path, || {
            agent
                .admin_client()
                .post(path, body)
                .filter(|answer| answer.status == 200)
        });
    }
    browser.wait_for_text("#voters", "leader");
    browser.wait_for_text("#holders", "scheduler on n1");
    browser.wait_for_text("#holders", "<img>");
    drop(others);
    browser.wait_for_texts("#locks-state", &["no quorum"]);
    browser.wait_for_text("#view-locks", "The holders are unknown without a quorum.");
    browser.visit("#/overview");
    browser.wait_for_text(
        "#problems a[href='#/locks']",
        "The lock voters have no quorum",
    );
}
