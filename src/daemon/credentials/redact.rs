//! Removes secrets from text that is logged, stored or shown to API clients.
//!
//! A server may echo secrets, so the response to an HTTP check or a failed webhook is masked wherever seven or more
//! consecutive bytes also occur in the request's headers, credentials or query, or in a webhook's path.
//!
//! A check's output is gossiped and logged, so every URL in it keeps only its scheme, host and port. The mask above
//! also covers the path, credentials and query of the check's own URL, and of any `SCHEME://` URL among a command's
//! arguments. The agent that runs the check shows the original output in `/v1/self/checks`, `/v1/agent/checks` and
//! `/v1/agent/health`, but while `http_reads` is `auto`, only to clients with a credential.

use std::borrow::Cow;
use std::collections::HashSet;

use hyper::header::{ACCEPT, CONTENT_TYPE, HOST, USER_AGENT};
use percent_encoding::percent_decode_str;

use crate::connector::request::Request;
use crate::connector::url::Url;
use crate::util::text::shorten;

const HIDDEN: &str = "[hidden]";
/// The shortest part of a secret that is masked. Shorter ones are likely to be ordinary text.
const ECHO_BYTES: usize = 7;

/// Cleans an error that may quote configuration. It loses the credentials and queries of URLs, the
/// value that serde quotes when it has the wrong type, and most of a long quotation.
pub(crate) fn redact(message: &str) -> String {
    let message = without_mistyped_value(message).unwrap_or_else(|| message.to_owned());
    // Shortening comes last, because it could remove the @ that marks a password.
    shorten(&String::from_iter(
        message.split_inclusive(ends_word).map(redact_url),
    ))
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

/// Hides the credentials and the query in `word`. Without a scheme, only `USER:PASSWORD@` counts, so that an email
/// address stays.
fn redact_url(word: &str) -> Cow<'_, str> {
    if !word.contains(['@', '?']) {
        return word.into();
    }
    let (word, end) = word.split_at(word.trim_end_matches(ends_word).len());
    let (scheme, rest) = word.split_at(word.find("://").map_or(0, |at| at + 3));
    let is_url = !scheme.is_empty();
    let rest = match rest.rsplit_once('@') {
        Some((user, host)) if is_url || user.contains(':') => format!("{HIDDEN}@{host}"),
        _ => rest.to_owned(),
    };
    match rest.split_once('?') {
        Some((path, _)) if is_url => format!("{scheme}{path}?{HIDDEN}{end}").into(),
        _ => format!("{scheme}{rest}{end}").into(),
    }
}

