//! Derives a *principal* from a client certificate: the name by which the token file grants the client scopes, and
//! under which the history records its changes.

use std::fmt::Write as _;

use rustls::pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use webpki::EndEntityCert;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{Decode, Tag, Tagged};

/// Longest name that is taken from a certificate, in bytes.
const NAME_BYTES_MAX: usize = 255;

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
///
/// The DER is walked here, because `x509_cert::name::Name` would refuse the whole subject if any attribute is a
/// `UniversalString`.
fn common_name(subject: &[u8]) -> Option<&str> {
    let (_, value) = elements(subject, Tag::Set)
        .flat_map(|set| elements(set, Tag::Sequence))
        .map_while(|attribute| AnyRef::from_der_partial(attribute).ok())
        .find(|(kind, _)| *kind == AnyRef::from(&COMMON_NAME))?;

    let (text, _) = AnyRef::from_der_partial(value).ok()?;
    match text.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            str::from_utf8(text.value()).ok()
        }
        _ => None,
    }
}

/// The contents of the leading DER elements that have `tag`.
fn elements(mut der: &[u8], tag: Tag) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (element, rest) = AnyRef::from_der_partial(der).ok()?;
        der = rest;
        (element.tag() == tag).then(|| element.value())
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, DnValue, KeyPair, SanType};

    use super::*;

    const SEQUENCE: u8 = 0x30;
    const SET: u8 = 0x31;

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
    fn only_the_string_type_of_the_common_name_matters() {
        let universal = DnValue::UniversalString("alice".try_into().unwrap());
        for (common, expected) in [
            (DnValue::Utf8String("zoë".into()), Some("zoë")),
            (
                DnValue::PrintableString("alice".try_into().unwrap()),
                Some("alice"),
            ),
            (DnValue::Ia5String("a@b".try_into().unwrap()), Some("a@b")),
            (DnValue::TeletexString("alice".try_into().unwrap()), None),
            (DnValue::BmpString("alice".try_into().unwrap()), None),
            (universal.clone(), None),
        ] {
            let mut params = CertificateParams::default();
            let subject = &mut params.distinguished_name;
            subject.remove(DnType::CommonName);
            subject.push(DnType::OrganizationName, universal.clone());
            subject.push(DnType::CommonName, common);
            let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();

            assert_eq!(name_of(signed.der()).as_deref(), expected);
        }
    }

    #[test]
    fn truncated_subject_has_no_name() {
        let whole = [
            &[SET, 0x0a, SEQUENCE, 0x08, 0x06, 3][..],
            COMMON_NAME.as_bytes(),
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
