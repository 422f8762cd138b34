//! The encoding of a member's services in two attributes, which are tags with reserved keys.
//! `docs/internals/wire-format.md` has the layout.
//!
//! One attribute has the *definitions* of the instances and checks. A number is written as `DIGITS:`, a text as its
//! length and its bytes, and a list as its length and its items, so that all can be read in place. The other has the
//! *states* of the checks, in the same order. A change of health therefore leaves the definitions untouched.
//!
//! For example, the tags `a` and `bc` are the list `2:1:a2:bc`. A passing check and a critical one have the states
//! `p|ctimed out|`.

use std::borrow::Cow;
use std::fmt::Write;

use super::compression::{MARK, leading_number};
use super::{ServiceSet, compression};
use crate::member::{
    CHECKS_MAX, Check, Health, INSTANCES_MAX, Lease, METADATA_ENTRIES_MAX, ServiceInstance,
};

/// Maximum gossiped output of one check.
pub(super) const OUTPUT_BYTES_MAX: usize = 200;
/// Maximum checks, including the one per instance through which an application reports its health.
const ALL_CHECKS_MAX: usize = CHECKS_MAX + INSTANCES_MAX;

/// Writes the definitions. They begin with `MARK`, which tells this text apart from its compressed form.
pub(super) fn definitions(set: &ServiceSet) -> String {
    let mut writer = Writer(MARK.into());
    writer.list(set.instances.iter(), Writer::instance);
    writer.list(set.node_checks.iter(), Writer::check);
    writer.0
}

/// Writes the states: for each check, the first letter of its status, its output and `|`. Every check has an equal
/// share of `output_bytes`, even while it is passing, so that the failure of one never shortens the output of another.
pub(super) fn states(set: &ServiceSet, output_bytes: usize) -> String {
    let share = match output_bytes / set.checks().count().max(1) {
        OUTPUT_BYTES_MAX.. => OUTPUT_BYTES_MAX,
        // The share is rounded down to a power of two, so that a new check rarely alters the outputs of the others.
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

pub(super) fn letter(health: Health) -> &'static str {
    &health.as_str()[..1]
}

/// The status and output of each check, up to the first malformed one.
pub(super) fn read_states(states: &str) -> impl Iterator<Item = (Health, &str)> + Clone {
    states.split('|').map_while(|item| {
        let (first, output) = item.split_at_checked(1)?;
        let status = Health::ALL
            .into_iter()
            .find(|&health| letter(health) == first)?;
        Some((status, output))
    })
}

/// The definitions as text, from an attribute that may be compressed.
pub(super) fn as_text(attribute: &str) -> Option<Cow<'_, str>> {
    if attribute.starts_with(MARK) {
        Some(attribute.into())
    } else {
        compression::expand_known(attribute).map(|(text, _)| text.into())
    }
}

/// Returns `None` for malformed input. Trailing data is ignored, so that later versions can add to it.
pub(super) fn decode(definitions: &str, states: &str) -> Option<ServiceSet> {
    let text = as_text(definitions)?;
    let (mut reader, count) = Reader::open(&text, states)?;
    let instances = (0..count).map(|_| reader.instance().map(InstanceRef::decode));
    let instances = instances.collect::<Option<_>>()?;
    Some(ServiceSet::new(instances, reader.checks()?.decode()))
}

struct Writer(String);

impl Writer {
    fn number(&mut self, number: usize) {
        write!(self.0, "{number}:").expect("a string grows as needed");
    }

    fn text(&mut self, text: &str) {
        self.number(text.len());
        self.0.push_str(text);
    }

    fn list<T>(&mut self, items: impl ExactSizeIterator<Item = T>, write: impl Fn(&mut Self, T)) {
        self.number(items.len());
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
            self.number(number.into());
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

/// Consecutive encoded fields. Iteration reads them as texts.
#[derive(Clone, Default)]
pub(crate) struct Texts<'a>(pub(super) &'a str);

impl<'a> Iterator for Texts<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let length = self.number()?;
        let text;
        (text, self.0) = self.0.split_at_checked(length)?;
        Some(text)
    }
}

impl<'a> Texts<'a> {
    fn number(&mut self) -> Option<usize> {
        let (number, length) = leading_number(self.0.as_bytes())?;
        self.0 = &self.0[length..];
        Some(number)
    }

    fn number_u16(&mut self) -> Option<u16> {
        self.number()?.try_into().ok()
    }

    /// Takes a list of up to `limit` items with `fields` texts each, and returns their count and their encoding.
    fn list(&mut self, limit: usize, fields: usize) -> Option<(usize, &'a str)> {
        let count = self.number().filter(|&count| count <= limit)?;
        let start = self.0;
        (0..count * fields).try_for_each(|_| self.next().map(drop))?;
        Some((count, consumed(start, self.0)))
    }

    /// Reads the texts as keys and values.
    pub(crate) fn pairs(mut self) -> impl Iterator<Item = (&'a str, &'a str)> {
        std::iter::from_fn(move || self.next().zip(self.next()))
    }
}

/// The part of `start` that precedes its `rest`.
pub(super) fn consumed<'a>(start: &'a str, rest: &str) -> &'a str {
    &start[..start.len() - rest.len()]
}