/// Cleans the output of a program or server that was given `arguments`. Every URL in the output loses its path,
/// credentials and query. Those of the URLs in `arguments` are also masked where they appear alone.
pub(crate) fn without_url_secrets<'a>(
    output: &str,
    arguments: impl IntoIterator<Item = &'a String>,
) -> String {
    let mut echoes = Echoes(HashSet::new());
    for argument in arguments {
        for word in argument.split_whitespace() {
            echoes.add_url(word);
        }
    }

    let shortened = String::from_iter(output.split_inclusive(ends_word).map(shorten_url));
    let mut bytes = shortened.into_bytes();
    echoes.mask(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Reduces the URL in `word`, if there is one, to its scheme and host. For example, `https://u:p@host/path?q` becomes
/// `https://[hidden]@host?[hidden]`.
fn shorten_url(word: &str) -> String {
    let is_punctuation = |character| ends_word(character) || ":,.;)'>".contains(character);
    let (trimmed, end) = word.split_at(word.trim_end_matches(is_punctuation).len());
    let Some((scheme, rest)) = trimmed
        .split_once("://")
        .filter(|(_, rest)| !rest.is_empty())
    else {
        return word.to_owned();
    };

    let parts = UrlParts::of(rest);
    let mut shown = format!("{scheme}://");
    match (parts.credentials, parts.host) {
        (_, "") => shown += HIDDEN,
        ("", host) => shown += host,
        (_, host) => shown += &format!("{HIDDEN}@{host}"),
    }
    if parts.target.contains('?') {
        shown += &format!("?{HIDDEN}");
    }
    shown + end
}

/// The parts of a URL after its `://`. The URL may have any scheme, and need not be valid.
struct UrlParts<'a> {
    credentials: &'a str,
    /// With the port. It is empty if it cannot be told from a secret.
    host: &'a str,
    /// The path, query and fragment, or the properties of a JDBC URL.
    target: &'a str,
}

impl<'a> UrlParts<'a> {
    fn of(text: &'a str) -> Self {
        let (authority, target) =
            text.split_at(text.find(['/', '?', '#', ';']).unwrap_or(text.len()));
        // An @ after the first delimiter is ambiguous: the delimiter may be part of a password, or the @ part of a
        // token in the path. No text is then safe to show as the host.
        let (credentials, host) = if target.contains('@') {
            (authority, "")
        } else {
            authority.rsplit_once('@').unwrap_or(("", authority))
        };
        UrlParts {
            credentials,
            host,
            target,
        }
    }
}

/// The part of an invalid header name that can be shown. The rest may be a misplaced value.
pub(crate) fn header_name(text: &str) -> &str {
    text.split([':', '=', ' ']).next().unwrap_or_default()
}

/// The secrets of a request, which an error page may repeat in whole or in part. They are kept as all their runs of
/// `ECHO_BYTES` consecutive bytes.
pub(crate) struct Echoes(HashSet<[u8; ECHO_BYTES]>);

impl Echoes {
    /// Collects the values of the request's headers, and its URL's credentials and query.
    pub(crate) fn of(request: &Request) -> Self {
        let mut echoes = Echoes(HashSet::new());
        for text in request.url.secrets() {
            echoes.add(&text);
        }
        for (name, value) in &request.headers {
            // These headers hold no secrets, and their values are ordinary text in a response.
            if ![ACCEPT, CONTENT_TYPE, HOST, USER_AGENT].contains(name) {
                echoes.add(&String::from_utf8_lossy(value.as_bytes()));
            }
        }
        echoes
    }

    /// Adds the words of `text`, both as written and percent-decoded.
    pub(crate) fn add(&mut self, text: &str) {
        for word in text.split([' ', '/', ':', ';', ',', '=']) {
            self.add_whole(word);
        }
    }

    fn add_whole(&mut self, text: &str) {
        let decoded: Vec<u8> = percent_decode_str(text).collect();
        self.0.extend(runs(text.as_bytes()).chain(runs(&decoded)));
    }

    /// Adds all but the scheme and host of the URL in `word`, if there is one.
    fn add_url(&mut self, word: &str) {
        let Some((_, rest)) = word.split_once("://") else {
            return;
        };
        let parts = UrlParts::of(rest);
        self.add_whole(parts.credentials);
        self.add_whole(parts.target);

        // A verbose client prints the credentials as it sends them, in base64. The made-up URL yields that form.
        if let Some(url) = Url::parse(&format!("http://{}@localhost/", parts.credentials)) {
            url.secrets().for_each(|secret| self.add(&secret));
        }
    }

    /// Overwrites the secrets in `body` with asterisks, in linear time.
    pub(crate) fn mask(&self, body: &mut [u8]) {
        if self.0.is_empty() {
            return;
        }
        // Runs overlap, so they are read from a copy that the masking leaves intact.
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

    #[test]
    fn a_long_password_is_hidden_before_the_error_is_shortened() {
        let shown = redact(&format!(
            "not pg://u:{}@{}",
            "X".repeat(9000),
            "h".repeat(9000)
        ));
        assert!(shown.len() < 600 && !shown.contains('X'), "{shown}");
    }

    #[test]
    fn urls_in_an_output_keep_only_their_scheme_and_host() {
        for (output, expected) in [
            ("GET http://h:1/t/k: 503", "GET http://h:1: 503"),
            ("at 'pg://u:p@h/db?a=b'.", "at 'pg://[hidden]@h?[hidden]'."),
            (r#"{"u":"http://h/k","n":1}"#, r#"{"u":"http://h","n":1}"#),
            ("<http://[::1]:1#k>\n", "<http://[::1]:1>\n"),
            ("pg://u:p/w@h http://h/a@k", "pg://[hidden] http://[hidden]"),
            ("jdbc:sqlserver://h:1;password=k", "jdbc:sqlserver://h:1"),
            ("pg://u:p;w@h", "pg://[hidden]"),
            ("/var is 97% full: ask a@b", "/var is 97% full: ask a@b"),
            ("é :// http://", "é :// http://"),
        ] {
            assert_eq!(without_url_secrets(output, []), expected);
        }
    }

    #[test]
    fn the_secrets_of_an_argument_are_masked_wherever_they_appear() {
        let arguments = ["curl -v 'https://ops:pa%24%24word@db.example/t/abcde?k=12345678'".into()];
        for (output, expected) in [
            ("Cannot GET /t/abcde", "Cannot GET ********"),
            ("wrong key 12345678", "wrong key ********"),
            ("rejected pa$$word", "rejected ********"),
            ("Basic b3BzOnBhJCR3b3Jk", "Basic ****************"),
            ("curl: db.example is down", "curl: db.example is down"),
        ] {
            assert_eq!(without_url_secrets(output, &arguments), expected);
        }
    }
}
