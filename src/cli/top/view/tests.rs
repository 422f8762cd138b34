//! Rendering tests against an in-memory terminal.

use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::KeyCode;
use ratatui::style::{Color, Modifier};
use serde_json::json;

use super::super::model::Update;
use super::super::model::tests::{at, member, model, press, table, type_in};
use super::super::services::Catalog;
use super::*;
use crate::api::tests::example;
use crate::api::{Problem, ProblemKind};
use crate::cli::client::requests::Instance;
use crate::cli::events::entry::Entry;
use crate::cli::service::groups::tests::instance;

fn drawn(model: &Model, (width, height): (u16, u16), coloured: bool) -> Buffer {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("in memory");
    let palette = Palette::new(coloured);
    let drawn = terminal.draw(|frame| draw(frame, model, palette));
    drawn.expect("in memory");
    terminal.backend().buffer().clone()
}

fn lines(model: &Model, size: (u16, u16)) -> Vec<String> {
    let buffer = drawn(model, size, true);
    let line = |y| {
        let cells = (0..size.0).map(|x| buffer[(x, y)].symbol());
        cells.collect::<String>().trim_end().to_owned()
    };
    (0..size.1).map(line).collect()
}

fn screen(model: &Model, size: (u16, u16)) -> String {
    lines(model, size).join("\n")
}

fn own() -> Update {
    let own = json!({
        "name": "n1", "cluster": "lab", "bound": "127.0.0.1:7480", "advertised": "127.0.0.1:7480",
        "counters": {"rejected": {}}, "readiness": "ready", "version": "0.1.0", "clock_skew_s": 0,
        "isolated": false, "local_health": 0,
        "agreement": {"alive": 5, "agree": 3, "laggards": ["n4", "n5"], "converged": false,
                      "fingerprint": "9f86d081884c7d65"},
        "unreached_pairs": {"datagram": 2, "stream": 0},
        "sealing": {"mode": "require", "primary": "0123456789abcdef", "strangers": []},
    });
    Update::AgentInfo(example("/getSelf", own))
}

/// Five members, of which one is suspect and one dead.
fn five() -> Model {
    let statuses = ["alive", "alive", "suspect", "dead", "alive"];
    let mut members: Vec<Member> = statuses
        .iter()
        .zip(1..)
        .map(|(status, n)| member(&format!("n{n}"), status))
        .collect();
    members[2].phi = 7.25;
    members[0].rtt_ms = Some(0.31);
    members[0].tags.0.to_mut().insert("zone".into(), "a".into());
    let mut model = model(members);
    model.update(own(), at(60));
    model.update(suspicion_of("n3"), at(60));
    model
}

fn suspicion_of(member: &str) -> Update {
    let event = json!({
        "id": 3_675_923_594_346_503_u64, "time": "2026-01-01T12:00:01.000Z",
        "kind": "member-suspect", "member": member, "address": "[2001:db8::17]:7480",
        "generation": 1, "incarnation": 0, "from": "alive", "to": "suspect",
        "evidence": {"phi": 7.2, "rule": "own", "witnesses": 0, "silence_ms": 0},
    });
    logged(&event)
}

fn logged(event: &serde_json::Value) -> Update {
    let entry = Entry::read(event).expect("an event");
    Update::Events(Vec::from_iter(events::Event::new(&entry)))
}

fn catalog(instances: impl IntoIterator<Item = Instance>) -> Update {
    Update::Services(Ok(Catalog::new(instances.into_iter().collect(), true)))
}