/// Reads definitions along with the states of their checks.
#[derive(Clone)]
pub(super) struct Reader<'a> {
    pub(super) fields: Texts<'a>,
    pub(super) states: &'a str,
    /// The number of checks read so far.
    pub(super) checks: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(fields: &'a str, states: &'a str) -> Self {
        Reader {
            fields: Texts(fields),
            states,
            checks: 0,
        }
    }

    /// A reader at the first instance, and the number of instances.
    pub(super) fn open(definitions: &'a str, states: &'a str) -> Option<(Self, usize)> {
        let mut reader = Self::new(definitions.strip_prefix(MARK)?, states);
        let count = reader
            .fields
            .number()
            .filter(|&count| count <= INSTANCES_MAX)?;
        Some((reader, count))
    }

    pub(super) fn instance(&mut self) -> Option<InstanceRef<'a>> {
        let fields = &mut self.fields;
        // The fields are read in the order in which `Writer::instance` writes them. The fourth number has the flags.
        // A tag is one text, and an entry of `meta` is two.
        Some(InstanceRef {
            id: fields.next()?,
            name: fields.next()?,
            address: Some(fields.next()?).filter(|address| !address.is_empty()),
            port: fields.number_u16()?,
            weight: fields.number_u16()?,
            warning_weight: fields.number_u16()?,
            enable_tag_override: fields.number_u16()? & 1 != 0,
            tags: fields.list(METADATA_ENTRIES_MAX, 1)?.1,
            meta: fields.list(METADATA_ENTRIES_MAX, 2)?.1,
            checks: self.checks()?,
        })
    }

    /// Skips an instance whose definition is known to have this many `bytes` and `checks`, and returns its states.
    pub(super) fn skip_instance(&mut self, bytes: usize, checks: usize) -> Option<&'a str> {
        self.fields.0 = self.fields.0.get(bytes..)?;
        self.take_states(checks)
    }

    pub(super) fn checks(&mut self) -> Option<Checks<'a>> {
        // A check has four texts: its ID, name, kind and notes.
        let (count, fields) = self.fields.list(ALL_CHECKS_MAX, 4)?;
        let states = self.take_states(count)?;
        Some(Checks { fields, states })
    }

    fn take_states(&mut self, count: usize) -> Option<&'a str> {
        self.checks = Some(self.checks + count).filter(|&total| total <= ALL_CHECKS_MAX)?;
        let start = self.states;
        for _ in 0..count {
            let (_, output) = read_states(self.states).next()?;
            // The two further bytes are the status letter and the `|`.
            self.states = self.states.get(output.len() + 2..).unwrap_or_default();
        }
        Some(consumed(start, self.states))
    }
}

/// A [`ServiceInstance`] that borrows from its encoding.
#[derive(Clone, Copy)]
pub(crate) struct InstanceRef<'a> {
    pub(crate) id: &'a str,
    pub(crate) name: &'a str,
    pub(crate) address: Option<&'a str>,
    pub(crate) port: u16,
    pub(crate) weight: u16,
    pub(crate) warning_weight: u16,
    pub(crate) enable_tag_override: bool,
    tags: &'a str,
    meta: &'a str,
    pub(crate) checks: Checks<'a>,
}

impl<'a> InstanceRef<'a> {
    pub(crate) fn tags(self) -> Texts<'a> {
        Texts(self.tags)
    }

    /// The tags, each split at its first `=`.
    pub(crate) fn tag_pairs(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.tags().map(crate::member::metadata::tags::split_tag)
    }

    /// The keys and values, in turn.
    pub(crate) fn meta(self) -> Texts<'a> {
        Texts(self.meta)
    }

    /// The grant of a lock that the instance is tied to, if any. The ID of one of its checks names it.
    pub(super) fn lease(self) -> Option<Lease<'a>> {
        Lease::among(self.checks.iter().map(|check| check.id))
    }

    pub(crate) fn decode(self) -> ServiceInstance {
        ServiceInstance {
            id: self.id.into(),
            name: self.name.into(),
            address: self.address.map(Into::into),
            port: self.port,
            tags: self.tags().map(Into::into).collect(),
            meta: self
                .meta()
                .pairs()
                .map(|(key, value)| (key.into(), value.into()))
                .collect(),
            weight: self.weight,
            warning_weight: self.warning_weight,
            enable_tag_override: self.enable_tag_override,
            checks: self.checks.decode(),
        }
    }
}

/// Encoded checks.
#[derive(Clone, Copy)]
pub(crate) struct Checks<'a> {
    fields: &'a str,
    pub(super) states: &'a str,
}

impl<'a> Checks<'a> {
    pub(crate) fn iter(self) -> impl Iterator<Item = CheckRef<'a>> {
        let mut fields = Texts(self.fields);
        read_states(self.states).map_while(move |(status, output)| {
            Some(CheckRef {
                id: fields.next()?,
                name: fields.next()?,
                kind: fields.next()?,
                notes: fields.next()?,
                status,
                output,
            })
        })
    }

    pub(crate) fn decode(self) -> Vec<Check> {
        let decode = |check: CheckRef<'_>| Check {
            id: check.id.into(),
            name: check.name.into(),
            kind: check.kind.into(),
            notes: check.notes.into(),
            status: check.status,
            output: check.output.into(),
        };
        self.iter().map(decode).collect()
    }
}

/// A borrowed [`Check`].
#[derive(Clone, Copy)]
pub(crate) struct CheckRef<'a> {
    pub(crate) id: &'a str,
    pub(crate) name: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) notes: &'a str,
    pub(crate) status: Health,
    pub(crate) output: &'a str,
}

impl<'a> From<&'a Check> for CheckRef<'a> {
    fn from(check: &'a Check) -> Self {
        CheckRef {
            id: &check.id,
            name: &check.name,
            kind: &check.kind,
            notes: &check.notes,
            status: check.status,
            output: &check.output,
        }
    }
}
