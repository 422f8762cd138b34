//! The token file, whose lines are `NAME:TOKEN [SCOPE...]` or `certificate PATTERN SCOPE...`.
//!
//! The name is the client's *principal*: its identity in the history and for idempotency keys. A *scope* is a
//! part of the API, such as `read` or `services:web`. A token without scopes has full rights.

use std::fmt;
use std::path::Path;

use sha2::{Digest, Sha256};
use subtle::{ConditionallySelectable, ConstantTimeEq};
use zeroize::Zeroizing;

use super::scope::{Pattern, Scope, Scopes};
use super::secret::{FILE_BYTES_MAX, Secret};
use crate::member::NodeName;
use crate::system::secret_file::{Access, CredentialError, read_text};

/// Longest token, in bytes.
const TOKEN_BYTES_MAX: usize = 1024;
/// Shorter tokens cause a warning, because they can be guessed.
const TOKEN_BYTES_GOOD: usize = 16;
/// Maximum tokens per file. Every request is compared with all of them.
const TOKENS_MAX: usize = 1024;
/// The first word of a line that gives scopes to client certificates.
const CERTIFICATE: &str = "certificate";

/// A principal and the hash of its token.
struct Entry {
    principal: String,
    digest: Zeroizing<[u8; 32]>,
    /// `None` for full rights.
    scopes: Option<Scopes>,
}

/// The accepted tokens, stored as hashes.
pub struct Tokens {
    entries: Vec<Entry>,
    certificates: Vec<(Pattern, Scopes)>,
    /// The token that the agent hands to commands on its host: the first one with full rights, or else the first. It is
    /// the only one that is kept unhashed.
    pub(super) operator: Option<Secret>,
}

impl Tokens {
    /// Reads a token file, which must be private to its owner.
    ///
    /// # Errors
    /// Reports unsafe permissions or the first invalid line, without quoting it.
    pub fn read(path: &Path) -> Result<Self, CredentialError> {
        let text = read_text(path, Access::Owner, FILE_BYTES_MAX)?;
        let (mut tokens, first_weak_line) = parse(path, &text)?;
        tokens.operator = if path.is_file() {
            operator_in(&text)
        } else {
            None
        };
        if let Some(line) = first_weak_line {
            let file = path.display();
            tracing::warn!(
                %file, line,
                "a token shorter than {TOKEN_BYTES_GOOD} characters can be guessed; make a longer \
                 one with: openssl rand -hex 32"
            );
        }
        Ok(tokens)
    }

    /// Fails like [`read`](Self::read), but logs no warnings.
    pub(crate) fn check(path: &Path) -> Result<(), CredentialError> {
        parse(path, &read_text(path, Access::Owner, FILE_BYTES_MAX)?).map(drop)
    }

    /// Returns the principal of `token`, comparing in constant time.
    pub fn principal_of(&self, token: &[u8]) -> Option<&str> {
        self.identify(token).map(|(principal, _)| principal)
    }

    /// Returns the principal and the scopes of `token`, comparing in constant time.
    pub(crate) fn identify(&self, token: &[u8]) -> Option<(&str, Scopes)> {
        let digest = digest(token);
        // The loop neither branches nor ends early, so its time does not reveal a match. Entries count from 1, and 0
        // means none.
        let mut found = 0;
        for (number, entry) in (1_u32..).zip(&self.entries) {
            let is_it = entry.digest.ct_eq(digest.as_ref());
            found.conditional_assign(&number, is_it);
        }
        let place = usize::try_from(found).ok()?.checked_sub(1)?;
        let entry = self.entries.get(place)?;
        let scopes = entry.scopes.clone().unwrap_or_else(Scopes::all);
        Some((&entry.principal, scopes))
    }

    /// Returns the scopes of the first line that matches a certificate's principal.
    ///
    /// Once the file uses scopes, other certificates have none. Otherwise a client could gain full
    /// rights by omitting its token.
    pub(crate) fn scopes_of_certificate(&self, principal: &str) -> Scopes {
        let mut lines = self.certificates.iter();
        if let Some((_, scopes)) = lines.find(|(pattern, _)| pattern.matches(principal)) {
            return scopes.clone();
        }
        let mut entries = self.entries.iter();
        if self.certificates.is_empty() && entries.all(|entry| entry.scopes.is_none()) {
            Scopes::all()
        } else {
            Scopes::default()
        }
    }

    /// Returns the number of tokens.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there are no tokens.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} tokens", self.len())
    }
}

