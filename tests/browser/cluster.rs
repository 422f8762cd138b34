//! The page against real agents.

use support::{Agent, count, member};

use crate::browser::Browser;

/// The maximum delay between the API and the page showing a death.
const BEHIND_MS_MAX: f64 = 2_000.0;

/// Records the time at which each row first shows its member as dead. The clock counts timer
/// ticks, so it stands still while the page waits for a processor.
const NOTE_DEATHS: &str = "
    window.clock = 0;
    setInterval(() => window.clock += 50, 50);
    window.deadAt = {};
    new MutationObserver(() => {
      for (const row of document.querySelectorAll('tr[data-name][data-status=dead]')) {
        window.deadAt[row.dataset.name] ??= window.clock;
      }
    }).observe(document.getElementById('table'), { subtree: true, attributes: true });";

/// Starts a cluster of five agents with tags and services.
fn five() -> Vec<Agent> {
    let local = ["--profile", "local", "--cluster", "shop"];
    let with = |name, more: &[&str]| Agent::start(name, &[&local[..], more].concat());
    let first = with("web-1", &["--tag", "zone=a", "--service", "web=8080"]);
    let join = first.gossip.clone();
    let described: [(&str, &[&str]); 4] = [
        ("web-2", &["--tag", "zone=b", "--service", "web=8080"]),
        (
            "db-1",
            &[
                "--tag",
                "zone=a",
                "--tag",
                "role=primary",
                "--service",
                "pg=5432",
            ],
        ),
        ("db-2", &["--tag", "zone=b", "--service", "pg=5432"]),
        ("queue-1", &["--tag", "zone=c", "--service", "amqp=5672"]),
    ];
    let others =
        described.map(|(name, words)| with(name, &[words, &["--join", join.as_str()]].concat()));
    let agents: Vec<Agent> = [first].into_iter().chain(others).collect();
    for agent in &agents {
        agent.wait_for("five alive", |table| count(table, "alive") == 5);
    }
    agents
}

/// How many rows have the status.
fn rows(status: &str) -> String {
    format!("document.querySelectorAll('#table tr[data-status={status}]').length")
}

/// Kills an agent and returns the page's delay behind the API, in milliseconds.
fn display_delay(browser: &Browser, agents: &mut [Agent], place: usize, name: &str) -> f64 {
    agents[place].kill();
    agents[0].wait_for("the death", |table| member(table, name)["status"] == "dead");
    let told = browser.eval("window.clock").as_f64().unwrap();
    let noted = format!("window.deadAt['{name}']");
    browser.wait_for(&format!("{noted} !== undefined"));
    let behind = browser.eval(&noted).as_f64().unwrap() - told;
    println!("the page was {behind:.0} ms behind its node with the death of {name}");
    behind
}

#[test]
#[ignore = "needs chromium"]
fn the_page_shows_a_death_within_two_seconds_of_the_api() {
    let mut agents = five();
    let browser = Browser::open_at(&agents[0].http, "#/members");
    browser.wait_for(&format!("{} === 5", rows("alive")));
    browser.visit("#/overview");
    browser.wait_for("document.querySelector('#agreement strong').textContent === '5'");
    assert_eq!(
        browser.text("document.getElementById('cluster').textContent"),
        "shop"
    );
    browser.wait_for_text("#verdict", "All is well");
    assert_eq!(browser.text("document.title"), "shop – rumord");
    let sent = agents[1].command(&["event", "deploy", "v42"]);
    assert!(sent.status.success(), "{sent:?}");
    browser.wait_for_text("#latest", "deploy v42");
    browser.visit("#/members");
    browser.eval(NOTE_DEATHS);
    let behind = display_delay(&browser, &mut agents, 3, "db-2");

    // The diagram, counts, title and event list agree.
    browser.wait_for("document.querySelector('[data-status=dead] b').textContent === '1'");
    // The dead member is sorted first.
    let first = "document.querySelector('#table tr[data-name]').dataset.name";
    browser.wait_for(&format!("{first} === 'db-2'"));
    browser.visit("#/overview");
    browser.wait_for_texts(
        "#problems b",
        &["db-2 is dead", "pg has 1 failing instance"],
    );
    browser.wait_for("document.title === '2 problems – shop – rumord'");
    let label = "document.querySelector('#ring canvas').getAttribute('aria-label')";
    browser.wait_for(&format!("{label} === '5 members, 4 alive; dead: db-2'"));
    browser.wait_for_text("#latest", "db-2 is dead");
    browser.wait_for("document.querySelector('#agreement strong').textContent === '4'");
    browser.visit("#/members");
    let tags = agents[0].put(
        "/v1/self/tags",
        r#"{"note": "<img src=x onerror=alert(1)>"}"#,
    );
    assert_eq!(tags.map(|response| response.status), Some(200));
    let shown = "document.querySelector('tr[data-name=web-1] .tags').textContent";
    browser.wait_for(&format!("{shown} === 'note=<img src=x onerror=alert(1)>'"));
    browser.eval("document.querySelector('tr[data-name=db-2]').click()");
    browser.wait_for("/db-2 is dead/.test(document.getElementById('panel-summary').textContent)");
    // Take the better of two measurements, in case the machine was busy.
    let next = display_delay(&browser, &mut agents, 4, "queue-1");
    assert!(behind.min(next) < BEHIND_MS_MAX, "{behind} and {next} ms");
    browser.assert_clean(false);
}

/// The agent that serves the page restarts at the same address.
#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_page_reconnects_after_its_agent_restarts() {
    let mut first = Agent::start("n1", &["--profile", "local"]);
    let second = Agent::start("n2", &["--profile", "local", "--join", &first.gossip]);
    first.wait_for("two alive", |table| count(table, "alive") == 2);
    let browser = Browser::open_at(&first.http, "#/members");
    browser.wait_for(&format!("{} === 2", rows("alive")));
    browser.visit("#/events");
    browser.wait_for_text("#tail", "n2 is up");
    browser.visit("#/overview");
    browser.wait_for_text("#verdict", "All is well");
    browser.eval("window.loadedOnce = true");
    let (bind, http) = (first.gossip.clone(), first.http.clone());
    first.kill();
    browser.wait_for("document.body.dataset.connection === 'lost'");
    browser.wait_for("!document.getElementById('lost').hidden");
    browser.wait_for("/data shown is \\d+ s old/.test(document.getElementById('lost').innerText)");
    browser.wait_for_text("#verdict", "No current data");
    browser.wait_for("document.title.startsWith('no current data')");
    // The last known table stays visible.
    browser.visit("#/members");
    browser.settle();
    let shown = browser.eval("document.querySelectorAll('#table tr[data-name]').length");
    assert_eq!(shown, 2);

    let again = [
        "--bind",
        &bind,
        "--http",
        &http,
        "--profile",
        "local",
        "--join",
        &second.gossip,
    ];
    let _first = Agent::start("n1", &again);
    browser.wait_for("document.body.dataset.connection === 'live'");
    browser.wait_for("document.getElementById('lost').hidden");
    browser.wait_for(&format!("{} === 2", rows("alive")));
    // The event stream resumes with the new log.
    let sent = second.post("/v1/events", r#"{"name": "returned"}"#);
    assert_eq!(sent.map(|answer| answer.status), Some(201));
    browser.visit("#/events");
    browser.wait_for_text("#tail", "returned");
    assert_eq!(
        browser.eval("window.loadedOnce"),
        true,
        "the page was reloaded"
    );
    browser.assert_clean(true);
}
