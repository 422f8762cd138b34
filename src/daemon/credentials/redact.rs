//! Removes secrets from text that is logged, stored or shown to API clients.

use std::collections::HashSet;

use hyper::header::{ACCEPT, CONTENT_TYPE, HOST, USER_AGENT};
use percent_encoding::percent_decode_str;

use crate::connector::request::Request;

const HIDDEN: &str = "[hidden]";
/// The shortest part of a secret that is masked. Shorter ones are likely to be ordinary text.
const ECHO_BYTES: usize = 7;

/// Cleans an error that may quote configuration. It loses the credentials and queries of URLs, and
/// the value that serde quotes when it has the wrong type.
pub(crate) fn redact(message: &str) -> String {
    let message = without_mistyped_value(message).unwrap_or_else(|| message.to_owned());
    message.split_inclusive(ends_word).map(redact_url).collect()
}

/// Shortens `invalid type: string "x", expected a map` to `invalid type: string, expected a map`.
fn without_mistyped_value(message: &str) -> Option<String> {
    let start = message.find("invalid type: ")?;
    let end = message.rfind(", expected ")?;
    let quote = start + message.get(start..end)?.find(['"', '`'])?;
    Some([message[..quote].trim_end(), &message[end..]].concat())
}

fn ends_word(character: char) -> bool {
    character.is_whitespace() || character == '"'
}

fn redact_url(word: &str) -> String {
    let (word, end) = word.split_at(word.trim_end_matches(ends_word).len());
    let (scheme, rest) = word.split_at(word.find("://").map_or(0, |at| at + 3));
    let is_url = !scheme.is_empty();
    let rest = match rest.rsplit_once('@') {
        Some((user, host)) if is_url || user.contains(':') => format!("{HIDDEN}@{host}"),
        _ => rest.to_owned(),
    };
    match rest.split_once('?') {
        Some((path, _)) if is_url => format!("{scheme}{path}?{HIDDEN}{end}"),
        _ => format!("{scheme}{rest}{end}"),
    }
}

/// The part of an invalid header name that can be shown. The rest may be a misplaced value.
pub(crate) fn header_name(text: &str) -> &str {
    text.split([':', '=', ' ']).next().unwrap_or_default()
}

/// The secrets of a request, which an error page may repeat in whole or in part.
pub(crate) struct Echoes(HashSet<[u8; ECHO_BYTES]>);

impl Echoes {
    /// Collects the values of the request's headers, and its URL's credentials and query.
    pub(crate) fn of(request: &Request) -> Self {
        let mut echoes = Echoes(HashSet::new());
        for text in request.url.secrets() {
            echoes.add(&text);
        }
        for (name, value) in &request.headers {
            if ![ACCEPT, CONTENT_TYPE, HOST, USER_AGENT].contains(name) {
                echoes.add(&String::from_utf8_lossy(value.as_bytes()));
            }
        }
        echoes
    }

    /// Adds the words of `text`, both as written and percent-decoded.
    pub(crate) fn add(&mut self, text: &str) {
        for word in text.split([' ', '/', ':', ';', ',', '=']) {
            let decoded: Vec<u8> = percent_decode_str(word).collect();
            self.0.extend(runs(word.as_bytes()).chain(runs(&decoded)));
        }
    }

    /// Overwrites the secrets in `body` with asterisks, in linear time.
    pub(crate) fn mask(&self, body: &mut [u8]) {
        if self.0.is_empty() {
            return;
        }
        let original = body.to_vec();
        for (start, run) in runs(&original).enumerate() {
            if self.0.contains(&run) {
                body[start..start + ECHO_BYTES].fill(b'*');
            }
        }
    }
}

fn runs(bytes: &[u8]) -> impl Iterator<Item = [u8; ECHO_BYTES]> {
    bytes
        .windows(ECHO_BYTES)
        .filter_map(|run| run.try_into().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_lose_their_secrets_and_keep_the_rest() {
        for value in [r#""a \"b\", expected c""#, "123456", "true"] {
            let error = serde_json::from_str::<Vec<String>>(value).unwrap_err();
            let shown = redact(&format!("headers.A: {error}"));
            assert!(!shown.contains(['"', '`']), "{shown}");
            assert!(shown.starts_with("headers.A: invalid type: "), "{shown}");
            assert!(shown.contains(", expected a sequence at line 1"), "{shown}");
        }
        for (message, expected) in [
            (r#"not "pg://u:p/@w@h/db""#, r#"not "pg://[hidden]@h/db""#),
            ("at http://h/a?key=k (x)", "at http://h/a?[hidden] (x)"),
            ("not u:p@h:1", "not [hidden]@h:1"),
            ("did you mean a@b?", "did you mean a@b?"),
        ] {
            assert_eq!(redact(message), expected);
        }
    }
}
