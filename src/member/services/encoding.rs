//! The values of the service attributes. `docs/wire-format.md` specifies the layout.
//!
//! Definitions repeat much of their text, so they are compressed. Check states are kept apart from
//! them, so that their size does not depend on health.

#[cfg(feature = "runtime")]
pub(in crate::member) mod packed;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use miniz_oxide::{deflate, inflate};

use super::ServiceSet;
use crate::member::instance::within;
use crate::member::{
    CHECKS_MAX, Check, Health, INSTANCES_MAX, METADATA_ENTRIES_MAX, ServiceError, ServiceInstance,
};

/// Maximum size of the definitions before compression. It bounds the memory used per member.
const EXPANDED_BYTES_MAX: usize = 512 * 1024;
/// Maximum gossiped output of one check.
const OUTPUT_BYTES_MAX: usize = 200;
const COMPRESSION_LEVEL: u8 = 4;

pub(super) fn definitions(set: &ServiceSet) -> Result<String, ServiceError> {
    let bytes = expanded(set);
    within(
        "bytes of service definitions",
        bytes.len(),
        EXPANDED_BYTES_MAX,
    )?;
    Ok(compress(&bytes))
}

fn expanded(set: &ServiceSet) -> Vec<u8> {
    let mut writer = Writer(Vec::new());
    writer.list(set.instances.iter(), Writer::instance);
    writer.list(set.node_checks.iter(), Writer::check);
    writer.0
}

/// The attribute value that carries `definitions`.
pub(crate) fn compress(definitions: &[u8]) -> String {
    BASE64.encode(deflate::compress_to_vec(definitions, COMPRESSION_LEVEL))
}

/// Reverses [`compress`]. Returns `None` if the value is malformed or expands beyond the limit.
pub(crate) fn expand(attribute: &str) -> Option<Vec<u8>> {
    let compressed = BASE64.decode(attribute).ok()?;
    inflate::decompress_to_vec_with_limit(&compressed, EXPANDED_BYTES_MAX).ok()
}

/// One item per check, ended by `|`. Every check has an equal share of `output_bytes`, even while it
/// is passing, so that the failure of one never shortens the output of another.
pub(super) fn states(set: &ServiceSet, output_bytes: usize) -> String {
    let share = match output_bytes / set.checks().count().max(1) {
        OUTPUT_BYTES_MAX.. => OUTPUT_BYTES_MAX,
        // The share is rounded so that a registration rarely alters the other outputs.
        share => share.checked_ilog2().map_or(0, |exponent| 1 << exponent),
    };
    let mut text = String::new();
    for check in set.checks() {
        text.push_str(letter(check.status));
        if check.status != Health::Passing {
            let characters = check.output.trim().char_indices();
            let fitting = characters.take_while(|(offset, c)| offset + c.len_utf8() <= share);
            text.extend(fitting.map(|(_, c)| if c == '|' || c.is_control() { ' ' } else { c }));
            text.truncate(text.trim_end().len());
        }
        text.push('|');
    }
    text
}

fn letter(health: Health) -> &'static str {
    &health.as_str()[..1]
}

/// Splits one item of the states into the status and the output.
fn state(item: &str) -> Option<(Health, &str)> {
    let (first, output) = item.split_at_checked(1)?;
    let status = Health::ALL
        .into_iter()
        .find(|&health| letter(health) == first)?;
    Some((status, output))
}

/// Returns `None` for malformed input. Trailing data is ignored, so that later versions can add to it.
pub(super) fn decode(definitions: &str, states: &str) -> Option<ServiceSet> {
    let bytes = expand(definitions)?;
    let mut reader = Reader::new(&bytes, states);
    Some(ServiceSet::new(
        reader.list(INSTANCES_MAX, Reader::instance)?,
        reader.checks()?,
    ))
}

struct Writer(Vec<u8>);

impl Writer {
    fn length(&mut self, length: usize) {
        self.0
            .extend_from_slice(&u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
    }

    fn text(&mut self, text: &str) {
        self.length(text.len());
        self.0.extend_from_slice(text.as_bytes());
    }

    fn list<T>(&mut self, items: impl ExactSizeIterator<Item = T>, write: impl Fn(&mut Self, T)) {
        self.length(items.len());
        items.for_each(|item| write(self, item));
    }

    fn instance(&mut self, instance: &ServiceInstance) {
        self.text(&instance.id);
        self.text(&instance.name);
        self.text(instance.address.as_deref().unwrap_or_default());
        let flags = u16::from(instance.enable_tag_override);
        for number in [
            instance.port,
            instance.weight,
            instance.warning_weight,
            flags,
        ] {
            self.0.extend_from_slice(&number.to_be_bytes());
        }
        self.list(instance.tags.iter(), |writer, tag| writer.text(tag));
        self.list(instance.meta.iter(), |writer, (key, value)| {
            writer.text(key);
            writer.text(value);
        });
        self.list(instance.checks.iter(), Self::check);
    }

    fn check(&mut self, check: &Check) {
        for text in [&check.id, &check.name, &check.kind, &check.notes] {
            self.text(text);
        }
    }
}

struct Reader<'a> {
    bytes: &'a [u8],
    states: std::str::Split<'a, char>,
    /// The number of checks that the member may still have.
    checks_left: usize,
}

impl<'a> Reader<'a> {
    fn new(bytes: &'a [u8], states: &'a str) -> Self {
        Reader {
            bytes,
            states: states.split('|'),
            checks_left: CHECKS_MAX,
        }
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes.split_off(..N)?.try_into().ok()
    }

    fn number(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    fn length(&mut self) -> Option<usize> {
        u32::from_be_bytes(self.array()?).try_into().ok()
    }

    fn field(&mut self) -> Option<&'a [u8]> {
        let length = self.length()?;
        self.bytes.split_off(..length)
    }

    fn text(&mut self) -> Option<String> {
        str::from_utf8(self.field()?).ok().map(str::to_owned)
    }

    /// Refuses a list of more than `limit` items before it reads or allocates any.
    fn list<T>(&mut self, limit: usize, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let length = self.length().filter(|&length| length <= limit)?;
        let mut items = Vec::with_capacity(length);
        for _ in 0..length {
            items.push(read(self)?);
        }
        Some(items)
    }

    fn checks(&mut self) -> Option<Vec<Check>> {
        let checks = self.list(self.checks_left, Self::check)?;
        self.checks_left -= checks.len();
        Some(checks)
    }

    fn instance(&mut self) -> Option<ServiceInstance> {
        Some(ServiceInstance {
            id: self.text()?,
            name: self.text()?,
            address: Some(self.text()?).filter(|address| !address.is_empty()),
            port: self.number()?,
            weight: self.number()?,
            warning_weight: self.number()?,
            enable_tag_override: self.number()? & 1 != 0,
            tags: self.list(METADATA_ENTRIES_MAX, Self::text)?,
            meta: self
                .list(METADATA_ENTRIES_MAX, |reader| {
                    reader.text().zip(reader.text())
                })?
                .into_iter()
                .collect(),
            checks: self.checks()?,
        })
    }

    fn check(&mut self) -> Option<Check> {
        let (status, output) = state(self.states.next()?)?;
        Some(Check {
            id: self.text()?,
            name: self.text()?,
            kind: self.text()?,
            notes: self.text()?,
            status,
            output: output.to_owned(),
        })
    }
}
