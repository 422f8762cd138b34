//! Parses the `[[handler]]` and `[[webhook]]` tables of a configuration file, and `--event-handler`.
//!
//! A *target* receives events: a handler is a program to run, and a webhook is a URL to post to. A `Recipient` is a
//! target together with its signing keys and the rules for the order and delay of its deliveries.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::error::{Location, SettingsError};
use super::values::{Text, invalid};
use super::{parse_member_name, split_tag, suggest};
use crate::api::ProblemKind;
use crate::connector::url::Url;
use crate::daemon::credentials::redact::header_name;
use crate::daemon::handlers::{
    HeldBack, Recipient, SERF_NAME_PREFIX, SIGNATURE_HEADERS, SigningKey, SigningKeys,
};
use crate::member::metadata::tags::KEY_BYTES_MAX;
use crate::member::{NodeName, keyed_hash};
use crate::protocol::EventKind;
use crate::store::outbox::{
    ATTEMPTS_DEFAULT, ATTEMPTS_MAX, Action, Filter, PROBLEM_KIND, QUERY_KIND, SerfFilter,
    TIMEOUT_DEFAULT, TIMEOUT_MAX, Target,
};
use crate::util::value::{duration, normalize_word};

/// Maximum number of handlers and webhooks. This is a generous bound.
pub(super) const TARGETS_MAX: usize = 64;
/// Domain separator for the hash that names an `--event-handler`: "serf" in ASCII.
const NAME_HASH_DOMAIN: u64 = 0x7365_7266;
/// Headers that the agent sets on every request.
const OWN_HEADERS: [&str; 4] = ["content-type", "content-length", "host", "idempotency-key"];

/// The table names.
const HANDLER: &str = "handler";
const WEBHOOK: &str = "webhook";
const COMMON_KEYS: [&str; 8] = [
    "name", "kinds", "names", "tags", "timeout", "attempts", "ordered", "after",
];
/// Serf runs a script once, and its scripts are not written to be repeated.
const SERF_ATTEMPTS: u32 = 1;

/// The commented example in the default configuration file.
pub(crate) const EXAMPLE: &str = "
# --- Handlers and webhooks ---
#
# Each matching event is delivered at least once; `rumord outbox list` shows failed deliveries.
# A retry holds back the later deliveries with the same event name, or about the same member.
# The filters kinds, names and tags are optional. For member events they match the member's name
# and tags; for user events, the event's name and the sender's tags. A handler reads the event as
# JSON on stdin, and its fields from variables such as RUMORD_EVENT_KIND. A webhook receives it in
# a POST request, which is signed if secret or secret_file is set. With the kind problem, one of
# the agents that have the target sends each problem that lasts for a while, and its end.
#
# [[handler]]
# name = \"on-failure\"
# command = [\"/usr/local/bin/on-failure\", \"--verbose\"]
# kinds = [\"member-suspect\", \"member-dead\"]
# tags = { role = \"db\" }
# timeout = \"30s\"
# attempts = 8
#
# [[webhook]]
# name = \"deploys\"
# url = \"http://127.0.0.1:9000/deploys\"
# headers = { Authorization = \"Bearer secret\" }
# kinds = [\"user\"]
# names = [\"deploy\"]
#
# [[webhook]]
# name = \"ops\"
# url = \"https://chat.example.net/hooks/KEY\"
# kinds = [\"problem\"]
# after = \"1m\"
";

/// Whether tables called `name` describe targets.
pub(crate) fn describes(name: &str) -> bool {
    [HANDLER, WEBHOOK].contains(&name)
}

/// The tables of one kind in one file.
pub(crate) struct Source<'a, F> {
    /// `handler` or `webhook`.
    pub(crate) kind: &'a str,
    /// Maps a range of bytes in the file to its line.
    pub(crate) place: F,
}

