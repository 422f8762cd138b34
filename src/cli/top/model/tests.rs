//! Tests of updates and key handling.

use ratatui::crossterm::event::{KeyCode, KeyModifiers};
use serde_json::json;

use super::*;
use crate::api::tests::example;

/// A member as returned by the API.
pub(in crate::cli::top) fn member(name: &str, status: &str) -> Member {
    let body = json!({
        "name": name, "address": "127.0.0.1:7480", "status": status, "generation": 7,
        "incarnation": 0, "phi": 0.0, "rtt_ms": null, "since": "2026-01-01T00:00:00.000Z",
        "tags": {}, "services": [{"name": "web", "port": 80, "tags": {}}],
    });
    serde_json::from_value(body).expect("a member")
}

/// A table of these members.
pub(in crate::cli::top) fn table(members: Vec<Member>) -> Table {
    let count = |status| members.iter().filter(|it| it.status == status).count();
    let body = json!({
        "cluster": "lab", "index": 1, "members": [],
        "counts": {"alive": count("alive"), "suspect": count("suspect"), "dead": count("dead"),
                   "left": count("left")},
    });
    let mut table: Table = example("/listMembers", body);
    table.members = members;
    table
}

/// A model that has seen `members`, a minute after they were last changed.
pub(in crate::cli::top) fn model(members: Vec<Member>) -> Model {
    let mut model = Model::new("http://127.0.0.1:7481".into(), Order::Status, String::new());
    model.update(Update::Table(table(members)), at(60));
    model
}

/// The time `seconds` after startup.
pub(in crate::cli::top) fn at(seconds: u64) -> Now {
    let since = humantime::parse_rfc3339("2026-01-01T00:00:00Z").expect("a time");
    let elapsed = Duration::from_secs(seconds);
    Now {
        elapsed,
        wall: since + elapsed,
    }
}

/// Presses keys.
pub(in crate::cli::top) fn press(model: &mut Model, codes: &[KeyCode]) -> Step {
    let mut step = Step::Continue;
    for &code in codes {
        step = model.update(Update::Key(KeyEvent::new(code, KeyModifiers::NONE)), at(60));
    }
    step
}

/// Types `text`.
pub(in crate::cli::top) fn type_in(model: &mut Model, text: &str) {
    for character in text.chars() {
        press(model, &[KeyCode::Char(character)]);
    }
}

fn three() -> Model {
    model(["n1", "n2", "n3"].map(|name| member(name, "alive")).into())
}

#[test]
fn the_selection_stays_with_its_member() {
    let mut model = three();
    assert_eq!(model.selected(), Some("n1"));
    press(&mut model, &[KeyCode::Down]);
    assert_eq!(model.selected(), Some("n2"));
    // It dies, and so goes to the top.
    let members = [("n1", "alive"), ("n2", "dead"), ("n3", "alive")];
    let members = members.map(|(name, status)| member(name, status)).into();
    model.update(Update::Table(table(members)), at(61));
    assert_eq!(model.selected(), Some("n2"));
    assert_eq!(model.position(&model.rows()), Some(0));
    press(
        &mut model,
        &[KeyCode::End, KeyCode::Down, KeyCode::PageDown],
    );
    assert_eq!(model.selected(), Some("n3"));
    press(&mut model, &[KeyCode::PageUp]);
    assert_eq!(model.selected(), Some("n2"));
    // It is forgotten.
    model.update(Update::Table(table(vec![member("n3", "alive")])), at(62));
    assert_eq!(model.selected(), Some("n3"));
    model.update(Update::Table(table(Vec::new())), at(63));
    assert_eq!(model.selected(), None);
    press(&mut model, &[KeyCode::Down, KeyCode::Home]);
    assert_eq!(model.selected(), None);
}

#[test]
fn a_filter_is_typed_kept_and_dropped() {
    let mut model = three();
    type_in(&mut model, "/n3q");
    press(&mut model, &[KeyCode::Backspace, KeyCode::Enter]);
    assert_eq!((model.filter.as_str(), model.open.filter), ("n3", false));
    assert_eq!(model.selected(), Some("n3"));
    assert_eq!(press(&mut model, &[KeyCode::Esc]), Step::Continue);
    assert_eq!(model.rows().len(), 3);
    type_in(&mut model, &format!("/{}", "x".repeat(3 * FILTER_MAX)));
    assert_eq!(model.filter.len(), FILTER_MAX);
    assert_eq!(model.selected(), None);
    press(&mut model, &[KeyCode::Esc]);
    assert_eq!(model.filter, "");
    assert_eq!(model.selected(), Some("n1"));
}

#[test]
fn escape_closes_one_thing_after_the_other() {
    let mut model = three();
    type_in(&mut model, "e?/n1");
    assert_eq!(model.wanted_explanation(), Some("n1"));
    press(&mut model, &[KeyCode::Enter, KeyCode::Esc]);
    assert!(!model.open.help && model.open.explanation);
    press(&mut model, &[KeyCode::Esc]);
    assert_eq!(model.wanted_explanation(), None);
    assert_eq!(press(&mut model, &[KeyCode::Esc]), Step::Continue);
    assert_eq!(press(&mut model, &[KeyCode::Esc]), Step::Quit);
    assert_eq!(press(&mut model, &[KeyCode::Char('q')]), Step::Quit);
}

#[test]
fn only_the_selected_members_explanation_is_shown() {
    let mut model = three();
    type_in(&mut model, "e]");
    let explained = |member: &str| Update::Explained {
        member: member.to_owned(),
        text: format!("{member} is alive"),
    };
    model.update(explained("n1"), at(61));
    assert_eq!(model.explanation(), Some("n1 is alive"));
    assert_eq!(model.scroll, 5);
    press(&mut model, &[KeyCode::Down]);
    assert_eq!((model.explanation(), model.scroll), (None, 0));
    model.update(explained("n2"), at(62));
    assert_eq!(model.explanation(), Some("n2 is alive"));
}

#[test]
fn an_outage_lasts_from_the_first_failure_to_the_next_response() {
    let mut model = three();
    model.update(Update::Lost("refused".into()), at(70));
    model.update(Update::Lost("timed out".into()), at(75));
    let lost = model.lost.clone().expect("lost");
    assert_eq!(lost.since, Duration::from_secs(70));
    assert_eq!(lost.reason, "timed out");
    assert_eq!(model.rows().len(), 3, "what was known stays");
    model.update(Update::Table(table(vec![member("n1", "alive")])), at(80));
    assert_eq!(model.lost, None);
}

#[test]
fn repeating_a_sort_key_reverses_and_events_are_bounded() {
    let mut model = three();
    type_in(&mut model, "nn");
    assert_eq!(model.sorting, Sorting::by(Order::Name).reversed());
    assert_eq!(model.rows()[0].name, "n3");
    type_in(&mut model, "p");
    assert_eq!(model.sorting, Sorting::by(Order::Phi));
    for n in 0..3 {
        let events = (0..EVENTS_MAX).map(|line| Event::Logged {
            head: format!("{n} {line}"),
            names: Vec::new(),
            details: String::new(),
        });
        model.update(Update::Events(events.collect()), at(61));
    }
    assert_eq!(model.events.len(), EVENTS_MAX);
    std::assert_matches!(&model.events[0], Event::Logged { head, .. } if head == "2 0");
}
