//! A member's services in a compact form that is cheap to update.
//!
//! Decoded instances take several times the memory of their encoding, and most agents are asked
//! about few services. An instance therefore stays encoded until it is first read. A new version
//! of the metadata reuses the previous one: a change of health reads only the states, and a change
//! of definitions validates only the instances that differ.

// Some accessors serve only the catalog.
#![cfg_attr(not(feature = "status"), allow(dead_code))]

mod layout;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use self::layout::{Field, Layout};
use super::{Reader, expand, expanded, letter, state};
use crate::member::{Attribute, Check, Health, Metadata, ServiceInstance};

/// The content of [`Metadata::service_set`], decoded on demand.
#[derive(Default)]
pub(crate) struct PackedServices {
    source: Option<Arc<Metadata>>,
    /// Whether `layout` is the expansion of the source's attribute.
    is_verbatim: bool,
    layout: Arc<Layout>,
    states: Box<str>,
    slots: Vec<Slot>,
    node_checks: Vec<Check>,
}

/// The state of one instance.
struct Slot {
    /// Its part of [`PackedServices::states`].
    states: Range<usize>,
    /// The worst state of its checks and the node checks.
    health: Health,
    decoded: OnceLock<Arc<ServiceInstance>>,
}

/// One instance in [`PackedServices`].
#[derive(Clone, Copy)]
pub(crate) struct PackedInstance<'a> {
    set: &'a PackedServices,
    /// The position in the order of IDs.
    pub(crate) position: usize,
}

impl PackedServices {
    /// Reads `metadata`. The content does not depend on `previous`, which only saves work.
    pub(crate) fn new(metadata: &Arc<Metadata>, previous: Option<&Self>) -> Self {
        let verbatim = Self::from_attributes(metadata, previous.filter(|it| it.is_verbatim));
        let is_verbatim = verbatim.is_some();
        let packed = verbatim
            .or_else(|| Self::repacked(metadata))
            .unwrap_or_default();
        PackedServices {
            source: Some(Arc::clone(metadata)),
            is_verbatim,
            ..packed
        }
    }

    fn from_attributes(metadata: &Metadata, previous: Option<&Self>) -> Option<Self> {
        let definitions = metadata.attribute(Attribute::Services)?;
        let known = previous.and_then(|it| it.source.as_ref()?.attribute(Attribute::Services));
        let layout = match previous {
            Some(previous) if known == Some(definitions) => Arc::clone(&previous.layout),
            _ => Arc::new(Layout::scan(&expand(definitions)?)?),
        };
        let packed = Self::with_states(layout, metadata.attribute(Attribute::Health)?)?;
        for new in packed.instances() {
            let old = previous.and_then(|previous| new.counterpart(previous));
            let Some(old) = old.filter(|old| old.has_definition_of(new)) else {
                new.try_decode()?.validate().ok()?;
                continue;
            };
            if let Some(decoded) = old.slot().decoded.get().filter(|_| old.has_states_of(new)) {
                new.slot().decoded.get_or_init(|| Arc::clone(decoded));
            }
        }
        packed
            .node_checks
            .iter()
            .try_for_each(Check::validate)
            .ok()?;
        Some(packed)
    }

    /// Handles plain services, and attributes that are unsorted or malformed.
    fn repacked(metadata: &Metadata) -> Option<Self> {
        let set = metadata.service_set();
        let states = set
            .checks()
            .flat_map(|check| [letter(check.status), &check.output, "|"]);
        Self::with_states(
            Arc::new(Layout::scan(&expanded(&set))?),
            &states.collect::<String>(),
        )
    }

    fn with_states(layout: Arc<Layout>, states: &str) -> Option<Self> {
        let (mut items, mut end) = (states.split_inclusive('|'), 0);
        let mut slots = Vec::with_capacity(layout.len());
        for position in 0..layout.len() {
            let (start, mut health) = (end, Health::Passing);
            for _ in layout.checks(position) {
                let item = items.next()?;
                health = health.max(state(item)?.0);
                end += item.len();
            }
            slots.push(Slot {
                states: start..end,
                health,
                decoded: OnceLock::new(),
            });
        }
        let node_checks = Reader::new(layout.node_checks(), &states[end..]).checks()?;
        if let Some(worst) = node_checks.iter().map(|check| check.status).max() {
            for slot in &mut slots {
                slot.health = slot.health.max(worst);
            }
        }
        Some(PackedServices {
            source: None,
            is_verbatim: false,
            layout,
            states: states.into(),
            slots,
            node_checks,
        })
    }

