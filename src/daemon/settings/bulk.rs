//! Refuses TOML and JSON that is too large before it is parsed. The parsers have no limits, and a
//! table takes up to a kilobyte for two bytes of text.
//!
//! A configuration file may have 16 MiB, 100,000 tables and lists, and 1,500,000 tokens.

use super::targets::TARGETS_MAX;
use crate::member::{CHECKS_MAX, INSTANCES_MAX, METADATA_ENTRIES_MAX, TAGS_MAX};

const TABLES_MAX: usize = 100_000;
const TOKENS_MAX: usize = 1_500_000;
/// Only the body of a check can be longer and still be of use.
const TOKEN_BYTES_MAX: usize = 1 << 20;
/// Enough for a request with the most checks, and with headers that fill the agent's budget.
const REQUEST_OBJECTS_MAX: usize = 10_000;
const REQUEST_LISTS_MAX: usize = 40_000;

/// An exceeded limit, and the offset at which it was noticed.
#[derive(Debug)]
pub(crate) struct Excess {
    pub(crate) offset: usize,
    pub(crate) problem: String,
}

/// Applies the limits of every configuration file.
pub(crate) fn check_file(text: &str) -> Result<(), Excess> {
    let mut tables = 0;
    let mut previous_word: &[u8] = &[];
    for (number, (offset, token)) in tokens(text).enumerate() {
        tables += usize::from(matches!(token, b"{" | b"[" | b"."));
        let is_long = token.len() > TOKEN_BYTES_MAX && is_word(token);
        let problem = if tables > TABLES_MAX {
            "file has over 100,000 tables and lists; split it"
        } else if number >= TOKENS_MAX {
            "file has over 1,500,000 tokens; split it"
        } else if is_long && !is_named(previous_word, "body") {
            "a key or value is longer than 1 MiB; shorten it"
        } else {
            if is_word(token) {
                previous_word = token;
            }
            continue;
        };
        let problem = problem.into();
        return Err(Excess { offset, problem });
    }
    Ok(())
}

/// Refuses a file that has clearly more definitions or tags than a member can have.
pub(crate) fn check_definitions(text: &str) -> Result<(), Excess> {
    use Counted::{Checks, Services, Tags, Targets};
    count(text, &[Checks, Services, Targets, Tags])
}

/// Applies the limits of a request in Consul's format.
pub(crate) fn check_request(text: &str) -> Result<(), String> {
    count(text, &[Counted::Checks]).map_err(|excess| excess.problem)?;
    for (bracket, what, limit) in [
        (b"{", "objects", REQUEST_OBJECTS_MAX),
        (b"[", "lists", REQUEST_LISTS_MAX),
    ] {
        let count = tokens(text).filter(|(_, token)| token == bracket).count();
        if count > limit {
            return Err(format!(
                "{count} JSON {what} exceed the limit of {limit}; remove some"
            ));
        }
    }
    Ok(())
}

/// The contents of a list or table that has a limit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Counted {
    Checks,
    Services,
    Targets,
    Tags,
}

impl Counted {
    fn is_under(self, key: &[u8]) -> bool {
        let names = match self {
            Counted::Checks => ["check", "checks"],
            Counted::Services => ["service", "services"],
            Counted::Targets => ["handler", "webhook"],
            Counted::Tags => ["tags", "meta"],
        };
        names.iter().any(|name| is_named(key, name))
    }

    /// The count is an estimate, so a small excess is left to the validation.
    fn check(self, count: usize) -> Result<(), String> {
        let (what, limit) = match self {
            Counted::Checks => ("health checks", CHECKS_MAX),
            Counted::Services => ("service instances", INSTANCES_MAX),
            Counted::Targets => ("handlers and webhooks", TARGETS_MAX),
            Counted::Tags => ("tags or meta entries", TAGS_MAX),
        };
        if count <= limit + limit / 4 {
            return Ok(());
        }
        let of_instance = match self {
            Counted::Tags => format!(", or {METADATA_ENTRIES_MAX} for an instance"),
            _ => String::new(),
        };
        Err(format!(
            "the {what} exceed the limit of {limit}{of_instance}; remove some"
        ))
    }
}