impl<F: Fn(std::ops::Range<usize>) -> Location> Source<'_, F> {
    /// Reads every `[[handler]]` or `[[webhook]]`, and adds it to `all`.
    pub(crate) fn read(
        &self,
        value: &Spanned<DeValue<'_>>,
        all: &mut Vec<Recipient>,
    ) -> Result<(), SettingsError> {
        let kind = self.kind;
        let wrong = |span| {
            let problem = format!("{kind} must be a list of tables; begin each with [[{kind}]]");
            SettingsError::at(&(self.place)(span), problem)
        };
        // `[handler]` with single brackets is accepted as a list of one.
        let tables = match value.get_ref() {
            DeValue::Array(tables) => tables.iter().collect(),
            _ => vec![value],
        };
        for table in tables {
            let DeValue::Table(fields) = table.get_ref() else {
                return Err(wrong(table.span()));
            };
            add(all, self.recipient(table.span(), fields)?)
                .map_err(|problem| SettingsError::at(&(self.place)(table.span()), problem))?;
        }
        Ok(())
    }

    fn recipient(
        &self,
        span: std::ops::Range<usize>,
        fields: &DeTable<'_>,
    ) -> Result<Recipient, SettingsError> {
        // The required keys start empty, and are checked once all keys are set.
        let target = Target {
            name: String::new(),
            action: match self.kind {
                WEBHOOK => Action::Webhook {
                    url: String::new(),
                    headers: BTreeMap::new(),
                },
                _ => Action::Program {
                    command: Vec::new(),
                },
            },
            filter: Filter::default(),
            timeout: TIMEOUT_DEFAULT,
            attempts: ATTEMPTS_DEFAULT,
        };
        let mut recipient = Recipient::from(target);

        // `format` is applied first, because it decides which kinds are valid. `kinds` comes next, because it decides
        // what `after` and `names` mean, and sets a default that `attempts` may override. `false` sorts first.
        let mut fields: Vec<_> = fields.iter().collect();
        fields.sort_by_key(|(key, _)| (key.get_ref() != "format", key.get_ref() != "kinds"));
        for (key, value) in fields {
            set(&mut recipient, key.get_ref(), value.get_ref()).map_err(|problem| {
                let text = format!("{} of a {}: {problem}", key.get_ref(), self.kind);
                SettingsError::at(&(self.place)(value.span()), text)
            })?;
        }

        let target = &recipient.target;
        let missing = match &target.action {
            _ if target.name.is_empty() => Some("name = \"NAME\""),
            Action::Program { command } if command.is_empty() => {
                Some("command = [\"PROGRAM\", \"ARGUMENT\"]")
            }
            Action::Webhook { url, .. } if url.is_empty() => Some("url = \"http://HOST/PATH\""),
            _ => None,
        };
        match missing {
            Some(example) => {
                let problem = format!("this {} needs {example}", self.kind);
                Err(SettingsError::at(&(self.place)(span), problem))
            }
            None => Ok(recipient),
        }
    }
}

fn add(targets: &mut Vec<Recipient>, recipient: Recipient) -> Result<(), String> {
    let target = &recipient.target;
    if targets.iter().any(|other| other.target.name == target.name) {
        return Err(format!(
            "two targets are called {:?}; rename one",
            target.name
        ));
    }
    if targets.len() >= TARGETS_MAX {
        return Err(format!(
            "more than {TARGETS_MAX} handlers and webhooks; combine or remove some"
        ));
    }
    targets.push(recipient);
    Ok(())
}

/// Adds a handler given in Serf's syntax, `[FILTER,...=]COMMAND`.
pub(super) fn add_event_handler(targets: &mut Vec<Recipient>, text: &str) -> Result<(), String> {
    let (filters, script) = text.split_once('=').unwrap_or(("", text));
    if script.trim().is_empty() || script.contains('\0') {
        return Err("invalid handler; expected [FILTER=]COMMAND".into());
    }
    let kinds = serf_kinds(filters.split_terminator(','))
        .map_err(|problem| format!("{problem}; put *= before a command that contains ="))?;

    // The name is a hash of the text. Pending deliveries refer to it, so it must not depend on the handler's position.
    let hash = keyed_hash(NAME_HASH_DOMAIN, text.as_bytes()) >> 32;
    let target = Target {
        name: format!("{SERF_NAME_PREFIX}{hash:08x}"),
        action: Action::Program {
            command: ["/bin/sh", "-c", script].map(str::to_owned).to_vec(),
        },
        filter: Filter {
            kinds,
            ..Filter::default()
        },
        // Serf has no timeout, so the longest one comes closest.
        timeout: TIMEOUT_MAX,
        attempts: SERF_ATTEMPTS,
    };

    // A repeated handler is no error, although its name is taken.
    if targets.iter().any(|other| other.target == target) {
        return Ok(());
    }
    add(targets, target.into())
}