    /// Whether the set was read from this very allocation.
    pub(crate) fn is_from(&self, metadata: Option<&Arc<Metadata>>) -> bool {
        self.source.as_ref().map(Arc::as_ptr) == metadata.map(Arc::as_ptr)
    }

    fn at(&self, position: usize) -> PackedInstance<'_> {
        PackedInstance {
            set: self,
            position,
        }
    }

    /// All instances, sorted by ID.
    pub(crate) fn instances(&self) -> impl ExactSizeIterator<Item = PackedInstance<'_>> {
        (0..self.slots.len()).map(|position| self.at(position))
    }

    /// The instance with this ID, ignoring case.
    pub(crate) fn instance(&self, id: &str) -> Option<PackedInstance<'_>> {
        self.layout.find(id).map(|position| self.at(position))
    }

    /// The instances of the service `name`, ignoring case, sorted by ID.
    pub(crate) fn named<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = PackedInstance<'a>> + use<'a> {
        self.layout
            .named(name)
            .iter()
            .map(|&position| self.at(position))
    }

    /// The instances of the service `name` that have no critical check.
    pub(crate) fn serving<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = PackedInstance<'a>> + use<'a> {
        self.named(name)
            .filter(|one| one.health() != Health::Critical)
    }

    pub(crate) fn node_checks(&self) -> &[Check] {
        &self.node_checks
    }

    /// The check that determines the health of `instance`.
    pub(crate) fn worst_check<'a>(&'a self, instance: &'a ServiceInstance) -> Option<&'a Check> {
        let checks = instance.checks.iter().chain(&self.node_checks);
        checks.max_by_key(|check| check.status)
    }
}

impl<'a> PackedInstance<'a> {
    fn slot(self) -> &'a Slot {
        &self.set.slots[self.position]
    }

    fn definition(self) -> &'a [u8] {
        self.set.layout.definition(self.position)
    }

    fn states(self) -> &'a str {
        &self.set.states[self.slot().states.clone()]
    }

    pub(crate) fn name(self) -> &'a str {
        self.set.layout.text(self.position, Field::Name)
    }

    pub(crate) fn address(self) -> Option<&'a str> {
        Some(self.set.layout.text(self.position, Field::Address)).filter(|text| !text.is_empty())
    }

    /// The worst state of its checks and the node checks.
    pub(crate) fn health(self) -> Health {
        self.slot().health
    }

    /// The positions of its checks among those of all instances.
    pub(crate) fn checks(self) -> Range<usize> {
        self.set.layout.checks(self.position)
    }

    /// The decoded instance, which is kept until it changes.
    pub(crate) fn get(self) -> &'a ServiceInstance {
        self.slot().decoded.get_or_init(|| Arc::new(self.decode()))
    }

    /// Decodes the instance without keeping it.
    pub(crate) fn decode(self) -> ServiceInstance {
        self.try_decode()
            .expect("the instance was validated when it was packed")
    }

    fn try_decode(self) -> Option<ServiceInstance> {
        Reader::new(self.definition(), self.states()).instance()
    }

    /// The instance with the same ID in another version of the member's services.
    pub(crate) fn counterpart(self, other: &PackedServices) -> Option<PackedInstance<'_>> {
        // One registration or removal moves an instance by at most one position.
        let nearby = [
            self.position,
            self.position.wrapping_sub(1),
            self.position + 1,
        ];
        nearby
            .into_iter()
            .filter(|&position| position < other.slots.len())
            .map(|position| other.at(position))
            .find(|candidate| candidate.has_definition_of(self))
            .or_else(|| other.instance(self.set.layout.text(self.position, Field::Id)))
    }

    /// Whether the two differ at most in the states of their checks.
    pub(crate) fn has_definition_of(self, other: PackedInstance<'_>) -> bool {
        let (a, b) = (self.definition(), other.definition());
        std::ptr::eq(a, b) || a == b
    }

    /// Whether their own checks have the same statuses and outputs.
    pub(crate) fn has_states_of(self, other: PackedInstance<'_>) -> bool {
        self.states() == other.states()
    }
}
