//! A filter term selects what the command line's option of that name does.

use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use support::tools::clean;
use support::{Agent, count};

use crate::browser::Browser;
use crate::mock::{MockApi, member};

const LONG_NAME: &str =
    "gke-production-api-default-pool-2.europe-west4-a.c.example.internal.example.org";

fn filter(browser: &Browser, view: &str, query: &str) {
    let encoded = browser.text(&format!("encodeURIComponent({query:?})"));
    browser.visit(&format!("#/{view}?q={encoded}"));
    browser.settle();
}

/// Three members whose names, tags and services begin alike.
fn similar() -> [Agent; 3] {
    let start = |name, line: &str| Agent::start(name, &Vec::from_iter(line.split(' ')));
    let first = start("n1", "--tag role=web --tag aws:zone=a --service web=80");
    let join = format!("--join {}", first.gossip);
    let canary = format!("{join} --tag role=web-canary --service web-canary=80");
    let second = start("n10", &canary);
    let third = start(LONG_NAME, &format!("{join} --tag role=Web --service db=80"));
    first.wait_for("three alive", |table| count(table, "alive") == 3);
    [first, second, third]
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_member_terms_match_the_options_of_members() {
    let agents = similar();
    let failing = r#"{"port": 80, "checks": [{"ttl": "1h", "status": "critical"}]}"#;
    agents[1].put("/v1/self/services/web", failing);
    let browser = Browser::open_at(&agents[0].http, "#/members");
    browser.wait_for_text(".chip[data-health=critical]", "web:80");
    browser.wait_for_text("td.services", "db:80");

    for (option, value, matches) in [
        ("tag", "role=web", 1),
        ("tag", "role", 3),
        ("tag", "rol", 0),
        ("tag", "role:Web", 1),
        ("tag", "role~web.*", 2),
        ("tag", "aws:zone=a", 1),
        ("tag", r"role~web\-canary", 1),
        ("name", r"n\-?\d+", 2),
        ("name", "N1", 1),
        ("name", "n[0-9]+", 2),
        ("name", LONG_NAME, 1),
        ("service", "WEB", 1),
        ("status", "alive,dead", 3),
    ] {
        let line = format!("members --json --{option} {value}");
        let table: Value = serde_json::from_str(&clean(&agents[0].command_line(&line))).unwrap();
        let members = table["members"].as_array().unwrap();
        let mut names = Vec::from_iter(members.iter().map(|row| row["name"].as_str().unwrap()));
        names.sort_unstable();
        assert_eq!(names.len(), matches, "{line}");

        filter(&browser, "members", &format!("{option}:{value}"));
        let shown =
            "[...document.querySelectorAll('tr[data-name]')].map((row) => row.dataset.name)";
        browser.wait_for(&format!("{shown}.sort().join() === '{}'", names.join(",")));
    }
    browser.assert_clean(false);

    filter(&browser, "members", "name:n(");
    browser.wait_for_text("#empty", "not a valid regular expression");
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_other_views_take_lists_and_long_member_names() {
    let agents = similar();
    clean(&agents[2].command_line("event deploy v42"));
    let browser = Browser::open_at(&agents[0].http, "#/services");

    filter(&browser, "services", &format!("member:{LONG_NAME}"));
    browser.wait_for_texts("#instances .name", &[LONG_NAME]);
    filter(&browser, "services", "service:web health:warning,passing");
    browser.wait_for_texts("#instances .name", &["n1"]);

    let both = format!("kind:user,member-up member:{LONG_NAME}");
    filter(&browser, "events", &both);
    browser.wait_for_texts("#tail :is(b, .name)", &["deploy", LONG_NAME]);
    filter(&browser, "events", &format!("{both} kind:user"));
    browser.wait_for_texts("#tail :is(b, .name)", &["deploy"]);
    let neither = format!("-kind:user,member-updated -member:{LONG_NAME} -member:n1");
    filter(&browser, "events", &neither);
    browser.wait_for_texts("#tail :is(b, .name)", &["n10"]);
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_time_of_day_means_the_same_as_for_history() {
    let agent = Agent::start("n1", &[]);
    clean(&agent.command_line("event deploy v42"));
    let browser = Browser::open_at(&agent.http, "#/events");
    browser.set_time_zone("Asia/Tehran");
    let minute = UNIX_EPOCH.elapsed().unwrap().as_secs() / 60;
    let [earlier, recent, later] = [minute - 120, minute - 60, minute + 60]
        .map(|minute| format!("{}:{:02}", minute / 60 % 24, minute % 60));

    for (terms, matches) in [
        (format!("since:{recent}"), 1),
        (format!("until:{later}"), 0),
        (format!("since:{recent} until:{later}"), 1),
        (format!("since:{earlier} until:{recent}"), 0),
        (format!("since:{earlier} until:{recent}-02:00"), 1),
    ] {
        let options = terms
            .replace("since:", "--since ")
            .replace("until:", "--until ");
        let printed = clean(&agent.command_line(&format!("history --json --kind user {options}")));
        assert_eq!(printed.lines().count(), matches, "{options}");

        filter(&browser, "events", &format!("kind:user {terms}"));
        browser.wait_for_text("#events-state", "history");
        let shown = browser.eval("document.querySelectorAll('#tail li').length");
        assert_eq!(shown, matches, "{terms}");
    }
    browser.wait_for_text("#events-state", "UTC");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_faulty_link_is_marked_in_the_table_and_found_by_the_filter() {
    let mock = MockApi::serve(vec![member("n1", "alive"), member("n2", "alive")]);
    let browser = Browser::open_at(&mock.address, "#/members");
    browser.wait_for_texts("td.name .mark", &["", ""]);

    mock.change(|answers| answers.members[1]["attributes"] = json!({"_rumord.link": "loss,omit"}));
    browser.wait_for_texts("td.name .mark", &["", "faulty link"]);
    browser.screenshot("faulty-link-table");
    filter(&browser, "members", "faulty");
    browser.wait_for_texts("td.name b", &["n2"]);
    browser.assert_clean(false);
}