/// Converts Serf filters to event kinds. No filter means all events.
fn serf_kinds<'a>(filters: impl Iterator<Item = &'a str>) -> Result<Vec<String>, String> {
    let parse = |filter: &str| SerfFilter::parse(filter.trim()).map(SerfFilter::to_kind);
    let mut kinds = filters.map(parse).collect::<Result<Vec<_>, _>>()?;
    if kinds.is_empty() {
        kinds.push(SerfFilter::ALL.to_kind());
    }
    Ok(kinds)
}

/// Applies one key of a table.
fn set(
    Recipient {
        target,
        keys,
        held_back,
        after,
    }: &mut Recipient,
    key: &str,
    value: &DeValue<'_>,
) -> Result<(), String> {
    let is_serf = target.is_serf();
    match (key, &mut target.action) {
        ("name", _) => target.name = NodeName::read(text(value)?)?.to_string(),
        ("format", Action::Program { .. }) => match normalize_word(text(value)?).as_str() {
            "json" => {}
            "serf" => {
                // A target has no field for its format: it counts as a Serf handler if its filter has kinds in Serf's
                // syntax. The filter for all events marks it as one, until `kinds` narrows that.
                target.filter.kinds = vec![SerfFilter::ALL.to_kind()];
                target.attempts = SERF_ATTEMPTS;
            }
            other => return Err(invalid("format", other, "json or serf")),
        },
        ("kinds", _) if is_serf => {
            target.filter.kinds = serf_kinds(texts(value)?.iter().map(String::as_str))?
        }
        ("kinds", action) => {
            target.filter.kinds = kinds(value, action)?;
            // The kind `problem` makes the target a receiver of alerts. It may be down for hours, and a delivery that
            // has run out of attempts would alert nobody.
            if target.filter.takes_problems() {
                target.attempts = ATTEMPTS_MAX;
            }
        }
        // `after` is the time for which a problem must last before it is sent.
        ("after", _) if target.filter.takes_problems() => *after = duration(&scalar(value)?)?,
        ("after", _) => {
            return Err(
                "only problems can wait; add \"problem\" to kinds, or remove this key".into(),
            );
        }
        // If only problems are delivered, every name must be a kind of problem, so a typo can be caught.
        ("names", _) if target.filter.takes_problems() && target.filter.kinds.len() == 1 => {
            target.filter.names = problem_kinds(value)?
        }
        ("names", _) => target.filter.names = names(value)?,
        ("tags", _) => target.filter.tags = tags(value)?,
        ("timeout", _) => target.timeout = timeout(value)?,
        ("attempts", _) => target.attempts = attempts(value)?,
        // This says which later deliveries wait for a retry: all or none. By default, only related ones wait.
        ("ordered", _) => match value {
            DeValue::Boolean(false) if is_serf => {
                return Err("Serf handlers are always ordered; remove this key".into());
            }
            DeValue::Boolean(true) => *held_back = HeldBack::All,
            DeValue::Boolean(false) => *held_back = HeldBack::None,
            other => {
                return Err(format!(
                    "expected true or false, found {}",
                    other.type_str()
                ));
            }
        },
        ("command", Action::Program { command }) => *command = program(value)?,
        ("url", Action::Webhook { url, .. }) => *url = http_url(text(value)?)?,
        ("headers", Action::Webhook { headers, .. }) => *headers = checked_headers(value)?,
        ("secret" | "secret_file", _) if keys.is_some() => {
            return Err("set either secret or secret_file, not both".into());
        }
        ("secret", Action::Webhook { .. }) => *keys = Some(inline_keys(value)?),
        ("secret_file", Action::Webhook { .. }) => {
            *keys = Some(SigningKeys::File(text(value)?.into()))
        }
        (unknown, action) => return Err(unknown_key(unknown, action)),
    }

    // The headers and the secret come in either order, so this is checked after each key.
    if let (Action::Webhook { headers, .. }, Some(_)) = (&target.action, keys) {
        check_not_set(headers, &SIGNATURE_HEADERS)?;
    }
    Ok(())
}

fn unknown_key(unknown: &str, action: &Action) -> String {
    let own: &[&str] = match action {
        Action::Program { .. } => &["command", "format"],
        Action::Webhook { .. } => &["url", "headers", "secret", "secret_file"],
    };
    let known = || COMMON_KEYS.iter().chain(own).copied();
    match suggest::nearest(unknown, known()) {
        Some(near) => format!("unknown key; did you mean {near}?"),
        None => {
            let known: Vec<&str> = known().collect();
            format!("unknown key; expected one of {}", known.join(", "))
        }
    }
}

