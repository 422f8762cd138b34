//! Warnings about settings that are valid but probably unintended.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::daemon::handlers::Recipient;
use crate::daemon::os::subprocess;
use crate::daemon::settings::error::Location;
use crate::daemon::settings::sources::{RawSettings, Value};
use crate::daemon::settings::{AgentConfig, HttpWrites, Key, Profile, keys, tag_list_warning};
use crate::store::outbox::Action;
use crate::system::secret_file::misplaced_secret;

/// Warnings that depend only on the values, not on this host.
pub(super) fn suspicious_values(config: &AgentConfig, raw: &RawSettings) -> Vec<String> {
    let mut warnings = raw.warnings.clone();
    let mut profiles = [Profile::Lan, Profile::Wan, Profile::Local].into_iter();
    warnings.extend(profiles.find_map(|other| overridden_profile(config, raw, other)));

    if let Some(Value { place, .. }) = raw.last("dns")
        && config.protects_reads()
        && config.dns.possible().any(|dns| !dns.ip().is_loopback())
    {
        warnings.push(format!(
            "{place}: http_reads does not apply to DNS, which reveals members and services to any \
             client; bind it to a loopback address or firewall it"
        ));
    }

    if let Some(Value { place, .. }) = raw.last("dns_forward_from")
        && config.recursors.is_empty()
    {
        warnings.push(format!(
            "{place}: dns_forward_from has no effect without recursors; set them"
        ));
    }

    if let Some(Value { place, .. }) = raw.last("http_write_from")
        && refuses_local_writes(config)
    {
        warnings.push(format!(
            "{place}: http_write_from omits loopback, so commands on this host cannot change \
             anything; add 127.0.0.1"
        ));
    }

    for Value { text, place } in raw.all("tag") {
        warnings.extend(tag_list_warning(text).map(|warning| format!("{place}: {warning}")));
    }
    for (_, Value { text, place }) in paths(raw, "FILE").chain(paths(raw, "DIR")) {
        if text.starts_with(['~', '$']) {
            warnings.push(format!(
                "{place}: {text:?} is not expanded; use an absolute path"
            ));
        }
    }
    warnings
}

/// Whether the agent listens on loopback, and accepts writes only from other networks.
fn refuses_local_writes(config: &AgentConfig) -> bool {
    let is_local = |ip: IpAddr| ip.is_loopback() || ip.is_unspecified();
    let is_listed = |ip| config.http_write_from.scopes_of(ip).is_some();
    config.http_writes != HttpWrites::Off
        && !config.http_security.authenticates()
        && config.http.known().any(|address| is_local(address.ip()))
        && !is_listed(Ipv4Addr::LOCALHOST.into())
        && !is_listed(Ipv6Addr::LOCALHOST.into())
}

/// Warns if the files spell out the defaults of the profile `other`, and thereby override the selected profile. A
/// profile is a preset of protocol settings.
///
/// The sample file shows the LAN defaults. An operator who uncomments its lines and selects `wan` still gets LAN
/// values, so even one such value is reported. A single value that matches another profile is ordinary tuning, so that
/// profile is reported only if all of its values are there.
fn overridden_profile(config: &AgentConfig, raw: &RawSettings, other: Profile) -> Option<String> {
    let differs = |key: &Key, profile| key.default_text(other) != key.default_text(profile);
    // These are the settings in which `other` differs from the selected profile. Unless `other` is LAN, they must
    // differ from LAN too, because a value that both share is no sign of `other`.
    let distinctive = Vec::from_iter(
        keys::all()
            .filter(|key| key.name != "profile" && differs(key, config.profile))
            .filter(|key| other == Profile::Lan || differs(key, Profile::Lan)),
    );

    // A flag or a variable is set on purpose, so only lines in files count.
    let current_text = |key: &Key| (key.default)(config);
    let (pinned, places): (Vec<_>, Vec<_>) = distinctive
        .iter()
        .filter(|key| current_text(key) == key.default_text(other))
        .filter_map(|key| Some((key.name, &raw.last(key.name)?.place)))
        .filter(|(_, place)| matches!(place, Location::Line(..)))
        .unzip();
    let place = places.first()?;
    if other != Profile::Lan && pinned.len() < distinctive.len() {
        return None;
    }

    Some(format!(
        "{place}: profile {:?} is overridden by {} defaults for {}; remove those lines to \
         use the profile's values",
        config.profile.as_str(),
        other.as_str(),
        pinned.join(", "),
    ))
}

/// Referenced files and programs that this host lacks. They are not errors, because a
/// configuration is often checked on a different host than it runs on.
pub(super) fn missing_files(raw: &RawSettings) -> Vec<String> {
    let files = paths(raw, "FILE").filter_map(|(key, value)| unreadable_file(key, value));
    let programs = raw.recipients.iter().filter_map(missing_handler);
    let secrets = raw.recipients.iter().filter_map(unreadable_secret);
    let seeds = raw.last("join_command").and_then(missing_join_program);
    files.chain(programs).chain(secrets).chain(seeds).collect()
}

fn unreadable_file(key: &Key, Value { text, place }: &Value) -> Option<String> {
    // The value may be a secret instead of a path, and must then not be quoted.
    if let Some(error) = misplaced_secret(Path::new(text)) {
        return Some(format!("{place}: {} {error}", key.name));
    }

    let problem = match fs::metadata(text) {
        Ok(file) if file.is_dir() => "it is a directory".into(),
        Ok(file) if file.is_file() => fs::File::open(text).err()?.to_string(),
        // Opening a pipe could block.
        Ok(_) => return None,
        Err(error) => error.to_string(),
    };
    Some(format!(
        "{place}: cannot read {} {text:?}: {problem}",
        key.name
    ))
}

fn missing_handler(Recipient { target, .. }: &Recipient) -> Option<String> {
    let Action::Program { command } = &target.action else {
        return None;
    };
    let name = &target.name;
    let program = command.first().filter(|program| !is_runnable(program))?;
    Some(format!(
        "handler {name:?}: program {program:?} is missing or not executable"
    ))
}

fn unreadable_secret(recipient: &Recipient) -> Option<String> {
    let error = recipient.keys.as_ref()?.load().err()?;
    Some(format!("webhook {:?}: {error}", recipient.target.name))
}

fn missing_join_program(Value { text, place }: &Value) -> Option<String> {
    let program = first_program(text).filter(|program| !is_runnable(program))?;
    Some(format!(
        "{place}: join_command: program {program:?} is missing or not executable"
    ))
}

/// The program with which a shell command begins, unless that takes a shell to tell.
fn first_program(command: &str) -> Option<&str> {
    const SHELL_WORDS: &str = ". case cd command eval exec exit export for if read set \
                               source trap ulimit umask unset until while";
    let word = command.split_whitespace().next()?;
    let is_plain = word
        .chars()
        .all(|c| c.is_alphanumeric() || "/._-".contains(c));
    (is_plain && !SHELL_WORDS.split(' ').any(|reserved| reserved == word)).then_some(word)
}

/// The values of the settings that name a path. The help shows those with the `value_name` `FILE` or `DIR`.
fn paths<'a>(
    raw: &'a RawSettings,
    value_name: &'a str,
) -> impl Iterator<Item = (&'static Key, &'a Value)> {
    keys::all()
        .filter(move |key| key.value_name == value_name)
        .filter_map(|key| Some((key, raw.last(key.name)?)))
}

fn is_runnable(program: &str) -> bool {
    let is_executable = |path: &Path| {
        fs::metadata(path)
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    subprocess::resolves(program.as_ref(), is_executable)
}
