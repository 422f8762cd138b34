//! The events view shows every event, and its text as it was written.

use serde_json::json;
use support::Agent;

use crate::browser::Browser;
use crate::mock::{AT, MockApi, member};

const PAYLOADS: &str = "#tail .payload";

fn send(agent: &Agent, name: &str, payload: &str) {
    let event = json!({"name": name, "payload": payload}).to_string();
    let answer = agent.post("/v1/events", &event).unwrap();
    assert_eq!(answer.status, 201, "{}", answer.body);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_line_separator_in_a_payload_hides_no_event() {
    let agent = Agent::start("n1", &[]);
    for payload in ["before", "a\u{2028}b\u{2029}c", "after"] {
        send(&agent, "note", payload);
    }

    let browser = Browser::open_at(&agent.http, "#/events");
    browser.wait_for_texts(PAYLOADS, &["after", r"a\u{2028}b\u{2029}c", "before"]);
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_an_entry_that_cannot_be_described_hides_no_other() {
    let mock = MockApi::serve(vec![member("n1", "alive")]);
    mock.change(|answers| {
        answers.events = vec![
            json!({"time": AT, "kind": "member-up", "member": "n1"}),
            json!({"time": AT, "kind": "newer", "member": "n1", "evidence": {"phi": "high"}}),
        ];
    });

    let browser = Browser::open(&mock.address);
    for (view, list) in [
        ("#/overview", "#latest"),
        ("#/events?q=n1", "#tail"),
        ("#/members/n1", "#panel .tail"),
    ] {
        browser.visit(view);
        browser.wait_for_text(list, "is up");
        browser.wait_for_text(list, r#"{"phi":"high"}"#);
    }
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_long_payload_opens_with_a_click_and_stays_open() {
    let agent = Agent::start("n1", &[]);
    let start = "x".repeat(197);
    let payload = format!("{start}👩\u{200d}💻{} end", " word".repeat(155));
    send(&agent, "long", &payload);
    let browser = Browser::open_at(&agent.http, "#/events");
    let shown = "document.querySelector('#tail details')?.innerText.trim()";
    browser.wait_for(&format!("{shown} === '{start}…'"));
    browser.screenshot("payload-closed");

    browser.click("#tail summary");
    send(&agent, "short", "all of it");
    browser.wait_for_texts("#tail .payload > .prose", &["all of it"]);
    assert_eq!(browser.text(shown), payload);
    browser.screenshot("payload-open");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_text_is_escaped_only_where_it_could_disguise_other_text() {
    let written = [
        "می\u{200c}خواهم",
        "क्\u{200d}ष",
        "👩🏽\u{200d}💻 ❤\u{fe0f}\u{200d}🔥",
        "🏴\u{e0067}\u{e0062}\u{e0077}\u{e006c}\u{e0073}\u{e007f}",
        "one\n\ttwo",
    ];
    let disguised = [
        ("ad\u{200c}min\u{200d}", r"ad\u{200c}min\u{200d}"),
        ("\u{202e}gnp.exe", r"\u{202e}gnp.exe"),
        ("می\u{200c}\u{200c}", "می\u{200c}\\u{200c}"),
        (
            "a\u{e0067}\u{3164}\r\u{1b}",
            r"a\u{e0067}\u{3164}\u{d}\u{1b}",
        ),
    ];
    let agent = Agent::start("n1", &[]);
    let mut expected = Vec::new();
    for (payload, shown) in written
        .map(|text| (text, text))
        .into_iter()
        .chain(disguised)
    {
        send(&agent, "note", payload);
        expected.insert(0, shown);
    }

    let browser = Browser::open_at(&agent.http, "#/events");
    let all = format!("[...document.querySelectorAll('{PAYLOADS}')]");
    browser.wait_for(&format!("{all}.length === {}", expected.len()));
    // Unlike `textContent`, this has only the line breaks that are rendered.
    let shown = browser.eval(&format!("{all}.map((payload) => payload.innerText)"));
    assert_eq!(shown, json!(expected));
    browser.screenshot("scripts");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_a_filter_finds_a_death_that_many_events_have_followed() {
    let mut agents = support::three("local");
    agents[2].kill();
    agents[0].wait_for("the death", |table| support::count(table, "dead") == 1);
    for number in 0..520 {
        send(&agents[0], "tick", &number.to_string());
    }

    let browser = Browser::open_at(&agents[0].http, "#/events?q=kind:member-dead");
    browser.wait_for_text("#tail", "n3 is dead");
    browser.wait_for("document.getElementById('events-partial').hidden");

    browser.visit("#/events?q=dead");
    browser.wait_for_text("#view-events", "No events match");
    browser.screenshot("search-offer");
    browser.click("#events-search");
    browser.wait_for_text("#tail", "n3 is dead");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_trailing_line_breaks_take_no_room() {
    let agent = Agent::start("n1", &[]);
    send(&agent, "blank", &format!("ok{}", "\n".repeat(900)));
    let browser = Browser::open_at(&agent.http, "#/events");
    browser.wait_for_text(PAYLOADS, "ok");
    browser.wait_for("document.querySelector('#tail li').offsetHeight < 100");
}

/// The download takes longer than the timeout of 6 s.
#[test]
#[ignore = "slow, and needs chromium"]
fn slow_events_arrive_over_a_slow_link() {
    let agent = Agent::start("n1", &[]);
    for number in 1..=80 {
        send(&agent, &format!("e{number}"), &"x".repeat(10_000));
    }

    let browser = Browser::open_at(&agent.http, "#/events");
    browser.throttle(100_000);
    browser.reload();
    browser.wait_for_text("#tail", "e80");
}