/// Counts definitions in the whole text, and tags in each list or table.
fn count(text: &str, kinds: &[Counted]) -> Result<(), Excess> {
    let kind_of = |key: &[u8]| kinds.iter().copied().find(|kind| kind.is_under(key));
    let is_significant =
        |(_, token): &(usize, &[u8])| !token.starts_with(b"#") && !token[0].is_ascii_whitespace();
    let mut tokens = tokens(text).filter(is_significant).peekable();

    let mut counts = [0; 4];
    // The open brackets with their contents, and the contents below the last TOML header.
    let mut open: Vec<(u8, Option<Counted>)> = Vec::new();
    let mut section = None;
    let mut key: &[u8] = &[];
    let mut previous: &[u8] = &[];
    while let Some((offset, token)) = tokens.next() {
        let is_value = matches!(previous, b"=" | b":");
        let next = tokens.peek().map_or(&[][..], |&(_, next)| next);
        let entry = match (token, open.last().copied()) {
            (b"[", None) if !is_value => {
                let mut name: &[u8] = &[];
                while let Some((_, part)) = tokens.next_if(|&(_, part)| part != b"]") {
                    name = part;
                }
                section = kind_of(name);
                counts[Counted::Tags as usize] = 0;
                section.filter(|_| next == b"[")
            }
            (b"[" | b"{", parent) => {
                let contents = kind_of(key).filter(|_| is_value);
                open.push((token[0], contents));
                if contents == Some(Counted::Tags) {
                    counts[Counted::Tags as usize] = 0;
                }
                // Consul ignores an empty object.
                let list = parent.filter(|&(bracket, _)| bracket == b'[');
                let is_definition = token == b"{" && next != b"}";
                list.and_then(|(_, kind)| {
                    kind.filter(|&kind| is_definition && kind != Counted::Tags)
                })
            }
            (b"]" | b"}", _) => {
                open.pop();
                None
            }
            (b",", Some((_, Some(Counted::Tags)))) => Some(Counted::Tags),
            (b"=", None) => section.filter(|&kind| kind == Counted::Tags),
            // An item such as "web=8080".
            (_, Some((b'[', Some(Counted::Services)))) if is_word(token) => Some(Counted::Services),
            _ => None,
        };

        if let Some(kind) = entry {
            counts[kind as usize] += 1;
            kind.check(counts[kind as usize])
                .map_err(|problem| Excess { offset, problem })?;
        }
        key = previous;
        previous = token;
    }
    Ok(())
}

/// Splits `text` into tokens, none of them empty, with their offsets. A string or a comment is one.
fn tokens(text: &str) -> impl Iterator<Item = (usize, &[u8])> {
    let mut offset = 0;
    std::iter::from_fn(move || {
        let rest = &text.as_bytes()[offset..];
        let length = match *rest.first()? {
            quote @ (b'"' | b'\'') => string_length(rest, quote).min(rest.len()),
            b'#' => run(rest, |byte| byte != b'\n'),
            b' ' => run(rest, |byte| byte == b' '),
            _ => run(rest, is_bare).max(1),
        };
        offset += length;
        Some((offset - length, &rest[..length]))
    })
}

/// The number of leading bytes that satisfy `is_part`.
fn run(text: &[u8], is_part: impl Fn(u8) -> bool) -> usize {
    let end = text.iter().position(|&byte| !is_part(byte));
    end.unwrap_or(text.len())
}

fn is_bare(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')
}

/// Whether `token` is a key or a scalar value.
fn is_word(token: &[u8]) -> bool {
    matches!(token, [first, ..] if is_bare(*first) || matches!(first, b'"' | b'\''))
}

/// Compares a key with a lower-case `name` as Consul does, ignoring case and underscores.
fn is_named(key: &[u8], name: &str) -> bool {
    let letters = key.iter().filter(|byte| !b"\"'_".contains(byte));
    letters.map(u8::to_ascii_lowercase).eq(name.bytes())
}

