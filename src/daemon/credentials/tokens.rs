//! Bearer tokens, read from a file of `NAME:TOKEN` lines. The name is the client's principal.

use std::fmt;
use std::path::Path;

use sha2::{Digest, Sha256};
use subtle::{ConditionallySelectable, ConstantTimeEq};
use zeroize::Zeroizing;

use super::CredentialError;
use super::file::{Access, read};
use super::secret::{FILE_BYTES_MAX, Secret};
use crate::member::NodeName;

/// Longest token, in bytes.
const TOKEN_BYTES_MAX: usize = 1024;
/// Shorter tokens cause a warning, because they can be guessed.
const TOKEN_BYTES_GOOD: usize = 16;
/// Maximum tokens per file. Every request is compared with all of them.
const TOKENS_MAX: usize = 1024;

/// A principal and the hash of its token.
struct Entry {
    principal: String,
    digest: Zeroizing<[u8; 32]>,
}

/// The accepted tokens, stored as hashes.
pub struct Tokens(Vec<Entry>);

impl Tokens {
    /// Reads a token file, which must be private to its owner.
    ///
    /// # Errors
    /// Reports unsafe permissions or the first invalid line, without quoting it.
    pub fn read(path: &Path) -> Result<Self, CredentialError> {
        let bytes = read(path, Access::Owner, FILE_BYTES_MAX)?;
        let (tokens, weak) = parse(path, &bytes)?;
        if let Some(line) = weak {
            let file = path.display();
            tracing::warn!(
                %file, line,
                "a token shorter than {TOKEN_BYTES_GOOD} characters can be guessed; make a longer \
                 one with: openssl rand -hex 32"
            );
        }
        Ok(tokens)
    }

    /// Returns the principal of `token`, comparing in constant time.
    pub fn principal_of(&self, token: &[u8]) -> Option<&str> {
        let digest = digest(token);
        let mut found = 0;
        for (number, entry) in (1_u32..).zip(&self.0) {
            let is_it = entry.digest.ct_eq(digest.as_ref());
            found.conditional_assign(&number, is_it);
        }
        let place = usize::try_from(found).ok()?.checked_sub(1)?;
        self.0.get(place).map(|entry| entry.principal.as_str())
    }

    /// Returns the number of tokens.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there are no tokens.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} tokens", self.len())
    }
}

/// Reads a client's token from the first line of a file, as `TOKEN` or `NAME:TOKEN`.
///
/// # Errors
/// The file cannot be read, or holds no token.
pub(crate) fn of_client(path: &Path) -> Result<Secret, CredentialError> {
    let bytes = read(path, Access::Any, FILE_BYTES_MAX)?;
    let Some((number, line)) = lines(&bytes).next() else {
        return Err(CredentialError::new(path, EMPTY));
    };
    let token = match entry(line) {
        Ok((_, token)) => Ok(token),
        Err(_) => check(line),
    };
    let token = token.map_err(|problem| CredentialError::new(path, problem).at(number))?;
    Ok(Secret::new(token))
}

const EMPTY: &str =
    "contains no token; add a NAME:TOKEN line (generate a token with: openssl rand -hex 32)";

/// Returns the tokens and the line number of the first weak one.
fn parse(path: &Path, bytes: &[u8]) -> Result<(Tokens, Option<usize>), CredentialError> {
    let mut entries: Vec<Entry> = Vec::new();
    let mut weak = None;
    for (number, line) in lines(bytes) {
        let wrong = |problem: &str| CredentialError::new(path, problem).at(number);
        let (principal, token) = entry(line).map_err(wrong)?;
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
        });
    }
    if entries.is_empty() {
        return Err(CredentialError::new(path, EMPTY));
    }
    Ok((Tokens(entries), weak))
}

/// Returns the numbered lines that are neither blank nor comments.
fn lines(bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let lines = (1..).zip(bytes.split(|&byte| byte == b'\n'));
    lines
        .map(|(number, line)| (number, line.trim_ascii()))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with(b"#"))
}

/// The name and the token of a line. Errors quote nothing: any part of it may be a secret.
fn entry(line: &[u8]) -> Result<(&str, &str), &'static str> {
    let colon = line.iter().position(|&byte| byte == b':');
    let colon = colon.ok_or("missing colon; expected NAME:TOKEN")?;
    let (name, token) = (&line[..colon], &line[colon + 1..]);
    if NodeName::from_bytes(name).is_err() {
        return Err(
            "invalid name; expected NAME:TOKEN, where NAME is 1-63 characters from A-Z a-z 0-9 . \
             _ -",
        );
    }
    let name = std::str::from_utf8(name).map_err(|_| "the name is not ASCII")?;
    Ok((name, check(token)?))
}

fn check(token: &[u8]) -> Result<&str, &'static str> {
    if token.is_empty() {
        return Err("missing token after the colon; expected NAME:TOKEN");
    }
    if token.len() > TOKEN_BYTES_MAX {
        return Err("the token is longer than 1024 bytes; shorten it");
    }
    if !token.iter().all(u8::is_ascii_graphic) {
        return Err(
            "the token contains a space or another character that is not visible ASCII; remove it",
        );
    }
    std::str::from_utf8(token).map_err(|_| "the token is not ASCII")
}

fn digest(token: &[u8]) -> Zeroizing<[u8; 32]> {
    Zeroizing::new(Sha256::digest(token).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Tokens, String> {
        parse(Path::new("t"), text.as_bytes())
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
            ("alice:hunter2 hunter2", "1", "not visible ASCII"),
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

    #[test]
    fn weak_token_is_detected() {
        let weak = |text: &str| parse(Path::new("t"), text.as_bytes()).expect("right").1;
        assert_eq!(weak("a:0123456789abcdef\nb:short\nc:brief"), Some(2));
        assert_eq!(weak("a:0123456789abcdef"), None);
    }
}