#[test]
fn a_large_terminal_shows_everything() {
    let lines = lines(&five(), (140, 30));
    let text = lines.join("\n");
    assert!(
        lines[0].starts_with("rumord top  cluster lab  node n1 ready 0.1.0  http://127.0.0.1:7481"),
        "{text}"
    );
    assert!(
        lines[1].starts_with(
            "3 alive  1 suspect  1 dead  0 left  in sync ██████░░░░ 3 of 5, waiting for n4, n5"
        ),
        "{text}"
    );
    assert_eq!(
        lines[2],
        "problems unknown  encryption: require (0123456789abcdef)  local health: good"
    );
    assert!(lines[3].starts_with("5 members, by status"), "{text}");
    assert!(
        lines[4].starts_with("NAME   ADDRESS         STATUS↓  SINCE"),
        "{text}"
    );
    assert!(
        lines[5].starts_with("n3     127.0.0.1:7480  suspect  1m00s      7.2   ▆"),
        "{text}"
    );
    assert!(
        lines[6].starts_with("n4     127.0.0.1:7480  dead"),
        "{text}"
    );
    assert!(lines[7].contains("0.3ms"), "{text}");
    assert!(lines[7].ends_with("web:80 zone=a"), "{text}");
    assert!(text.contains("events"), "{text}");
    assert!(
        text.contains("12:00:01 member-suspect   n3 alive -> suspect"),
        "{text}"
    );
    assert!(lines[29].starts_with("q quit  ? help"), "{text}");
}

#[test]
fn an_80_column_terminal_hides_the_widest_columns() {
    let text = screen(&five(), (80, 24));
    for part in [
        "NAME",
        "ADDRESS",
        "STATUS↓",
        "SINCE",
        "PHI",
        "RTT",
        "PHI HISTORY",
        "events",
    ] {
        assert!(text.contains(part), "{part} in\n{text}");
    }
    assert!(
        !text.contains("RTT HISTORY") && !text.contains("SERVICES"),
        "{text}"
    );
}

#[test]
fn a_small_terminal_keeps_status_and_phi_and_a_tiny_one_says_so() {
    let lines = lines(&five(), (40, 8));
    assert!(
        lines[0].starts_with("3 alive  1 suspect  1 dead  0 left"),
        "{lines:?}"
    );
    assert!(lines[1].starts_with("5 members"), "{lines:?}");
    assert!(lines[2].starts_with("NAME   STATUS↓"), "{lines:?}");
    assert!(lines[3].starts_with("n3     suspect"), "{lines:?}");
    let text = screen(&five(), (39, 8));
    assert!(
        text.starts_with("too small: 39 x 8, at least 40 columns"),
        "{text}"
    );
    // Whatever the size, there is a frame.
    for size in [(0, 0), (1, 1), (40, 6), (41, 7), (300, 6), (40, 100)] {
        for keys in ["", "e", "?", "/", "v", "ve", "vee", "ve/x"] {
            let mut model = five();
            model.update(catalog([instance("web", "web", "passing", "")]), at(60));
            type_in(&mut model, keys);
            drawn(&model, size, true);
        }
    }
}

#[test]
fn a_long_list_scrolls_with_the_selection() {
    let many = (0..1000).map(|n| member(&format!("web-{n:04}"), "alive"));
    let mut model = model(many.collect());
    let text = screen(&model, (100, 24));
    assert!(
        text.contains("members 1 to 12 of 1000, by status"),
        "{text}"
    );
    type_in(&mut model, "G");
    let text = screen(&model, (100, 24));
    assert!(text.contains("members 989 to 1000 of 1000"), "{text}");
    assert!(
        text.contains("web-0999") && !text.contains("web-0987"),
        "{text}"
    );
    for _ in 0..50 {
        press(&mut model, &[KeyCode::PageUp]);
    }
    let text = screen(&model, (100, 24));
    assert!(text.contains("web-0499"), "{text}");
    type_in(&mut model, "/web-012");
    let text = screen(&model, (100, 24));
    assert!(
        text.contains("10 members, by status, matching \"web-012\""),
        "{text}"
    );
    assert!(text.contains("filter: web-012_"), "{text}");
    type_in(&mut model, "x");
    let text = screen(&model, (100, 24));
    assert!(text.contains("no member matches the filter"), "{text}");
}

