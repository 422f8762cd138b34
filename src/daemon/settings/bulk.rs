//! Refuses TOML and JSON that is too large before it is parsed. The parsers have no limits, and two bytes of text can
//! make them allocate a table of up to a kilobyte. The limits here are generous, and only bound that memory.
//!
//! A configuration file may have 16 MiB, 100,000 tables and lists, and 1,500,000 tokens. The limits on services,
//! checks and tags are applied after parsing.

const TABLES_MAX: usize = 100_000;
const TOKENS_MAX: usize = 1_500_000;
/// The longest key or value. The request body of an HTTP check is exempt, as the only value for which more is useful.
const TOKEN_BYTES_MAX: usize = 1 << 20;
/// The limits of an API request. They admit a registration with the maximum number of checks, and with as many HTTP
/// headers in those checks as the agent accepts.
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
    // The last key or scalar before `token`. If `token` is a value, this is its key.
    let mut previous_word: &[u8] = &[];
    for (number, (offset, token)) in tokens(text).enumerate() {
        // Each dot in a TOML key opens a table. The dot of a float counts too, which errs on the safe side.
        tables += usize::from(matches!(token, b"{" | b"[" | b"."));
        let is_long = token.len() > TOKEN_BYTES_MAX && is_word(token);
        let problem = if tables > TABLES_MAX {
            "file has over 100,000 tables and lists; split it"
        } else if number >= TOKENS_MAX {
            "file has over 1,500,000 tokens; split it"
        } else if is_long && !is_body(previous_word) {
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

/// Applies the limits of a request in Consul's format.
pub(crate) fn check_request(text: &str) -> Result<(), String> {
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

/// Splits `text` into tokens, with their offsets. A token is a string, a comment, a run of spaces, a bare word or any
/// other single byte.
fn tokens(text: &str) -> impl Iterator<Item = (usize, &[u8])> {
    let mut offset = 0;
    std::iter::from_fn(move || {
        let rest = &text.as_bytes()[offset..];
        let length = match *rest.first()? {
            quote @ (b'"' | b'\'') => string_length(rest, quote).min(rest.len()),
            b'#' => prefix_length(rest, |byte| byte != b'\n'),
            b' ' => prefix_length(rest, |byte| byte == b' '),
            _ => prefix_length(rest, is_bare).max(1),
        };
        offset += length;
        Some((offset - length, &rest[..length]))
    })
}

/// The number of leading bytes that satisfy `is_part`.
fn prefix_length(text: &[u8], is_part: impl Fn(u8) -> bool) -> usize {
    let end = text.iter().position(|&byte| !is_part(byte));
    end.unwrap_or(text.len())
}

/// Whether `byte` may be part of an unquoted TOML key.
fn is_bare(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')
}

/// Whether `token` is a key or a scalar value.
fn is_word(token: &[u8]) -> bool {
    matches!(token, [first, ..] if is_bare(*first) || matches!(first, b'"' | b'\''))
}

/// Whether `key` names the body of a check. Consul ignores case and underscores.
fn is_body(key: &[u8]) -> bool {
    let letters = key.iter().filter(|byte| !b"\"'_".contains(byte));
    letters.map(u8::to_ascii_lowercase).eq(*b"body")
}

/// The length of the string at the start of `text`. Only one in triple quotes spans lines.
fn string_length(text: &[u8], quote: u8) -> usize {
    let triple = [quote; 3];
    let is_multiline = text.starts_with(&triple);
    let delimiter = &triple[..if is_multiline { 3 } else { 1 }];
    let mut at = delimiter.len();
    while let Some(rest) = text.get(at..).filter(|rest| !rest.is_empty()) {
        match rest[0] {
            b'\n' if !is_multiline => break,
            // Only double quotes have escapes.
            b'\\' if quote == b'"' => at += 2,
            first if first == quote && rest.starts_with(delimiter) => {
                // In triple quotes, the content may end in up to two quotes, so up to five in a row belong to the
                // string.
                let end = &rest[..rest.len().min(2 * delimiter.len() - 1)];
                return at + prefix_length(end, |byte| byte == quote);
            }
            _ => at += 1,
        }
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::CHECKS_MAX;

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
            ("Checks", check, "10000"),
            ("Locality", r#"{"":0}"#, "10000"),
            ("Tags", "[0]", "40000"),
        ] {
            let problem = request(key, item, 50_000).expect_err(key);
            assert!(problem.contains(limit), "{problem}");
        }
    }
}
