//! The *guard*: two fields at the start of `services.json` that reveal damage after a crash.
//!
//! ```text
//! {"checksum":"SHA-256 OF THE TEXT AFTER THE FIRST COMMA","reserve_bytes":131072,...
//! ```
//!
//! The *reserve* is the file that logs later changes. Its recorded size reveals if it has been cut short.
//!
//! A clean stop writes `services.json` without the guard, so that an operator can edit it, or restore it without the
//! reserve.

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::store::digest;

/// The result of verifying a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Guard {
    Absent,
    /// The reserve had this size when the file was written.
    Intact {
        reserve_bytes: u64,
    },
    Broken,
}

/// Both are optional, so that damage to the name of one makes the guard broken instead of absent.
#[derive(Deserialize)]
struct Fields {
    checksum: Option<IgnoredAny>,
    reserve_bytes: Option<u64>,
}

impl Guard {
    pub(super) fn of(file: &[u8]) -> Self {
        let rest = file
            .splitn(2, |&byte| byte == b',')
            .last()
            .unwrap_or_default();
        match serde_json::from_slice(file) {
            Ok(Fields {
                checksum: None,
                reserve_bytes: None,
            }) => Guard::Absent,
            Ok(Fields {
                reserve_bytes: Some(reserve_bytes),
                ..
            }) if with_checksum(rest) == file => Guard::Intact { reserve_bytes },
            _ => Guard::Broken,
        }
    }

    /// Adds the fields to a JSON object that has others.
    pub(super) fn add(object: &[u8], reserve_bytes: u64) -> Vec<u8> {
        let size = format!(r#""reserve_bytes":{reserve_bytes},"#);
        let after_brace = &object[1..];
        with_checksum(&[size.as_bytes(), after_brace].concat())
    }
}

/// Builds the whole file from `rest`, the text after its first comma.
fn with_checksum(rest: &[u8]) -> Vec<u8> {
    let hex = String::from_iter(digest::sum(&[rest]).map(|byte| format!("{byte:02x}")));
    [format!(r#"{{"checksum":"{hex}","#).as_bytes(), rest].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_breaks_the_guard() {
        let object = br#"{"port":80,"name":"web"}"#;
        assert_eq!(Guard::of(object), Guard::Absent);
        let file = Guard::add(object, 7);
        assert_eq!(Guard::of(&file), Guard::Intact { reserve_bytes: 7 });

        for bit in 0..8 * file.len() {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                Guard::of(&damaged),
                Guard::Broken,
                "{}",
                damaged.escape_ascii()
            );
        }
    }
}