fn text<'a>(value: &'a DeValue<'_>) -> Result<&'a str, String> {
    match value {
        DeValue::String(text) => Ok(text),
        other => Err(format!("expected a string, found {}", other.type_str())),
    }
}

/// Like [`text`], but also accepts an unquoted number or boolean.
fn scalar(value: &DeValue<'_>) -> Result<String, String> {
    match value {
        DeValue::Integer(number) => Ok(number.to_string()),
        DeValue::Float(number) => Ok(number.as_str().into()),
        DeValue::Boolean(flag) => Ok(flag.to_string()),
        other => text(other).map(str::to_owned),
    }
}

/// Reads a list, or a single item.
fn texts(value: &DeValue<'_>) -> Result<Vec<String>, String> {
    match value {
        DeValue::Array(items) => items.iter().map(|item| scalar(item.get_ref())).collect(),
        single => Ok(vec![text(single)?.into()]),
    }
}

/// Reads a name filter. Events carry the shortened form of a long member name, so that is added.
fn names(value: &DeValue<'_>) -> Result<Vec<String>, String> {
    let names = texts(value)?;
    let given = BTreeSet::from_iter(&names);
    let shortened = names
        .iter()
        .filter_map(|name| Some(parse_member_name(name).ok()?.to_string()))
        .filter(|short| !given.contains(short));
    Ok(names.iter().cloned().chain(shortened).collect())
}

/// Reads a table of tags, or `KEY=VALUE` strings.
fn tags(value: &DeValue<'_>) -> Result<BTreeMap<String, String>, String> {
    if !matches!(value, DeValue::Array(_) | DeValue::String(_)) {
        return pairs("", value);
    }
    let pair = |tag: &String| {
        let (key, value) = split_tag(tag);
        (key.to_owned(), value.to_owned())
    };
    Ok(texts(value)?.iter().map(pair).collect())
}

/// Reads a table of scalars. TOML parses a dotted key as nested tables, so those are flattened.
fn pairs(prefix: &str, value: &DeValue<'_>) -> Result<BTreeMap<String, String>, String> {
    let DeValue::Table(fields) = value else {
        return Err(format!(
            "unexpected {}; write {{ key = \"value\" }}",
            value.type_str()
        ));
    };

    let mut all = BTreeMap::new();
    for (key, value) in fields {
        let key = format!("{prefix}{}", key.get_ref());
        let value = value.get_ref();
        if key.len() > KEY_BYTES_MAX {
            return Err(format!(
                "a key is longer than {KEY_BYTES_MAX} bytes; shorten it"
            ));
        }
        if matches!(value, DeValue::Table(_)) {
            all.extend(pairs(&format!("{key}."), value)?);
        } else {
            all.insert(key, scalar(value)?);
        }
    }
    Ok(all)
}

fn inline_keys(value: &DeValue<'_>) -> Result<SigningKeys, String> {
    let keys: Vec<SigningKey> = texts(value)?
        .iter()
        .map(|text| text.parse())
        .collect::<Result<_, _>>()?;
    if keys.is_empty() {
        return Err("expected at least one secret".into());
    }
    Ok(SigningKeys::Inline(keys))
}

fn kinds(value: &DeValue<'_>, action: &Action) -> Result<Vec<String>, String> {
    let kinds = texts(value)?;
    for kind in &kinds {
        if kind.eq_ignore_ascii_case(QUERY_KIND) && matches!(action, Action::Webhook { .. }) {
            return Err("a webhook cannot answer queries; use a [[handler]]".into());
        }
        check_known("event kind", kind, &Vec::from_iter(event_kinds()))?;
    }
    Ok(kinds)
}

fn problem_kinds(value: &DeValue<'_>) -> Result<Vec<String>, String> {
    let known = Vec::from_iter(ProblemKind::ALL.iter().map(|kind| kind.as_str()));
    let kinds = texts(value)?;
    for kind in &kinds {
        check_known("kind of problem", kind, &known)?;
    }
    Ok(kinds)
}

fn check_known(what: &str, word: &str, known: &[&'static str]) -> Result<(), String> {
    if known.iter().any(|known| known.eq_ignore_ascii_case(word)) {
        return Ok(());
    }
    let hint = match suggest::nearest(word, known.iter().copied()) {
        Some(near) => format!("did you mean {near}?"),
        None => format!("expected one of {}", known.join(", ")),
    };
    Err(format!("unknown {what} {word:?}; {hint}"))
}

/// The event kinds that a filter can name.
fn event_kinds() -> impl Iterator<Item = &'static str> {
    let of_members = EventKind::ALL.iter().map(|kind| kind.as_str());
    of_members.chain(["user", "gap", "service-health", QUERY_KIND, PROBLEM_KIND])
}

