//! Service addresses that are neither IP addresses nor host names.

use serde_json::{Value, json};
use support::tools::clean;
use support::{Agent, Dir, binary, poll};

use super::{get, put};

const TEXTS: [&str; 4] = [
    "http://localhost",
    "127.0.0.1:9100",
    "[::1]",
    "a \"b\"\n\u{fc}",
];

fn definitions(name: &str) -> [Value; 4] {
    [0, 1, 2, 3]
        .map(|n| json!({"name": name, "id": format!("{name}{n}"), "address": TEXTS[n], "port": 1}))
}

fn assert_listed(agent: &Agent, name: &str) {
    let entries = poll("all instances", || {
        let entries = get(agent, &format!("catalog/service/{name}"));
        (entries.as_array()?.len() == TEXTS.len()).then_some(entries)
    });
    let native = get(agent, &format!("services?service={name}"));
    for (n, text) in TEXTS.into_iter().enumerate() {
        assert_eq!(entries[n]["ServiceAddress"], text);
        assert_eq!(entries[n]["ServiceMeta"], json!({}));
        assert_eq!(native["instances"][n]["address"], text);
    }
}

#[test]
fn text_from_requests_files_and_imports_survives_a_crash_and_reaches_other_members() {
    let [dir, files, consul] = [(); 3].map(|()| Dir::new());
    files.write(
        "a.json",
        &json!({"services": definitions("file")}).to_string(),
    );
    consul.write(
        "a.json",
        &json!({"services": definitions("imported")}).to_string(),
    );
    let imported = clean(&binary::run(&["config", "import", &consul.path("")], &[]));
    // The imported settings would use Consul's ports.
    let services = &imported[imported.find("[[service]]").unwrap()..];
    files.write("b.toml", services);
    let flags = ["--data-dir", &dir.path("data"), "--config", &files.path("")];
    let mut owner = Agent::start("n1", &flags);
    for definition in definitions("api") {
        put(&owner, "service/register", &definition);
    }
    owner.kill();
    let owner = Agent::start("n1", &flags);
    let reader = Agent::start("n2", &["--join", &owner.gossip]);
    for name in ["api", "file", "imported"] {
        assert_listed(&reader, name);
        assert_eq!(
            get(&owner, &format!("agent/service/{name}0"))["Address"],
            TEXTS[0]
        );
    }
}

#[test]
fn the_native_route_keeps_such_an_address_but_accepts_no_new_one() {
    let agent = Agent::start("n1", &[]);
    put(&agent, "service/register", &definitions("web")[1]);
    let path = "/v1/self/services/web1";
    let mut body = agent.json(path);
    assert_eq!(body["address"], TEXTS[1]);
    for (address, status, stored) in [
        (TEXTS[1], 200, TEXTS[1]),
        (TEXTS[0], 400, TEXTS[1]),
        ("db.example", 200, "db.example"),
    ] {
        body["address"] = address.into();
        assert_eq!(agent.put(path, &body.to_string()).unwrap().status, status);
        let service = get(&agent, "agent/service/web1");
        assert_eq!(
            [&service["Address"], &service["Meta"]],
            [&json!(stored), &json!({})]
        );
    }
}
