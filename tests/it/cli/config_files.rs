//! Settings files, variables and flags, through the built binary.

use std::fs;
use std::path::PathBuf;
use std::process::Output;

use rumord::internals::daemon::settings::{self, Kind, Profile, check_file, default_file};
use support::tools::repository;
use support::{Agent, Dir, binary};

use crate::generated::{assert_generated, assert_generated_section};

/// Asserts that `output` is a failure with `code`, and returns what was written to stderr.
fn failure(output: &Output, code: i32) -> String {
    let stderr = support::tools::failed(output, code);
    assert!(output.stdout.is_empty(), "errors belong on stderr");
    stderr
}

/// Like [`failure`], for a configuration error, which must be one line.
fn bad_configuration(output: &Output) -> String {
    let stderr = failure(output, 78);
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
    stderr
}

fn shipped(name: &str) -> PathBuf {
    repository(&format!("config/{name}")).into()
}

fn shipped_files() -> Vec<PathBuf> {
    let dir = fs::read_dir(shipped("")).unwrap();
    let paths = dir.map(|entry| entry.unwrap().path());
    let toml = |path: &PathBuf| {
        path.extension()
            .is_some_and(|extension| extension == "toml")
    };
    let mut files: Vec<_> = paths.filter(toml).collect();
    files.sort();
    files
}

/// A settings file that is removed at the end of its test.
struct TestFile {
    path: String,
    _dir: Dir,
}

impl TestFile {
    fn new(text: &str) -> Self {
        let dir = Dir::new();
        TestFile {
            path: dir.write("rumord.toml", text),
            _dir: dir,
        }
    }

    fn path(&self) -> &str {
        &self.path
    }

    fn check(&self) -> Output {
        binary::run(&["config", "check", self.path()], &[])
    }
}

fn reference_row(key: &settings::Key) -> String {
    let lan = key.default_text(Profile::Lan);
    let mut default = lan
        .as_ref()
        .map_or(String::new(), |text| format!("`{text}`"));
    for profile in [Profile::Local, Profile::Wan] {
        if let Some(text) = key.default_text(profile)
            && Some(&text) != lan.as_ref()
            && key.name != "profile"
        {
            default += &format!("<br>{}: `{text}`", profile.as_str());
        }
    }
    let value = match key.kind {
        Kind::Choice(words) => format!("`{}`", words.join("`, `")),
        Kind::List(_) => format!("list of `{}`", key.value_name),
        _ => format!("`{}`", key.value_name),
    };
    let mut names = vec![key.flag(), key.variable()];
    if key.kind != Kind::OutsideFiles {
        names.insert(0, key.file_key().into());
    }
    format!(
        "| `{}` | {value} | {default} | {}. |\n",
        names.join("`<br>`"),
        key.help
    )
}

#[test]
fn generated_settings_reference_is_current() {
    let mut expected = String::new();
    let keys: Vec<_> = settings::keys().collect();
    for section in keys.chunk_by(|a, b| a.heading == b.heading) {
        expected += &format!("\n### {}\n\n", section[0].heading);
        expected += "| Setting | Value | Default | Description |\n|---|---|---|---|\n";
        expected.extend(section.iter().copied().map(reference_row));
    }
    assert_generated_section("docs/reference/settings.md", &expected);
}

#[test]
fn generated_default_file_is_current() {
    let text = default_file();
    assert_generated(&shipped("lan.toml"), &text);
    let printed = binary::run(&["config", "default"], &[]);
    assert!(printed.status.success());
    assert_eq!(String::from_utf8_lossy(&printed.stdout), text);
}

#[test]
fn every_shipped_file_is_ok() {
    let files = shipped_files();
    assert!(files.len() >= 3, "{files:?}");
    for file in files {
        let path = file.to_str().unwrap();
        let output = binary::run(&["config", "check", path], &[binary::INSECURE]);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            format!("{path}: ok\n"),
            "{stderr}"
        );
        assert_eq!(output.status.code(), Some(0));
    }
}