fn timeout(value: &DeValue<'_>) -> Result<Duration, String> {
    let timeout = duration(&scalar(value)?)?;
    if timeout.is_zero() || timeout > TIMEOUT_MAX {
        let hours = TIMEOUT_MAX.as_secs() / 3600;
        return Err(format!(
            "must be more than 0 and at most {hours}h, such as 30s"
        ));
    }
    Ok(timeout)
}

fn attempts(value: &DeValue<'_>) -> Result<u32, String> {
    let number = match value {
        DeValue::Integer(number) => u32::from_str_radix(number.as_str(), number.radix()).ok(),
        _ => None,
    };
    number
        .filter(|number| (1..=ATTEMPTS_MAX).contains(number))
        .ok_or_else(|| format!("must be a number from 1 to {ATTEMPTS_MAX}"))
}

fn program(value: &DeValue<'_>) -> Result<Vec<String>, String> {
    if text(value).is_ok_and(|line| line.contains(char::is_whitespace)) {
        return Err(
            "a string with spaces is ambiguous; write [\"PROGRAM\", \"ARGUMENT\"], or \
                    [\"sh\", \"-c\", \"SCRIPT\"] to use a shell"
                .into(),
        );
    }
    let command = texts(value)?;
    if command.first().is_none_or(String::is_empty) {
        return Err("is empty; expected the program followed by its arguments".into());
    }
    if command.iter().any(|word| word.contains('\0')) {
        return Err("contains a NUL byte; remove it".into());
    }
    Ok(command)
}

fn http_url(text: &str) -> Result<String, String> {
    match Url::parse(text) {
        Some(url) if url.has_host() => Ok(text.to_owned()),
        _ => Err(
            "invalid URL; expected https://HOST:PORT/PATH, with special characters percent-encoded"
                .into(),
        ),
    }
}

fn checked_headers(value: &DeValue<'_>) -> Result<BTreeMap<String, String>, String> {
    use http::{HeaderName, HeaderValue};
    let headers = pairs("", value)?;
    for (name, value) in &headers {
        if name.parse::<HeaderName>().is_err() || HeaderValue::from_str(value).is_err() {
            let name = header_name(name);
            return Err(format!("invalid header name or value for {name:?}"));
        }
    }
    check_not_set(&headers, &OWN_HEADERS)?;
    Ok(headers)
}

