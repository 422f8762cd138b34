//! Every command, flag, setting, route, JSON field and metric of each release still exists.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use serde_json::Value;
use support::{Agent, Dir, Starting, binary, tools};

use super::{get_json, released_programs};

type Names = BTreeSet<String>;

/// Asserts that `list` finds in the current program every name that it finds in a released one.
fn assert_nothing_removed(list: impl Fn(&str) -> Names) {
    let now = LazyCell::new(|| list(binary::path()));
    for released in released_programs() {
        let before = list(&released);
        assert!(
            before.len() > 20,
            "too few names to be complete: {before:?}"
        );
        let removed: Vec<_> = before.difference(&now).collect();
        assert!(removed.is_empty(), "removed since {released}: {removed:#?}");
    }
}

fn output(program: &str, arguments: &[&str]) -> String {
    tools::clean(&tools::run(program, arguments, ""))
}

fn start(program: &str) -> Agent {
    Starting::spawn_program(&[program], "n1", &[]).ready()
}

/// The flags of `command` and of its subcommands, as `--help` lists them.
fn flags(program: &str, command: &[&str]) -> Names {
    let help = output(program, &[command, &["--help"]].concat());
    let mut names = Names::new();
    let mut in_commands = false;
    for line in help.lines() {
        let indent = line.len() - line.trim_start().len();
        let mut words = line.split([' ', ',', '[']).filter(|word| !word.is_empty());
        match indent {
            0 => in_commands = line == "Commands:",
            2 if in_commands => {
                if let Some(name) = words.next().filter(|&name| name != "help") {
                    names.extend(flags(program, &[command, &[name]].concat()));
                }
            }
            2..=6 => {
                let spellings = words.take_while(|word| word.starts_with('-'));
                names.extend(spellings.map(|flag| format!("{} {flag}", command.join(" "))));
            }
            _ => {}
        }
    }
    names
}

/// Collects the paths of all fields and enumerated values of an OpenAPI schema.
fn fields(document: &Value, schema: &Value, path: &str, names: &mut Names) {
    let schema = resolve(document, schema);
    for (name, field) in entries(&schema["properties"]) {
        let path = format!("{path}.{name}");
        fields(document, field, &path, names);
        names.insert(path);
    }
    names.extend(
        items(&schema["enum"])
            .filter_map(Value::as_str)
            .map(|value| format!("{path}={value}")),
    );
    let parts = ["oneOf", "anyOf", "allOf"]
        .into_iter()
        .flat_map(|key| items(&schema[key]));
    for part in parts.chain(schema.get("items")) {
        fields(document, part, path, names);
    }
}

fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    match value["$ref"].as_str() {
        Some(reference) => document.pointer(&reference[1..]).unwrap(),
        None => value,
    }
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

#[test]
#[ignore = "needs released binaries"]
fn commands_and_flags_remain() {
    assert_nothing_removed(|program| flags(program, &[]));
}

#[test]
#[ignore = "needs released binaries"]
fn routes_and_json_fields_remain() {
    assert_nothing_removed(|program| {
        let document = get_json(&start(program), "/openapi.json");
        let mut names = Names::new();
        for (route, methods) in entries(&document["paths"]) {
            for (method, operation) in entries(methods) {
                let responses =
                    entries(&operation["responses"]).map(|(status, body)| (status.as_str(), body));
                let request = operation.get("requestBody").map(|body| ("request", body));
                for (label, body) in responses.chain(request) {
                    let path = format!("{method} {route} {label}");
                    let schema = &resolve(&document, body)["content"]["application/json"]["schema"];
                    fields(&document, schema, &path, &mut names);
                    names.insert(path);
                }
            }
        }
        // The document of 0.1.0 lists these, but only `GET /v1/events/{id}` ever returned them.
        for field in ["complete", "delivered", "owed"] {
            names.remove(&format!("get /v1/events 200.events.{field}"));
        }
        names
    });
}

#[test]
#[ignore = "needs released binaries"]
fn metrics_remain() {
    assert_nothing_removed(|program| {
        let metrics = start(program).wait_for_status("/metrics", 200).body;
        let declarations = metrics.lines().filter(|line| line.starts_with("# TYPE "));
        declarations.map(str::to_owned).collect()
    });
}

#[test]
#[ignore = "needs released binaries"]
fn the_released_settings_file_is_accepted() {
    for released in released_programs() {
        let dir = Dir::new();
        let file = dir.path("rumord.toml");
        std::fs::write(&file, output(&released, &["config", "default"])).unwrap();
        let checked = tools::run(binary::path(), &["config", "check", &file], "");
        assert!(checked.status.success(), "{checked:?}");
    }
}

#[test]
#[ignore = "needs released binaries"]
fn clients_and_agents_of_either_version_work_together() {
    for released in released_programs() {
        for (client, agent) in [
            (released.as_str(), binary::path()),
            (binary::path(), &released),
        ] {
            let agent = start(agent);
            let url = format!("http://{}", agent.http);
            for command in [
                "members",
                "info",
                "explain n1",
                "ring user-1",
                "event deploy v1",
            ] {
                let arguments: Vec<_> = command.split(' ').chain(["--http", &url]).collect();
                let printed = output(client, &arguments);
                assert!(printed.contains("n1"), "{client} {command}: {printed}");
            }
        }
    }
}

#[test]
#[ignore = "needs released binaries"]
fn exit_codes_remain() {
    let commands = [
        "tags set a\x07b=1",
        "tags set =1",
        "tags set a=1 a=2",
        "forget nobody",
        "explain nobody",
        "members --status bogus",
        "keys list",
        "outbox redrive 9",
        "wait --alive 5 --timeout 100ms",
    ];
    let exit_codes = |program: &str| {
        let agent = start(program);
        commands.map(|command| {
            let arguments: Vec<_> = command.split(' ').chain(["--http", &agent.http]).collect();
            (command, tools::run(program, &arguments, "").status.code())
        })
    };
    for released in released_programs() {
        assert_eq!(
            exit_codes(binary::path()),
            exit_codes(&released),
            "{released}"
        );
    }
}