#[test]
fn a_disconnect_is_shown_at_any_size_with_the_last_data() {
    let mut model = five();
    let reason =
        "cannot reach an agent at http://127.0.0.1:7481 (refused); start one with `rumord agent`";
    model.update(Update::Lost(reason.into()), at(70));
    model.update(Update::Tick, at(82));
    let lost =
        "DISCONNECTED for 12s, retrying: cannot reach an agent at http://127.0.0.1:7481 (refused)";
    let shown = lines(&model, (100, 24));
    assert_eq!(shown[2], lost);
    assert!(shown.join("\n").contains("n4     127.0.0.1:7480  dead"));
    assert!(lost.starts_with(&lines(&model, (60, 8))[0]));
    model.update(Update::Table(table(vec![member("n1", "alive")])), at(90));
    assert!(!screen(&model, (100, 24)).contains("DISCONNECTED"));
}

#[test]
fn the_explanation_replaces_the_members_only_on_short_terminals() {
    let mut model = five();
    type_in(&mut model, "e");
    assert!(screen(&model, (100, 30)).contains("loading..."));
    let text = (0..40).map(|n| format!("line {n}\n")).collect::<String>();
    let member = "n3".to_owned();
    model.update(Update::Explained { member, text }, at(61));
    let shown = screen(&model, (100, 30));
    assert!(
        shown.contains("line 0") && shown.contains("STATUS"),
        "{shown}"
    );
    assert!(!shown.contains("events"), "{shown}");
    let small = screen(&model, (60, 12));
    assert!(
        small.contains("line 0") && !small.contains("STATUS"),
        "{small}"
    );
    type_in(&mut model, "]]");
    let moved = screen(&model, (100, 30));
    assert!(
        moved.contains("line 10") && !moved.contains("line 9\n"),
        "{moved}"
    );
    type_in(&mut model, &"]".repeat(99));
    assert!(
        screen(&model, (100, 30)).contains("line 39"),
        "not beyond the end"
    );
}

#[test]
fn the_help_names_every_key() {
    let mut model = five();
    type_in(&mut model, "?");
    let text = screen(&model, (100, 30));
    for (keys, meaning) in HELP {
        assert!(
            text.contains(keys) && text.contains(meaning),
            "{keys} in\n{text}"
        );
    }
}

#[test]
fn colours_can_be_turned_off() {
    let model = five();
    let coloured = drawn(&model, (100, 24), true);
    let plain = drawn(&model, (100, 24), false);
    assert!(
        plain
            .content
            .iter()
            .all(|cell| cell.fg == Color::Reset && cell.bg == Color::Reset)
    );
    let dead = coloured.content.iter().filter(|cell| cell.fg == Color::Red);
    assert!(dead.count() > 0);
    let selected = |buffer: &Buffer| {
        let reversed = |cell: &&ratatui::buffer::Cell| cell.modifier.contains(Modifier::REVERSED);
        buffer.content.iter().filter(reversed).count()
    };
    assert_eq!(selected(&plain), 100, "one row is selected");
    assert_eq!(selected(&coloured), 100);
}

#[test]
fn long_names_and_maintenance_are_readable_at_any_width() {
    let mut members = [10, 2].map(|n| {
        let full =
            format!("production-payments-worker-{n}.europe-west1-b.c.example-project.internal");
        Member {
            full_name: Some(full.into()),
            ..member(&format!("short{n}"), "alive")
        }
    });
    members[0].maintenance = Some(crate::api::Maintenance {
        reason: "".into(),
        until: "later".into(),
    });
    let mut model = model(members.into());
    for width in 40..200 {
        let lines = lines(&model, (width, 8));
        assert!(lines[3].contains("-2"), "{lines:#?}");
        assert!(
            lines[4].contains("-1") && lines[4].contains("alive (maint)"),
            "{lines:#?}"
        );
    }
    type_in(&mut model, "/maint");
    assert_eq!(model.rows().len(), 1);
}

