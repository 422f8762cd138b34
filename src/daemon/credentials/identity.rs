//! Derives a principal from a client certificate.

use std::fmt::Write as _;

use rustls::pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use webpki::EndEntityCert;

/// Longest name that is taken from a certificate, in bytes.
const NAME_BYTES_MAX: usize = 255;
/// The common name OID (2.5.4.3) and the DER string types accepted for it.
const COMMON_NAME: [u8; 3] = [0x55, 0x04, 0x03];
const TEXTS: [u8; 3] = [0x0c, 0x13, 0x16];
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const OBJECT_IDENTIFIER: u8 = 0x06;

/// The principal of a certificate that was verified: its first URI, else DNS name, else common
/// name; without any, its fingerprint.
pub(crate) fn principal_of(certificate: &CertificateDer<'_>) -> String {
    name_of(certificate).unwrap_or_else(|| fingerprint(certificate))
}

fn name_of(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = EndEntityCert::try_from(certificate).ok()?;
    let uri = parsed.valid_uri_names().find(|name| is_usable(name));
    let host = || parsed.valid_dns_names().find(|name| is_usable(name));
    let common = || common_name(parsed.subject()).filter(|name| is_usable(name));
    uri.or_else(host).or_else(common).map(str::to_owned)
}

fn is_usable(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

fn fingerprint(certificate: &[u8]) -> String {
    let mut text = "sha256:".to_owned();
    for byte in Sha256::digest(certificate) {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
    }
    text
}

/// The first common name of a subject: a list of sets of attributes, each a type and a value.
fn common_name(mut subject: &[u8]) -> Option<&str> {
    while let Some((SET, mut attributes, rest)) = element(subject) {
        while let Some((SEQUENCE, attribute, others)) = element(attributes) {
            let (kind, name, value) = element(attribute)?;
            if kind == OBJECT_IDENTIFIER && name == COMMON_NAME {
                let (kind, text, _) = element(value)?;
                return TEXTS
                    .contains(&kind)
                    .then(|| std::str::from_utf8(text).ok())?;
            }
            attributes = others;
        }
        subject = rest;
    }
    None
}

/// Splits the first DER element into tag, content and remaining input. Elements of 64 KiB or more
/// are not supported.
fn element(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&kind, bytes) = bytes.split_first()?;
    let (&first, bytes) = bytes.split_first()?;
    let long = usize::from(first.saturating_sub(0x80));
    let (length, bytes) = match long {
        0 if first < 0x80 => (usize::from(first), bytes),
        1 | 2 => {
            let (digits, bytes) = bytes.split_at_checked(long)?;
            let length = digits
                .iter()
                .fold(0, |sum, &byte| sum << 8 | usize::from(byte));
            (length, bytes)
        }
        _ => return None,
    };
    let (content, rest) = bytes.split_at_checked(length)?;
    Some((kind, content, rest))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    fn certificate(common: Option<&str>, names: Vec<SanType>) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.distinguished_name.remove(DnType::CommonName);
        params
            .distinguished_name
            .push(DnType::OrganizationName, "many ".repeat(40));
        if let Some(common) = common {
            params.distinguished_name.push(DnType::CommonName, common);
        }
        params.subject_alt_names = names;
        let key = KeyPair::generate().expect("a key");
        params.self_signed(&key).expect("signed").der().clone()
    }

    #[test]
    fn principal_is_the_uri_dns_name_or_common_name() {
        let text = |text: &str| text.try_into().expect("ASCII");
        let host = || SanType::DnsName(text("deploy.example"));
        let uri = || SanType::URI(text("spiffe://example/deploy"));
        for (common, names, expected) in [
            (
                Some("alice"),
                vec![host(), uri()],
                "spiffe://example/deploy",
            ),
            (Some("alice"), vec![host()], "deploy.example"),
            (Some("alice"), vec![], "alice"),
        ] {
            assert_eq!(principal_of(&certificate(common, names)), expected);
        }
    }

    #[test]
    fn principal_falls_back_to_the_fingerprint() {
        for common in [None, Some("two\nlines")] {
            let anonymous = certificate(common, vec![]);
            let name = principal_of(&anonymous);
            assert_eq!(name.len(), "sha256:".len() + 64);
            assert_eq!(name, principal_of(&anonymous));
        }
        let garbage = CertificateDer::from(vec![0x30, 0x84, 0xff]);
        assert!(principal_of(&garbage).starts_with("sha256:"));
    }

    #[test]
    fn truncated_subject_has_no_name() {
        let whole = [
            &[SET, 0x0a, SEQUENCE, 0x08, 0x06, 3][..],
            &COMMON_NAME,
            b"\x0c\x01a",
        ]
        .concat();
        assert_eq!(common_name(&whole), Some("a"));
        for length in 0..whole.len() {
            assert_eq!(common_name(&whole[..length]), None);
        }
        for wrong in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[wrong] = 0xff;
            // Parsing must terminate without a panic.
            let _ = common_name(&bytes);
        }
    }
}