/// Reads a client's token from a file: a bare `TOKEN`, or the first token of a token file.
///
/// # Errors
/// The file cannot be read, or holds no token.
pub(crate) fn of_client(path: &Path) -> Result<Secret, CredentialError> {
    let text = read_text(path, Access::Any, FILE_BYTES_MAX)?;
    let Some((number, line)) = lines(&text).find(|(_, line)| certificate_line(line).is_none())
    else {
        return Err(CredentialError::new(path, EMPTY));
    };
    let token = match entry(line) {
        Ok((_, token, _)) => Ok(token),
        // The line is no valid `NAME:TOKEN`, but a bare token may contain a colon too. If it is no valid bare token
        // either, it was probably meant as `NAME:TOKEN`, so that error is reported.
        Err(problem) if line.contains(':') => check(line).or(Err(problem)),
        Err(_) => check(line),
    };
    let token = token.map_err(|problem| CredentialError::new(path, problem).at(number))?;
    Ok(Secret::new(token))
}

/// Reads the first token with full rights in an agent's token file, or else its first token.
pub(super) fn of_operator(path: &Path) -> Option<Secret> {
    operator_in(&read_text(path, Access::Any, FILE_BYTES_MAX).ok()?)
}

fn operator_in(text: &str) -> Option<Secret> {
    let entries = lines(text).filter_map(|(_, line)| entry(line).ok());
    let is_limited = |scopes: &Scopes| scopes.require(Scope::Admin).is_err();
    let (_, token, _) =
        // Full rights (`false`) sort before limited ones, and `min_by_key` returns the first of equal entries.
        entries.min_by_key(|(.., scopes)| scopes.as_ref().is_some_and(is_limited))?;
    Some(Secret::new(token))
}

const EMPTY: &str =
    "contains no token; add a NAME:TOKEN line (generate a token with: openssl rand -hex 32)";

/// Returns the tokens and the line number of the first weak one.
fn parse(path: &Path, text: &str) -> Result<(Tokens, Option<usize>), CredentialError> {
    let mut entries: Vec<Entry> = Vec::new();
    let mut certificates = Vec::new();
    let mut weak = None;
    for (number, line) in lines(text) {
        let wrong = |problem: &str| CredentialError::new(path, problem).at(number);
        if let Some(rest) = certificate_line(line) {
            certificates.push(certificate(rest).map_err(wrong)?);
            continue;
        }

        let (principal, token, scopes) = entry(line).map_err(wrong)?;
        let digest = digest(token.as_bytes());
        if entries.iter().any(|entry| entry.digest == digest) {
            return Err(wrong("duplicate token; each line needs a different one"));
        }
        if entries.len() >= TOKENS_MAX {
            return Err(wrong("too many tokens; the limit is 1024"));
        }

        if token.len() < TOKEN_BYTES_GOOD {
            weak = weak.or(Some(number));
        }
        entries.push(Entry {
            principal: principal.to_owned(),
            digest,
            scopes,
        });
    }

    if entries.is_empty() && certificates.is_empty() {
        return Err(CredentialError::new(path, EMPTY));
    }
    let tokens = Tokens {
        entries,
        certificates,
        operator: None,
    };
    Ok((tokens, weak))
}

/// Returns the numbered lines that are neither blank nor comments.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = (1..).zip(text.lines());
    lines
        .map(|(number, line)| (number, line.trim_ascii()))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Splits off the text before the first whitespace.
fn first_word(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| c.is_ascii_whitespace());
    let (word, rest) = text.split_at(end.unwrap_or(text.len()));
    (word, rest.trim_ascii_start())
}

/// The text after the keyword, if `line` is about certificates.
fn certificate_line(line: &str) -> Option<&str> {
    let (keyword, rest) = first_word(line);
    (keyword == CERTIFICATE && !rest.is_empty()).then_some(rest)
}

/// Parses `PATTERN SCOPE...`. A pattern with spaces is written in double quotes.
fn certificate(text: &str) -> Result<(Pattern, Scopes), &'static str> {
    let parts = match text.strip_prefix('"') {
        Some(quoted) => quoted.split_once('"'),
        None => text.split_once([' ', '\t']),
    };
    let (pattern, scopes) = parts
        .filter(|(_, scopes)| !scopes.is_empty())
        .ok_or("missing scope; expected certificate NAME SCOPE...")?;
    Ok((Pattern::parse(pattern)?, Scopes::parse(scopes)?))
}

/// The name, token and scopes of a line. Errors quote nothing: any part of it may be a secret.
fn entry(line: &str) -> Result<(&str, &str, Option<Scopes>), &'static str> {
    let (name, rest) = line
        .split_once(':')
        .ok_or("missing colon; expected NAME:TOKEN")?;
    let (token, scopes) = first_word(rest);
    if NodeName::from_bytes(name.as_bytes()).is_err() {
        return Err(
            "invalid name; expected NAME:TOKEN, where NAME is 1-63 characters from A-Z a-z 0-9 . \
             _ -",
        );
    }
    let token = check(token)?;
    let scopes = (!scopes.is_empty()).then(|| Scopes::parse(scopes));
    Ok((name, token, scopes.transpose()?))
}

fn check(token: &str) -> Result<&str, &'static str> {
    if token.is_empty() {
        return Err("missing token after the colon; expected NAME:TOKEN");
    }
    if token.len() > TOKEN_BYTES_MAX {
        return Err("the token is longer than 1024 bytes; shorten it");
    }
    if !token.chars().all(|c| c.is_ascii_graphic()) {
        return Err(
            "the token contains a space or another character that is not visible ASCII; remove it",
        );
    }
    Ok(token)
}