/// The length of the string at the start of `text`. Only one in triple quotes spans lines.
fn string_length(text: &[u8], quote: u8) -> usize {
    let triple = [quote; 3];
    let is_long = text.starts_with(&triple);
    let delimiter = &triple[..if is_long { 3 } else { 1 }];
    let mut at = delimiter.len();
    while let Some(rest) = text.get(at..).filter(|rest| !rest.is_empty()) {
        match rest[0] {
            b'\n' if !is_long => break,
            b'\\' if quote == b'"' => at += 2,
            first if first == quote && rest.starts_with(delimiter) => {
                // A long string may end in two quotes of its own.
                let end = &rest[..rest.len().min(2 * delimiter.len() - 1)];
                return at + run(end, |byte| byte == quote);
            }
            _ => at += 1,
        }
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn structure_is_limited_and_text_is_not() {
        for (start, piece, is_refused) in [
            ("a", ".a", true),
            ("", r#"{"it's":"#, true),
            ("a = ['''it's'''', ", "{a=1},", true),
            ("a = 'open\n", "1,", true),
            ("", "=", true),
            ("", "\n", true),
            (r#"body = "\""#, "{", false),
            ("body = '''", "'.\n", false),
            ("# ", "[", false),
        ] {
            let text = start.to_owned() + &piece.repeat(TOKENS_MAX + 1);
            assert_eq!(check_file(&text).is_err(), is_refused, "{start}{piece}");
        }
    }

    #[test]
    fn only_a_body_may_be_huge() {
        let huge = "x".repeat(TOKEN_BYTES_MAX + 1);
        for (text, is_refused) in [
            ("@ = 1", true),
            ("name = '@'", true),
            (r#"{"body": "", "@": 1}"#, true),
            (r#"{"Body": "@"}"#, false),
            ("# @", false),
        ] {
            let checked = check_file(&text.replace('@', &huge));
            assert_eq!(checked.is_err(), is_refused, "{text}");
        }
    }

    #[test]
    fn reading_stops_soon_after_a_limit() {
        for (start, piece, limit) in [
            ("", "[[check]]\nttl = '1s'\n", CHECKS_MAX),
            ("[[service]]\n", "[[ service.checks ]]\n", CHECKS_MAX),
            ("check = [", "{ headers = { a = ['b'] } },", CHECKS_MAX),
            (r#"{"C_hecks": ["#, r#"{"ttl": "1s"}, {},"#, CHECKS_MAX),
            ("", "[[service]]\ntags = ['a', 'b']\n", INSTANCES_MAX),
            ("services = [", "'web=1',", INSTANCES_MAX),
            (r#"{"services": ["#, r#"{"name": "a"},"#, INSTANCES_MAX),
            ("", "[[webhook]]\n", TARGETS_MAX),
            ("[tags]\n", "a = 1 # , =\n", TAGS_MAX),
            ("tags = [", "'a,b',", TAGS_MAX),
            (r#"{"service": {"meta": {"#, r#""a": "b","#, TAGS_MAX),
        ] {
            let text = |count| start.to_owned() + &piece.repeat(count);
            assert!(check_definitions(&text(limit)).is_ok(), "{piece}");

            let excess = check_definitions(&text(20 * limit)).expect_err(piece);
            assert!(excess.offset < text(2 * limit).len(), "{piece}");
            assert!(excess.problem.contains(&limit.to_string()), "{excess:?}");
        }
    }

    #[test]
    fn entries_without_a_limit_are_not_counted() {
        let tags = format!("tags = [{}]\n", "'a',".repeat(METADATA_ENTRIES_MAX));
        for (start, piece) in [
            ("join = [", "'tags',"),
            ("[tags]\n[check.headers]\n", "a = ['b']\n"),
            ("[tags]\n", "# [[check]]\n"),
            (r#"{"check": {"header": ["#, r#"{"check": ["a"]},"#),
        ] {
            let text = start.to_owned() + &piece.repeat(2 * TAGS_MAX);
            assert!(check_definitions(&text).is_ok(), "{piece}");
        }
        assert!(check_definitions(&format!("[[service]]\n{tags}").repeat(100)).is_ok());
    }

    #[test]
    fn a_request_may_have_all_checks_with_headers() {
        let request = |key, item: &str, count| {
            check_request(&format!(
                r#"{{"{key}": [{}]}}"#,
                vec![item; count].join(",")
            ))
        };
        let check = r#"{"HTTP": "http://a", "Header": [{"a": ["b"]}, {"c": ["d"]}]}"#;
        assert_eq!(request("Checks", check, CHECKS_MAX), Ok(()));

        for (key, item, limit) in [
            ("Checks", check, "2048"),
            ("Locality", r#"{"":0}"#, "10000"),
            ("Tags", "[0]", "40000"),
        ] {
            let problem = request(key, item, 50_000).expect_err(key);
            assert!(problem.contains(limit), "{problem}");
        }
    }
}
