//! Decides whether a certificate is that of a CA.
//!
//! Only the fields that say so are parsed. A complete parser refuses values that OpenSSL accepts,
//! such as a path length above 255.

use rustls::pki_types::CertificateDer;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280::{ID_CE_BASIC_CONSTRAINTS, ID_CE_KEY_USAGE};
use x509_cert::der::{Decode, Reader, SliceReader, Tag, TagNumber, Tagged};

/// The bit `keyCertSign` in the first byte of a key usage.
const KEY_CERT_SIGN: u8 = 0x04;
/// The tag of a certificate's `extensions` field (RFC 5280, section 4.1).
const EXTENSIONS: Tag = Tag::ContextSpecific {
    constructed: true,
    number: TagNumber(3),
};

/// Whether a trusted certificate is that of a CA, and so also vouches for the certificates that it has signed.
///
/// The `webpki` crate treats every trust anchor as a CA. If a server's own certificate were made an anchor, that server
/// could issue accepted certificates for any name.
pub(crate) fn may_issue(der: &CertificateDer<'_>) -> bool {
    is_marked_as_ca(der).unwrap_or(false)
}

/// Returns `None` if the relevant fields are missing or malformed.
fn is_marked_as_ca(der: &[u8]) -> Option<bool> {
    // These are the fields of `tbsCertificate`, which is the first element of a certificate.
    let fields = children(*children(AnyRef::from_der(der).ok()?)?.first()?)?;
    // A certificate of version 1 starts with the serial number instead of a version. It has no extensions that could
    // mark it as a CA, so it counts as one if it is self-issued.
    if let [serial, _, issuer, _, subject, ..] = fields[..]
        && serial.tag() == Tag::Integer
    {
        return Some(issuer == subject);
    }
    let extensions = fields.iter().find(|field| field.tag() == EXTENSIONS)?;
    let extensions = children(AnyRef::from_der(extensions.value()).ok()?)?;
    let constraints = values_of(&extensions, ID_CE_BASIC_CONSTRAINTS)?;
    // The basic constraints decide, by their first field `cA`, which is left out if it is false. Without them, the key
    // usage decides. A certificate that has neither extension, or repeats the deciding one, is no CA.
    match (
        &constraints[..],
        &values_of(&extensions, ID_CE_KEY_USAGE)?[..],
    ) {
        (&[constraints], _) => {
            let flag = *children(constraints)?.first()?;
            Some(flag.tag() == Tag::Boolean && *flag.value().first()? != 0)
        }
        // The first byte of a bit string counts its unused bits.
        ([], [usage]) => Some(usage.value().get(1)? & KEY_CERT_SIGN != 0),
        _ => None,
    }
}

/// The values of the extensions with this `id`.
fn values_of<'a>(extensions: &[AnyRef<'a>], id: ObjectIdentifier) -> Option<Vec<AnyRef<'a>>> {
    let mut values = Vec::new();
    for &extension in extensions {
        // An extension consists of its ID, an optional flag `critical`, and its value as a string of DER bytes.
        let parts = children(extension)?;
        if parts.first()?.value() == id.as_bytes() {
            values.push(AnyRef::from_der(parts.last()?.value()).ok()?);
        }
    }
    Some(values)
}

/// The elements of a DER sequence.
fn children(sequence: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(sequence.value()).ok()?;
    let mut found = Vec::new();
    while !reader.is_finished() {
        found.push(AnyRef::decode(&mut reader).ok()?);
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, CustomExtension, KeyPair};

    use super::*;

    /// An object identifier and a value.
    type Extension = (&'static [u64], &'static [u8]);

    const CONSTRAINTS: &[u64] = &[2, 5, 29, 19];
    const USAGE: &[u64] = &[2, 5, 29, 15];
    const CA: &[u8] = &[0x30, 3, 1, 1, 0xff];
    const LEAF: &[u8] = &[0x30, 0];
    const SIGNS_CERTIFICATES: &[u8] = &[3, 2, 2, 0x04];

    fn with(extensions: &[Extension]) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(["a.example".to_owned()]).unwrap();
        for (id, value) in extensions {
            let extension = CustomExtension::from_oid_content(id, value.to_vec());
            params.custom_extensions.push(extension);
        }
        let key = KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().der().clone()
    }

    #[test]
    fn only_the_mark_of_a_ca_decides() {
        let cases: [(&[Extension], bool); 11] = [
            (&[(CONSTRAINTS, CA)], true),
            (&[(CONSTRAINTS, &[0x30, 7, 1, 1, 0xff, 2, 2, 1, 0])], true),
            (&[(CONSTRAINTS, CA), (&[2, 5, 29, 32], b"garbage")], true),
            (&[(USAGE, SIGNS_CERTIFICATES)], true),
            (&[], false),
            (&[(USAGE, &[3, 2, 7, 0x80])], false),
            (&[(CONSTRAINTS, LEAF), (USAGE, SIGNS_CERTIFICATES)], false),
            (&[(CONSTRAINTS, &[0x30, 3, 1, 1, 0])], false),
            // A path length without the flag.
            (&[(CONSTRAINTS, &[0x30, 3, 2, 1, 1])], false),
            (&[(CONSTRAINTS, CA), (CONSTRAINTS, LEAF)], false),
            (
                &[(CONSTRAINTS, b"garbage"), (USAGE, SIGNS_CERTIFICATES)],
                false,
            ),
        ];
        for (extensions, expected) in cases {
            assert_eq!(may_issue(&with(extensions)), expected, "{extensions:x?}");
        }
    }

    #[test]
    fn a_truncated_certificate_is_no_ca() {
        let whole = with(&[(CONSTRAINTS, CA)]);
        assert!((0..whole.len()).all(|length| !may_issue(&whole[..length].into())));
    }
}
