//! The page of real agents during and after an incident.

use rustix::process::Signal;
use support::Cluster;
use support::tools::clean;

use crate::browser::Browser;

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_partition_and_an_outage_show_on_a_phone_and_in_the_history() {
    let agents: [_; 5] = Cluster::new(&["--profile", "local"]).start();
    for (index, service) in [(0, "db"), (1, "web"), (4, "web")] {
        clean(&agents[index].command(&["service", "add", service, "--port", "80"]));
    }
    let browser = Browser::open(&agents[0].http);
    browser.wait_for_text("#summary", "2 of 2 healthy");
    clean(&agents[0].command(&["service", "disable", "db", "--reason", "<b>new disk"]));
    agents[2..].iter().for_each(|it| it.signal(Signal::STOP));
    browser.wait_for_text(
        "#problems a[href='#/members?q=status:dead']",
        "3 members failed together",
    );
    browser.wait_for_text(
        "#problems a[href='#/services/db']",
        "db has no healthy instance",
    );
    browser.screenshot("partition");

    browser.visit("#/events");
    browser.click("#events-history");
    browser.wait_for_text("#tail", "n3 is dead");
    browser.screenshot("history");
    browser.visit("#/events?q=since:1h service:db kind:api-change -registered");
    browser.wait_for_texts("#tail p", &["n1 drained db for maintenance: <b>new disk"]);
    browser.visit("#/events?q=until:1h");
    browser.wait_for_text("#view-events", "No events match");

    browser.resize(390, 844);
    browser.visit("#/members");
    browser.wait_for_text("tr[data-name=n1] .chip[data-health=drained]", "db:80");
    let shown = "[...document.querySelectorAll('#table th')]
        .filter((head) => head.offsetWidth).map((head) => head.textContent).join()";
    browser.wait_for(&format!("{shown} === 'Status,Name,Services'"));
    browser.screenshot("partition-phone");
    browser.assert_clean(false);
}