#[test]
fn events_and_key_hints_fit_80_columns() {
    let mut model = five();
    for _ in 0..2 {
        model.update(suspicion_of(&"long-name-".repeat(9)), at(60));
    }
    let id = "web-3f2b8c1e-7a44-4e0b-9d51-000000000017";
    let health = json!({
        "time": "2026-01-01T12:00:02.000Z", "kind": "service-health", "member": "n1",
        "service": "web", "instance": id, "previous": "passing", "health": "critical",
        "reason": format!("service:{id}: disk full"),
    });
    model.update(logged(&health), at(60));
    let lines = lines(&model, (80, 24));
    assert_eq!(
        lines[18..22],
        [
            "12:00:01 member-suspect   n3 alive -> suspect phi=7.2 rule=own",
            "12:00:01 member-suspect   long-nam…g-name- alive -> suspect phi=7.2 rule=own",
            "12:00:01 member-suspect   long-nam…g-name- alive -> suspect phi=7.2 rule=own",
            "12:00:02 service-health   n1 web-3f2b…0000017 passing -> critical disk full",
        ]
    );
    assert!(lines[23].ends_with("sort"), "{lines:#?}");
}

#[test]
fn a_service_without_a_healthy_instance_is_evident_in_every_view() {
    let mut model = five();
    let instances = [
        instance("api", "api", "passing", ""),
        instance("db", "db", "critical", "refused"),
        instance("web", "web-1", "passing", ""),
        instance("web", "web-2", "critical", "service:web-2: disk full"),
    ];
    model.update(catalog(instances), at(60));
    let header = "3 services:  1 passing  1 degraded  1 down (db)";
    assert_eq!(lines(&model, (80, 24))[3], header);
    let down = Problem::new(ProblemKind::ServiceDown, "db is down", "\u{1b}", "look");
    model.update(Update::Problems(Some(vec![down])), at(60));
    assert!(lines(&model, (40, 6))[0].starts_with("db is down"));
    assert!(lines(&model, (80, 24))[2].starts_with("1 problem "));
    assert_eq!(lines(&model, (80, 24))[4], r"! db is down: \u{1b}; look");
    model.update(Update::Problems(Some(Vec::new())), at(60));
    assert!(screen(&model, (160, 24)).contains("db:critical web:critical web:80"));
    type_in(&mut model, "/db");
    assert_eq!(model.rows().len(), 1);
    press(&mut model, &[KeyCode::Esc]);

    type_in(&mut model, "v");
    assert_eq!(
        lines(&model, (80, 24))[5..9],
        [
            "SERVICE  STATUS    HEALTHY  TOTAL  REASON",
            "db       down      0        1      n1: refused",
            "web      degraded  1        2      n1: disk full",
            "api      passing   1        1      -",
        ]
    );
    type_in(&mut model, "je");
    let shown = lines(&model, (80, 24));
    assert!(shown[4].starts_with("web: 1 healthy, 2 instances"));
    assert_eq!(shown[6], "web-2  n1      [::1]:80  critical  disk full");
    model.update(Update::Services(Err("refused".into())), at(61));
    assert!(lines(&model, (80, 24))[3].starts_with("3 services (out of date)"));
    press(&mut model, &[KeyCode::Esc]);
    assert!(lines(&model, (80, 24))[4].starts_with("3 services"));
}

#[test]
fn thousands_of_long_instances_take_one_line_each_and_keep_the_selection() {
    let reason = format!("{}the end", "connection refused; ".repeat(6));
    let id = |n| format!("web-3f2b8c1e-7a44-4e0b-9d51-{n:012}");
    let instances = |failing| {
        catalog((0..5000).map(|n| match n == failing {
            true => instance("web", &id(n), "critical", &reason),
            false => instance("web", &id(n), "passing", ""),
        }))
    };
    let mut model = five();
    model.update(instances(4000), at(60));
    type_in(&mut model, "ve");
    let shown = lines(&model, (80, 24));
    assert!(shown[4].starts_with("web: 4999 healthy, instances 1 to 11 of 5000"));
    assert!(shown[6].contains("4000  n1") && shown[6].ends_with('…'));
    assert!(shown[7..17].iter().all(|line| line.contains("passing")));
    type_in(&mut model, "e");
    assert!(screen(&model, (80, 24)).contains("the end"));

    type_in(&mut model, "G");
    model.update(instances(4999), at(61));
    let details = format!("{} on n1 at [::1]:80 is critical", id(4999));
    assert!(screen(&model, (80, 24)).contains(&details));
}