#[test]
fn every_key_appears_in_lan_toml_and_in_the_help() {
    let text = fs::read_to_string(shipped("lan.toml")).unwrap();
    let help = binary::run(&["agent", "--help"], &[]);
    let help = String::from_utf8_lossy(&help.stdout);
    for key in settings::keys() {
        // The value of an on/off flag is optional.
        let forms = [" <", " [<"].map(|value| format!("{}{value}", key.flag()));
        assert!(
            forms.iter().any(|form| help.contains(form)),
            "{} lacks its flag",
            key.name
        );
        assert!(
            help.contains(&key.variable()),
            "{} lacks its variable",
            key.name
        );
        let written = |line: &str| line.starts_with(&format!("# {} = ", key.file_key()));
        let in_file = key.kind != Kind::OutsideFiles;
        assert_eq!(text.lines().any(written), in_file, "{}", key.name);
    }
}

#[test]
fn shipped_profiles_pin_nothing_and_document_their_defaults() {
    let files = [
        ("local.toml", Profile::Local),
        ("lan.toml", Profile::Lan),
        ("wan.toml", Profile::Wan),
    ];
    for (name, profile) in files {
        let settings = check_file(shipped(name)).expect(name);
        assert_eq!(settings.profile, profile);
        assert_eq!(settings.protocol, profile.config());
        let text = fs::read_to_string(shipped(name)).unwrap();
        let differs =
            |key: &&settings::Key| key.default_text(profile) != key.default_text(Profile::Lan);
        let mut active = text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        assert!(active.all(|line| line.starts_with("profile = ")), "{name}");
        for key in settings::keys().filter(differs) {
            let default = key.default_text(profile).unwrap();
            let expected = format!("{} = {default}\n", key.file_key());
            assert!(
                text.replace('"', "").contains(&expected),
                "{name} lacks {}",
                key.name
            );
        }
    }
}

#[test]
fn an_invalid_file_exits_78_with_its_line() {
    let cases = [
        (
            "\nprobe_perod = \"1s\"\n",
            ":2: unknown key \"probe_perod\"; did you mean probe_period?",
        ),
        (
            "name = \"a\"\n\nbind = \"not here\"\n",
            ":3: bind: invalid address \"not here\"",
        ),
        (
            "relays = 3\nrelays = 4\n",
            ":2: invalid TOML: duplicate key",
        ),
        (
            "[join]\nzone = \"a\"\n",
            ":1: join: unexpected table; write it like join = [",
        ),
        (
            "http = \"0.0.0.0:7481\"\nhttp_writes = \"on\"\n",
            ":2: http_writes = on would allow",
        ),
        (
            "pause_tolerance = \"500ms\"\n",
            ":1: pause_tolerance = 500ms is out of range",
        ),
    ];
    for (text, expected) in cases {
        let file = TestFile::new(text);
        let expected = format!("rumord: {}{expected}", file.path());
        let message = bad_configuration(&file.check());
        assert!(
            message.starts_with(&expected),
            "{message}\nexpected {expected}"
        );
        let agent = binary::run(&["agent", "--config", file.path()], &[]);
        assert_eq!(
            bad_configuration(&agent),
            message,
            "the agent and `config check` report different errors"
        );
    }
}

#[test]
fn a_missing_file_exits_78() {
    for args in [
        ["config", "check", "/nowhere.toml"],
        ["agent", "--config", "/nowhere.toml"],
    ] {
        let message = bad_configuration(&binary::run(&args, &[]));
        assert!(
            message.starts_with("rumord: /nowhere.toml: cannot be read"),
            "{message}"
        );
    }
}

#[test]
fn an_invalid_variable_exits_78() {
    let cases = [
        ("RUMORD_PROBE_PERIOD", "5"),
        ("RUMORD_NAME", "a b"),
        ("RUMORD_LOG_LEVEL", "loud"),
        ("RUMORD_TAG", "a=1,b"),
        ("RUMORD_RELAYS", "17"),
    ];
    for (variable, text) in cases {
        let message = bad_configuration(&binary::run(&["agent"], &[(variable, text)]));
        assert!(
            message.starts_with(&format!("rumord: {variable}: ")),
            "{message}"
        );
    }
}