/// Fails if `headers` has one of the `reserved` names, which must be in lower case.
fn check_not_set(headers: &BTreeMap<String, String>, reserved: &[&str]) -> Result<(), String> {
    let is_reserved = |name: &&String| reserved.contains(&name.to_ascii_lowercase().as_str());
    match headers.keys().find(is_reserved) {
        Some(name) => Err(format!(
            "header {name} is set by the agent itself; remove it"
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::AgentConfig;
    use super::*;
    use crate::daemon::loader::check_text_as;

    fn parsed(text: &str) -> Result<AgentConfig, SettingsError> {
        check_text_as(Path::new("x.toml"), text)
    }

    #[test]
    fn default_file_example_is_valid() {
        let lines = EXAMPLE.lines().skip_while(|line| *line != "# [[handler]]");
        let bare: String = lines
            .map(|line| format!("{}\n", line.trim_start_matches('#').trim_start()))
            .collect();
        let targets = parsed(&bare).expect("valid").targets();
        assert_eq!(targets.len(), 3);
        assert_eq!(targets[0].filter.kinds, ["member-suspect", "member-dead"]);
        assert_eq!(targets[0].filter.tags["role"], "db");
        assert_eq!(targets[0].timeout, TIMEOUT_DEFAULT);
        let Action::Webhook { url, headers } = &targets[1].action else {
            panic!("a webhook is one");
        };
        assert_eq!(url, "http://127.0.0.1:9000/deploys");
        assert_eq!(headers["Authorization"], "Bearer secret");
        assert_eq!(targets[1].attempts, ATTEMPTS_DEFAULT);
    }

    #[test]
    fn a_target_of_problems_waits_a_minute_and_keeps_trying_unless_told_otherwise() {
        let read = |keys: &str| {
            let text =
                format!("[[handler]]\nname = 'a'\ncommand = 'true'\n{keys}\nkinds = 'problem'");
            let recipient = parsed(&text).expect("valid").recipients.remove(0);
            (recipient.after.as_secs(), recipient.target.attempts)
        };
        assert_eq!(read(""), (60, ATTEMPTS_MAX));
        assert_eq!(read("after = '0s'\nattempts = 2"), (0, 2));
    }

    #[test]
    fn short_forms_are_accepted() {
        let full = "[[handler]]\nname = 'a'\ncommand = ['/bin/x']\nkinds = ['user']\n\
                    tags = { rack = '7', 'app.version' = '1.10' }";
        for tags in [
            "{ rack = 7, app.version = 1.10 }",
            "['rack=7', 'app.version=1.10']",
        ] {
            let short =
                format!("[handler]\nname = 'a'\ncommand = '/bin/x'\nkinds = 'user'\ntags = {tags}");
            assert_eq!(parsed(&short).expect(tags), parsed(full).expect("valid"));
        }
    }

    #[test]
    fn secrets_of_a_webhook_are_not_shown() {
        let text = "[[webhook]]\nname = \"a\"\nurl = \"https://u:hunter2@h/?key=hunter2\"\n\
                    headers = { Authorization = \"Bearer hunter2\" }\n";
        let shown = format!("{:?}", parsed(text).expect("right"));
        assert!(!shown.contains("hunter2"), "{shown}");
        assert!(
            shown.contains("Authorization") && shown.contains("https://h"),
            "{shown}"
        );
    }

    #[test]
    fn errors_give_the_line_and_a_remedy() {
        let handler = "[[handler]]\nname = \"a\"\ncommand = [\"true\"]\n";
        let webhook = "[[webhook]]\nname = \"a\"\nurl = \"http://h/\"\n";
        let cases = [
            (
                "handler = 3".into(),
                "x.toml:1: handler must be a list of tables",
            ),
            (
                "[[handler]]\ncommand = [\"true\"]".into(),
                "needs name = \"NAME\"",
            ),
            ("[[handler]]\nname = \"a\"".into(), "needs command = "),
            ("[[webhook]]\nname = \"a\"".into(), "needs url = "),
            (
                format!("{handler}url = \"http://h/\""),
                "x.toml:4: url of a handler: unknown key",
            ),
            (
                format!("{handler}kinds = [\"member-ded\"]"),
                "did you mean member-dead?",
            ),
            (format!("{handler}kinds = {{}}"), "expected a string"),
            (format!("{handler}after = '1m'"), "only problems can wait"),
            (
                format!("{handler}kinds = 'problem'\nnames = 'service-dwn'"),
                "did you mean service-down?",
            ),
            (format!("{webhook}secret = 'c2hvcnQ='"), "at least 24 bytes"),
            (format!("{webhook}secret = []"), "at least one secret"),
            (
                format!("{webhook}secret = '{}'\nsecret_file = 'f'", "A".repeat(32)),
                "not both",
            ),
            (
                format!("{webhook}secret_file = 'f'\nheaders = {{ Webhook-Id = 'x' }}"),
                "set by the agent itself",
            ),
            (handler.replace("[\"true\"]", "'echo hi'"), "ambiguous"),
            (format!("{handler}timeout = \"2h\""), "at most 1h"),
            (format!("{handler}attempts = 0"), "a number from 1 to 100"),
            (format!("{handler}atempts = 1"), "did you mean attempts?"),
            (format!("{handler}tags = 3"), "write { key = \"value\" }"),
            (
                format!("{handler}{webhook}"),
                "two targets are called \"a\"",
            ),
            (webhook.replace("http://", "ftp://"), "invalid URL"),
            (webhook.replace("http://h/", "h"), "invalid URL"),
            (webhook.replace("//h/", "//h:99999/"), "invalid URL"),
            (webhook.replace("//h/", "//:80/"), "invalid URL"),
            (
                format!("{webhook}headers = {{ Host = \"x\" }}"),
                "set by the agent itself",
            ),
            (
                format!("{webhook}headers = {{ \"a b\" = \"x\" }}"),
                "invalid header",
            ),
        ];
        for (text, expected) in cases {
            let error = parsed(&text).expect_err("it is wrong").to_string();
            assert!(error.contains(expected), "{expected} in {error}");
        }
    }
}