fn digest(token: &[u8]) -> Zeroizing<[u8; 32]> {
    Zeroizing::new(Sha256::digest(token).into())
}

#[cfg(test)]
mod tests {
    use super::super::scope::Scope;
    use super::*;

    fn parsed(text: &str) -> Result<Tokens, String> {
        parse(Path::new("t"), text)
            .map(|(tokens, _)| tokens)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn each_token_has_its_principal_and_a_principal_may_have_two() {
        let text = "# who may\n\nalice:aaaa-1\r\n  bob:b:b==  \nalice:aaaa-2";
        let tokens = parsed(text).expect("right");
        assert_eq!(tokens.len(), 3);
        for (token, principal) in [
            ("aaaa-1", Some("alice")),
            ("b:b==", Some("bob")),
            ("aaaa-2", Some("alice")),
            ("aaaa-", None),
            ("aaaa-1 ", None),
            ("alice:aaaa-1", None),
            ("", None),
        ] {
            assert_eq!(tokens.principal_of(token.as_bytes()), principal, "{token}");
        }
        assert_eq!(format!("{tokens:?}"), "3 tokens");
    }

    #[test]
    fn invalid_line_is_reported_without_its_contents() {
        for (text, line, problem) in [
            ("hunter2", "1", "missing colon"),
            ("\n# c\n:hunter2", "3", "invalid name"),
            ("hunter2 x:y", "1", "invalid name"),
            ("alice:", "1", "missing token"),
            ("alice: hunter2", "1", "missing token"),
            ("alice:hunter2 hunter2", "1", "unknown scope"),
            ("alice:hunter2 #read", "1", "unknown scope"),
            ("alice:hunter2 read,events", "1", "not commas"),
            ("alice:hunter2 services:a,b", "1", "not commas"),
            ("alice:hunter2 services:", "1", "invalid name pattern"),
            ("alice:hunter2 locks:*hunter2", "1", "invalid name pattern"),
            ("alice:hunter2 read:hunter2", "1", "take a name"),
            ("certificate hunter2", "1", "missing scope"),
            ("certificate \"hunter2 read", "1", "missing scope"),
            ("alice:hunter2\u{e9}", "1", "not visible ASCII"),
            ("alice:hunter2\nbob:hunter2", "2", "duplicate token"),
        ] {
            let error = parsed(text).expect_err(text);
            assert!(error.starts_with(&format!("t:{line}: ")), "{error}");
            assert!(error.contains(problem), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
        let long = format!("alice:{}", "x".repeat(TOKEN_BYTES_MAX + 1));
        assert!(
            parsed(&long)
                .expect_err("long")
                .contains("longer than 1024")
        );
        let many: String = (0..=TOKENS_MAX).map(|n| format!("a:{n}\n")).collect();
        assert!(parsed(&many).expect_err("many").starts_with("t:1025: "));
        assert!(
            parsed("# nothing\n")
                .expect_err("empty")
                .contains("no token")
        );
    }

    fn held(scopes: &Scopes) -> Vec<Scope> {
        let all = Scope::ALL.into_iter();
        all.filter(|&scope| scopes.require(scope).is_ok()).collect()
    }

    #[test]
    fn lines_without_spaces_keep_full_rights() {
        let tokens = parsed("a:x:read\nb:read,events\ncertificate:read").expect("valid");
        for token in ["x:read", "read,events", "read"] {
            let (_, scopes) = tokens.identify(token.as_bytes()).expect(token);
            assert_eq!(held(&scopes), Scope::ALL, "{token}");
        }
        assert_eq!(held(&tokens.scopes_of_certificate("any")), Scope::ALL);
    }

    #[test]
    fn certificates_have_only_listed_scopes_once_the_file_uses_any() {
        let scoped = parsed("a:secret read").expect("valid");
        assert_eq!(held(&scoped.scopes_of_certificate("a")), []);
        let text = "certificate \"Deploy Bot\" events\ncertificate spiffe://prod/ci queries\n\
                    certificate spiffe://prod/* read locks:a";
        let tokens = parsed(text).expect("valid");
        for (principal, expected) in [
            ("Deploy Bot", &[Scope::Events][..]),
            ("spiffe://prod/ci", &[Scope::Queries]),
            ("spiffe://prod/web", &[Scope::Read, Scope::Locks]),
            ("spiffe://test/web", &[]),
        ] {
            assert_eq!(held(&tokens.scopes_of_certificate(principal)), expected);
        }
    }

    #[test]
    fn weak_token_is_detected() {
        let weak = |text: &str| parse(Path::new("t"), text).expect("right").1;
        assert_eq!(weak("a:0123456789abcdef\nb:short\nc:brief"), Some(2));
        assert_eq!(weak("a:0123456789abcdef"), None);
    }
}