#[test]
fn an_invalid_flag_exits_2() {
    let cases = [
        ["--probe-period", "5"],
        ["--name", "a b"],
        ["--log-level", "loud"],
        ["--profile", "moon"],
        ["--relays", "17"],
        ["--advertise", "0.0.0.0:7480"],
        ["--no-such-flag", ""],
    ];
    for [flag, text] in cases {
        let message = failure(&binary::run(&["agent", flag, text], &[]), 2);
        assert!(message.contains(flag), "{message}");
    }
}

/// Each source sets a different invalid value, so the error shows which one took effect.
#[test]
fn flag_wins_over_variable_over_file_over_default() {
    let file = TestFile::new("relays = 17\n");
    let config = ["agent", "--config", file.path()];
    let variable = [("RUMORD_RELAYS", "18")];
    let message = bad_configuration(&binary::run(&config, &[]));
    assert!(
        message.contains(":1: relays = 17 "),
        "over the default: {message}"
    );
    let message = bad_configuration(&binary::run(&config, &variable));
    assert!(message.contains("RUMORD_RELAYS: relays = 18 "), "{message}");
    let with_flag = [&config[..], &["--relays", "19"]].concat();
    let message = failure(&binary::run(&with_flag, &variable), 2);
    assert!(message.contains("--relays: relays = 19 "), "{message}");
}

#[test]
fn the_variable_names_the_file_too_and_the_flag_wins() {
    let (one, other) = (
        TestFile::new("relays = 17\n"),
        TestFile::new("relays = 18\n"),
    );
    let variable = [("RUMORD_CONFIG", one.path())];
    assert!(bad_configuration(&binary::run(&["agent"], &variable)).contains("relays = 17"));
    let flag = binary::run(&["agent", "--config", other.path()], &variable);
    assert!(bad_configuration(&flag).contains("relays = 18"));
}

#[test]
fn files_and_directories_are_merged_in_order() {
    let dir = Dir::new();
    let handler = |name| format!("\n[[handler]]\nname = '{name}'\ncommand = ['true']");
    for (name, text) in [
        (
            "20.toml",
            format!(
                "relays = 5\njoin = 'b,c'\ntags.zone = 'b'{}",
                handler("two")
            ),
        ),
        (
            "10.toml",
            format!(
                "relays = 4\njoin = 'a'\ntags = ['zone=a', 'x=1']{}",
                handler("one")
            ),
        ),
        ("10.toml.bak", "ignored".into()),
        (".#10.toml", "ignored".into()),
    ] {
        fs::write(dir.path(name), text).unwrap();
    }
    let settings = check_file(dir.path("")).unwrap();
    assert_eq!(settings.protocol.relays, 5);
    assert_eq!(settings.join, ["a", "b", "c"]);
    assert_eq!(settings.targets().len(), 2);

    let last = TestFile::new("tags.x = 2\nlog_level = 'error'");
    let flags = [
        "--config",
        &dir.path(""),
        "--config",
        last.path(),
        "--join",
        support::NOBODY,
    ];
    let agent = Agent::start("n1", &flags);
    let tags = || agent.members(0).unwrap()["members"][0]["tags"].clone();
    assert_eq!(tags(), serde_json::json!({"x": "2", "zone": "b"}));
    fs::write(dir.path("30.toml"), "tags.zone = 'c'").unwrap();
    agent.signal(rustix::process::Signal::HUP);
    support::poll("the new file", || (tags()["zone"] == "c").then_some(()));
}

#[test]
fn check_warns_of_missing_files_and_a_cancelled_profile() {
    let first = TestFile::new("key_file = '/nowhere/keys'\npause_tolerance = '5s'");
    let second = TestFile::new(
        "profile = 'wan'\n[[handler]]\nname = 'a'\ncommand = ['/nowhere/program']\n\
         [[handler]]\nname = 'b'\ncommand = ['sh']",
    );
    let output = binary::run(&["config", "check", first.path(), second.path()], &[]);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    assert_eq!(stderr.matches("rumord: warning: ").count(), 3, "{stderr}");
    for expected in [
        ":1: cannot read key_file",
        ":2: profile \"wan\"",
        "/nowhere/program",
    ] {
        assert!(stderr.contains(expected), "{stderr}");
    }
}
