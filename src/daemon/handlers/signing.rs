//! HMAC-SHA256 webhook signatures, as defined by the Standard Webhooks specification.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::SystemTime;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use ring::hmac;
use zeroize::Zeroizing;

use crate::system::secret_file::{self, Access, CredentialError};

/// The headers of a signed request.
pub(crate) const SIGNATURE_HEADERS: [&str; 3] =
    ["webhook-id", "webhook-timestamp", "webhook-signature"];
/// The shortest key that the specification allows.
const KEY_BYTES_MIN: usize = 24;
const FILE_BYTES_MAX: usize = 4096;

/// One webhook's keys. A request is signed with all of them, which allows rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SigningKeys {
    Inline(Vec<SigningKey>),
    /// A file with one key per line, read for every request.
    File(PathBuf),
}

/// A shared secret, written as base64 with an optional `whsec_` prefix.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SigningKey(Zeroizing<Vec<u8>>);

impl FromStr for SigningKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().trim_end_matches('=');
        let decoded = BASE64_STANDARD_NO_PAD.decode(text.trim_prefix("whsec_"));
        match decoded.map(Zeroizing::new) {
            Ok(bytes) if bytes.len() >= KEY_BYTES_MIN => Ok(SigningKey(bytes)),
            _ => Err(format!(
                "expected at least {KEY_BYTES_MIN} bytes in base64, optionally prefixed with \
                 whsec_; generate a secret with `rumord keygen`"
            )),
        }
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl SigningKey {
    fn sign(&self, content: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        format!(
            "v1,{}",
            BASE64_STANDARD.encode(hmac::sign(&key, content.as_bytes()))
        )
    }
}

impl SigningKeys {
    /// Returns the current keys, reading the file if there is one.
    pub(crate) fn load(&self) -> Result<Vec<SigningKey>, CredentialError> {
        match self {
            SigningKeys::Inline(keys) => Ok(keys.clone()),
            SigningKeys::File(path) => read_keys(path),
        }
    }

    /// Returns the values of [`SIGNATURE_HEADERS`] for a request sent at `now`.
    pub(super) fn sign(
        &self,
        id: &str,
        now: SystemTime,
        body: &str,
    ) -> Result<[String; 3], CredentialError> {
        let timestamp = now
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs();
        let content = format!("{id}.{timestamp}.{body}");
        let signatures: Vec<String> = self.load()?.iter().map(|key| key.sign(&content)).collect();
        Ok([id.to_owned(), timestamp.to_string(), signatures.join(" ")])
    }
}

fn read_keys(path: &Path) -> Result<Vec<SigningKey>, CredentialError> {
    let text = secret_file::read_text(path, Access::Owner, FILE_BYTES_MAX)?;
    let mut keys = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if !line.is_empty() && !line.starts_with('#') {
            let key = SigningKey::from_str(line);
            keys.push(key.map_err(|problem| CredentialError::new(path, problem).at(number))?);
        }
    }
    if keys.is_empty() {
        return Err(CredentialError::new(
            path,
            "contains no secret; generate one with `rumord keygen`",
        ));
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn signature_matches_the_standard_webhooks_test_vector() {
        let key = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
            .parse()
            .expect("a key");
        let id = "msg_p5jXN8AQM9LWM0D4loKWxJek";
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_614_265_330);
        let values = SigningKeys::Inline(vec![key]).sign(id, now, r#"{"test": 2432232314}"#);
        let signature = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        assert_eq!(values.expect("signed"), [id, "1614265330", signature]);
    }
}
