//! Locates the instances in expanded definitions without decoding them.

use std::cmp::Ordering;
use std::ops::Range;

use crate::member::services::encoding::Reader;
use crate::member::services::folded;
use crate::member::{INSTANCES_MAX, METADATA_ENTRIES_MAX};

/// The definitions of one member. They are shared by all versions that differ only in health.
#[derive(Default)]
pub(super) struct Layout {
    bytes: Box<[u8]>,
    /// The start of each instance, followed by the start of the node checks.
    starts: Vec<Start>,
    /// The positions of the instances, sorted by service name and then by ID.
    by_name: Vec<usize>,
}

#[derive(Clone, Copy)]
struct Start {
    byte: usize,
    check: usize,
}

/// The text fields at the start of an instance.
#[derive(Clone, Copy)]
pub(super) enum Field {
    Id,
    Name,
    Address,
}

impl Layout {
    /// Returns `None` if the data is truncated, exceeds a count limit or is not sorted by ID.
    pub(super) fn scan(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes, "");
        let count = reader.length().filter(|&count| count <= INSTANCES_MAX)?;
        let (mut starts, mut check) = (Vec::with_capacity(count + 1), 0);
        for position in 0..=count {
            let byte = bytes.len() - reader.bytes.len();
            starts.push(Start { byte, check });
            if position < count {
                skip_fields(&mut reader, 3)?;
                // The port, the two weights and the flags.
                reader.array::<8>()?;
                reader.list(METADATA_ENTRIES_MAX, |tag| skip_fields(tag, 1))?;
                reader.list(METADATA_ENTRIES_MAX, |entry| skip_fields(entry, 2))?;
            }
            let limit = reader.checks_left - check;
            check += reader.list(limit, |check| skip_fields(check, 4))?.len();
        }
        let mut layout = Layout {
            bytes: bytes.into(),
            starts,
            by_name: Vec::new(),
        };
        let names: Vec<_> = (0..count).map(|at| layout.text(at, Field::Name)).collect();
        let mut by_name: Vec<_> = (0..count).collect();
        by_name.sort_by(|&a, &b| compare(names[a], names[b]));
        layout.by_name = by_name;
        let ids = (0..count).map(|at| layout.text(at, Field::Id));
        ids.is_sorted_by(|a, b| compare(a, b).is_lt())
            .then_some(layout)
    }

    pub(super) fn len(&self) -> usize {
        self.by_name.len()
    }

    pub(super) fn definition(&self, position: usize) -> &[u8] {
        &self.bytes[self.starts[position].byte..self.starts[position + 1].byte]
    }

    /// The positions of an instance's checks among all checks of the member.
    pub(super) fn checks(&self, position: usize) -> Range<usize> {
        self.starts[position].check..self.starts[position + 1].check
    }

    pub(super) fn node_checks(&self) -> &[u8] {
        self.starts
            .last()
            .map_or(&[], |start| &self.bytes[start.byte..])
    }

    /// A field that is not UTF-8 reads as empty. Validation rejects its instance.
    pub(super) fn text(&self, position: usize, field: Field) -> &str {
        let mut reader = Reader::new(self.definition(position), "");
        let bytes = skip_fields(&mut reader, field as usize).and_then(|()| reader.field());
        str::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
    }

    /// The position of the instance `id`, ignoring case.
    pub(super) fn find(&self, id: &str) -> Option<usize> {
        let id_at = |start: &Start| Reader::new(&self.bytes[start.byte..], "").field();
        let order = |start: &Start| {
            let other = id_at(start).unwrap_or_default().iter();
            other.map(u8::to_ascii_lowercase).cmp(folded(id))
        };
        self.starts[..self.len()].binary_search_by(order).ok()
    }

    /// The positions of the instances of the service `name`, ignoring case.
    pub(super) fn named(&self, name: &str) -> &[usize] {
        let order = |&position: &usize| compare(self.text(position, Field::Name), name);
        let rest = &self.by_name[self.by_name.partition_point(|at| order(at).is_lt())..];
        &rest[..rest.iter().take_while(|at| order(at).is_eq()).count()]
    }
}

fn skip_fields(reader: &mut Reader<'_>, count: usize) -> Option<()> {
    (0..count).try_for_each(|_| reader.field().map(drop))
}

fn compare(a: &str, b: &str) -> Ordering {
    folded(a).cmp(folded(b))
}
