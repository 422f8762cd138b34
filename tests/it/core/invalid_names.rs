//! Every interface rejects the same invalid names.
//!
//! ansible/receptor#396, hashicorp/nomad PR#915, hashicorp/serf PR#612: names were counted in
//! characters and limited in bytes, and blanks, dots and junk accepted that nothing could use later.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use rumord::internals::daemon::settings::check_text;
use rumord::internals::wire::{self, Carrier};
use rumord::member::NodeName;
use support::{Agent, Run, binary};

use crate::core::{GENERATION, cluster, listed, news, node, record};

const LONGEST: &[u8] = &[b'x'; 63];

/// Sample names and whether they are valid.
const NAMES: [(&[u8], bool); 21] = [
    (b"a", true),
    (b"A", true),
    (b"A-b_c.9", true),
    (b"a.", true),
    (LONGEST, true),
    (b"", false),
    (b" ", false),
    (b" a", false),
    (b"a b", false),
    (b"a\nb", false),
    (b"a\tb", false),
    (b"a\x1b[31m", false),
    (b"a\0b", false),
    (b"../x", false),
    (b"a/b", false),
    (b"a:1", false),
    (&[b'x'; 64], false),
    (&[b'x'; 129], false),
    ("é".as_bytes(), false),
    ("\u{202e}x".as_bytes(), false),
    (b"a\xff", false),
];

/// An agent also accepts names of up to 253 bytes, which it shortens.
fn agent_names() -> impl Iterator<Item = (&'static [u8], bool)> {
    let names = NAMES.map(|(name, good)| (name, good || name.starts_with(LONGEST)));
    names.into_iter().chain([(&[b'x'; 254][..], false)])
}

fn text(name: &[u8]) -> Option<&str> {
    std::str::from_utf8(name).ok()
}

#[test]
fn as_a_value() {
    for (name, good) in NAMES {
        assert_eq!(NodeName::from_bytes(name).is_ok(), good, "{name:?}");
    }
}

#[test]
fn in_a_configuration_file() {
    for (name, good) in agent_names() {
        let Some(text) = text(name) else { continue };
        // What JSON escapes, TOML escapes in the same way.
        let quoted = serde_json::to_string(text).unwrap();
        let checked = check_text(&format!("name = {quoted}\n"));
        assert_eq!(checked.is_ok(), good, "{name:?}: {checked:?}");
        if let Err(error) = checked {
            is_plain(&error.to_string());
        }
    }
}

#[test]
fn on_the_command_line() {
    for (name, good) in agent_names() {
        // No argument holds a zero byte.
        if name.contains(&0) {
            continue;
        }
        if good {
            let name = text(name).unwrap();
            let agent = Agent::start(name, &[]);
            let own = agent.get("/v1/self").unwrap().body;
            assert!(own.contains(&format!("\"{name}\"")), "{own}");
            continue;
        }
        let output = binary::command()
            .args(["agent", "--http", "off", "--bind", "127.0.0.1:0", "--name"])
            .arg(OsStr::from_bytes(name))
            .run();
        assert_eq!(output.status.code(), Some(2), "{name:?}: {output:?}");
        is_plain(&String::from_utf8_lossy(&output.stderr));
    }
}

/// Service names and member routes follow the same rule.
#[test]
fn over_http() {
    let agent = Agent::start("n1", &[]);
    for (name, good) in NAMES {
        let encoded: String = name.iter().map(|byte| format!("%{byte:02X}")).collect();
        let path = format!("/v1/self/services/{encoded}");
        let answer = agent.put(&path, "{\"port\":80}").unwrap();
        // An empty last segment matches another route.
        let refused = if name.is_empty() { 404 } else { 400 };
        let expected: &[u16] = if good { &[200, 201] } else { &[refused] };
        assert!(
            expected.contains(&answer.status),
            "{name:?}: {}",
            answer.body
        );
        is_plain(&answer.body);
    }
    let own = agent.get("/v1/self").unwrap().body;
    is_plain(&own);
}

#[test]
fn on_the_wire() {
    let template = wire::encode(cluster(), &news(vec![record("marked", GENERATION, 7)]));
    let place = template
        .windows(7)
        .position(|window| window == b"\x06marked")
        .unwrap();
    for (name, good) in NAMES {
        let length = u8::try_from(name.len()).unwrap();
        let mut frame = template[..place].to_vec();
        frame.push(length);
        frame.extend(name);
        frame.extend(&template[place + 7..]);
        for carrier in [Carrier::Datagram, Carrier::Stream] {
            let decoded = wire::decode(cluster(), &frame, carrier);
            assert_eq!(decoded.is_ok(), good, "{name:?}");
        }
        let mut node = node();
        let message = wire::decode(cluster(), &frame, Carrier::Datagram);
        if let Ok(message) = message {
            crate::core::hand(&mut node, &message);
        }
        assert_eq!(listed(&node).len(), 1 + usize::from(good), "{name:?}");
    }
}

/// Checks that the output has no terminal control characters.
fn is_plain(said: &str) {
    let odd = |character: char| character.is_control() && character != '\n';
    assert!(!said.chars().any(odd), "{said:?}");
    assert!(!said.contains('\u{202e}'), "{said:?}");
}
