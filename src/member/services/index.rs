//! Locates the instances in a member's metadata, so that they can be read in place.
//!
//! Decoded instances take several times the memory of their [encoding](super::encoding), so none is kept. An index is
//! built for each *version* of a member's metadata. It lists the *keys* (tags and instances) that have changed since
//! the previous version, and only those instances are parsed and validated again.
//!
//! The encoding consists of two *attributes*, which are tags with reserved keys. One has the *definitions* of the
//! instances and their checks, and the other has the *states* of those checks. *Node checks* apply to all of a member's
//! instances. A member whose services are *plain*, with only a name, a port and tags, lists them without attributes.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};

use super::encoding::{InstanceRef, Reader, Texts, letter, read_states};
use super::{compare_folded, compression, encoding};
use crate::member::{
    Attribute, CHECKS_MAX, ChangedKey, Check, Generation, Health, Lease, MaintenanceWindow,
    Metadata, ServiceInstance, SharedTags,
};
use crate::util::sorted::outer_join;

/// The content of [`Metadata::service_set`].
#[derive(Default)]
pub(crate) struct ServiceIndex {
    /// The metadata that the index was read from.
    source: Option<Arc<Metadata>>,
    /// The definitions in text form, if the source has them in another: compressed, or as plain services.
    converted: Option<Box<str>>,
    /// The status and output of each check, in the order of the definitions.
    states: Box<str>,
    /// The start of each instance, followed by that of the node checks.
    slots: Vec<Slot>,
    node_checks: Vec<Check>,
    /// The worst state of the node checks.
    node_health: Option<Health>,
    /// Shared by all versions with the same definitions.
    derived: Arc<Derived>,
    /// The previous version, and the keys that have changed since.
    previous: Weak<Metadata>,
    changes: Arc<[ChangedKey]>,
}

/// The start of one instance. It ends where the next slot starts.
#[derive(Clone, Copy)]
struct Slot {
    /// The offset in the text of the definitions.
    definition: u32,
    /// The offset in the text of the states.
    states: u32,
    /// The number of checks of all earlier instances.
    checks: u16,
    /// The worst state of the instance's own checks.
    health: Health,
    /// Whether a check ties the instance to a lock. Few do, and lookups need not read the checks of the others.
    has_lease: bool,
}

/// The values that are computed from the definitions on first use.
#[derive(Default)]
struct Derived {
    /// The positions of the instances, sorted by service name and then by ID.
    by_name: OnceLock<Vec<u16>>,
    compressed: OnceLock<Option<Box<str>>>,
}

/// One instance in a [`ServiceIndex`].
#[derive(Clone, Copy)]
pub(crate) struct IndexedInstance<'a> {
    index: &'a ServiceIndex,
    /// The definitions of all instances. Slicing them costs a cache miss, which a scan of health avoids.
    text: &'a str,
    /// The position in the order of IDs.
    pub(crate) position: usize,
}

impl ServiceIndex {
    /// Indexes `metadata`. The index of the `previous` version saves work and yields the changed keys, but does not
    /// affect which instances the result has.
    pub(crate) fn new(metadata: &Arc<Metadata>, previous: Option<&Self>) -> Self {
        let of_attributes = || {
            let definitions = encoding::as_text(metadata.attribute(Attribute::Services)?)?;
            let index = Self::scan(
                metadata,
                definitions,
                metadata.attribute(Attribute::Health)?,
                previous,
            )?;
            let index = index.with_changes_since(previous);

            // Unchanged instances were validated with the previous version.
            let is_valid = match previous {
                Some(_) => index.is_valid(index.select(&index.changes)),
                None => index.is_valid(index.instances()),
            };
            is_valid.then_some(index)
        };

        // The slow path decodes the services and encodes them again. It serves members that list plain services instead
        // of attributes, and attributes that are unsorted or malformed.
        let of_set = || {
            let set = metadata.service_set();
            let states = set
                .checks()
                .flat_map(|check| [letter(check.status), &check.output, "|"]);
            let definitions = encoding::definitions(&set).into();
            let index = Self::scan(metadata, definitions, &states.collect::<String>(), previous)?;
            Some(index.with_changes_since(previous))
        };

        of_attributes().or_else(of_set).unwrap_or_default()
    }

    /// Finds the start of each instance. Returns `None` if the data is truncated, exceeds a count limit or is not
    /// sorted by ID.
    fn scan(
        source: &Arc<Metadata>,
        definitions: Cow<'_, str>,
        states: &str,
        previous: Option<&Self>,
    ) -> Option<Self> {
        let (mut reader, count) = Reader::open(&definitions, states)?;
        let slot = |reader: &Reader<'_>| Slot {
            definition: (definitions.len() - reader.fields.0.len()) as u32,
            states: (states.len() - reader.states.len()) as u32,
            checks: reader.checks as u16,
            health: Health::Passing,
            has_lease: false,
        };

        let mut slots = Vec::with_capacity(count + 1);
        // The previous version is walked alongside. An instance whose bytes are unchanged is skipped without parsing.
        let mut known = previous.into_iter().flat_map(Self::instances).peekable();
        // The definitions from the start of the preceding instance, and whether that instance was unchanged.
        let mut last = "";
        let mut last_was_unchanged = true;
        for _ in 0..count {
            let start = slot(&reader);
            let rest = reader.fields.0;
            let unchanged = known.next_if(|old| old.is_defined_at_start_of(rest));
            let (states, has_lease) = match unchanged {
                Some(old) => (
                    reader.skip_instance(old.definition().len(), old.checks().len())?,
                    old.has_lease(),
                ),
                None => {
                    let new = reader.instance()?;
                    // The old instances up to this ID were changed or removed, and cannot match any later one.
                    let is_passed =
                        |old: &IndexedInstance<'_>| compare_folded(old.id(), new.id).is_le();
                    while known.next_if(is_passed).is_some() {}
                    (new.checks.states, new.lease().is_some())
                }
            };

            // The IDs must ascend. Two unchanged instances in a row were already in order in the previous version.
            let id = |text| Texts(text).next().unwrap_or_default();
            let is_order_known = last_was_unchanged && unchanged.is_some();
            if !is_order_known && compare_folded(id(last), id(rest)).is_ge() {
                return None;
            }
            last = rest;
            last_was_unchanged = unchanged.is_some();

            let health =
                read_states(states).fold(start.health, |worst, (status, _)| worst.max(status));
            slots.push(Slot {
                health,
                has_lease,
                ..start
            });
        }
        slots.push(slot(&reader));

        let node_checks = reader.checks()?.decode();
        Some(ServiceIndex {
            source: Some(Arc::clone(source)),
            converted: match definitions {
                Cow::Borrowed(_) => None,
                Cow::Owned(text) => Some(text.into()),
            },
            states: states.into(),
            slots,
            node_health: node_checks.iter().map(|check| check.status).max(),
            node_checks,
            ..Self::default()
        })
    }

    /// Records the keys that differ from `previous`, and shares its derived values if they still apply.
    fn with_changes_since(mut self, previous: Option<&Self>) -> Self {
        if let Some(previous) = previous {
            self.changes = self.changes_since(previous);
            self.previous = previous
                .source
                .as_ref()
                .map(Arc::downgrade)
                .unwrap_or_default();

            // The derived values include the compressed attribute, so sharing them needs equal attributes. Equal texts
            // prove that only if each text is the attribute itself, and was not converted from another form.
            let are_verbatim = self.converted.is_none() && previous.converted.is_none();
            if are_verbatim && is_same(self.text(), previous.text()) {
                self.derived = Arc::clone(&previous.derived);
            }
        }
        self
    }

    /// Whether the `unchecked` instances and the node checks are valid, and read in place as they would when decoded.
    /// Decoding sorts the meta keys, so they must be sorted already. If this fails, the caller takes the slow path.
    fn is_valid<'a>(&self, mut unchecked: impl Iterator<Item = IndexedInstance<'a>>) -> bool {
        let is_valid = |instance: IndexedInstance<'_>| {
            instance
                .get()
                .meta()
                .pairs()
                .is_sorted_by(|(key, _), (next, _)| key < next)
                && instance.decode().validate().is_ok()
        };
        let checks = self.slots.last().map_or(0, |slot| slot.checks.into());
        checks + self.node_checks.len() <= CHECKS_MAX
            && self
                .node_checks
                .iter()
                .all(|check| check.validate().is_ok())
            && unchecked.all(is_valid)
    }

    /// The keys that have changed since `old`, if that is the version before this one.
    pub(crate) fn known_changes(&self, old: &Arc<Metadata>) -> Option<Arc<[ChangedKey]>> {
        std::ptr::eq(self.previous.as_ptr(), Arc::as_ptr(old)).then(|| Arc::clone(&self.changes))
    }

    /// The keys that differ from `old`. The versions are compared unless the answer is already known.
    pub(crate) fn changes_since(&self, old: &Self) -> Arc<[ChangedKey]> {
        if self.is_from(old.source.as_ref()) {
            return Arc::default();
        }
        if let Some(known) = old
            .source
            .as_ref()
            .and_then(|source| self.known_changes(source))
        {
            return known;
        }

        let instances = self.pairs(old).filter_map(|pair| match pair {
            [Some(old), Some(new)] if new.has_definition_of(old) => {
                (!new.has_states_of(old)).then(|| ChangedKey::Health(new.id().into()))
            }
            [old, new] => Some(ChangedKey::Instance(new.or(old)?.id().into())),
        });
        let node_checks = (self.node_checks != old.node_checks).then_some(ChangedKey::NodeChecks);

        let none = SharedTags::default();
        let [old, new] =
            [old, self].map(|index| index.source.as_ref().map_or(&none, |source| &source.tags));
        ChangedKey::of_tags(old, new)
            .chain(instances)
            .chain(node_checks)
            .collect()
    }

    /// Each instance as it is in `old` and in this version.
    pub(crate) fn pairs<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = [Option<IndexedInstance<'a>>; 2]> {
        outer_join(old.instances(), self.instances(), |a, b| {
            match a.has_definition_of(*b) {
                true => Ordering::Equal,
                false => compare_folded(a.id(), b.id()),
            }
        })
    }

    /// The instances that `keys` name, as far as this version has them.
    pub(crate) fn select<'a>(
        &'a self,
        keys: &[ChangedKey],
    ) -> impl Iterator<Item = IndexedInstance<'a>> {
        keys.iter().filter_map(|key| self.instance(key.instance()?))
    }

    /// Whether the index was read from this very allocation.
    pub(crate) fn is_from(&self, metadata: Option<&Arc<Metadata>>) -> bool {
        self.source.as_ref().map(Arc::as_ptr) == metadata.map(Arc::as_ptr)
    }

    /// The generation of the process that the services belong to.
    pub(crate) fn generation(&self) -> Option<Generation> {
        self.source.as_ref().map(|source| source.generation)
    }

    fn text(&self) -> &str {
        let attribute = || self.source.as_ref()?.attribute(Attribute::Services);
        self.converted
            .as_deref()
            .or_else(attribute)
            .unwrap_or_default()
    }

    /// The source's definitions in compressed form, if it has them as text.
    pub(crate) fn compressed(&self) -> Option<&str> {
        let attribute = self.source.as_ref()?.attribute(Attribute::Services)?;
        if !attribute.starts_with(compression::MARK) {
            return None;
        }
        let compress = || compression::compress(attribute).map(Into::into);
        self.derived.compressed.get_or_init(compress).as_deref()
    }

    /// A function from a position to its instance. It looks up the text once for all calls.
    fn locator<'a>(&'a self) -> impl Fn(usize) -> IndexedInstance<'a> + Copy {
        let text = self.text();
        move |position| IndexedInstance {
            index: self,
            text,
            position,
        }
    }

    fn len(&self) -> usize {
        self.slots.len().saturating_sub(1)
    }

    /// All instances, sorted by ID.
    pub(crate) fn instances(&self) -> impl ExactSizeIterator<Item = IndexedInstance<'_>> {
        (0..self.len()).map(self.locator())
    }

    /// The instance with this ID, ignoring case.
    pub(crate) fn instance(&self, id: &str) -> Option<IndexedInstance<'_>> {
        let text = self.text();
        let id_at = |slot: &Slot| Texts(&text[slot.definition as usize..]).next();
        let order = |slot: &Slot| compare_folded(id_at(slot).unwrap_or_default(), id);
        self.slots[..self.len()]
            .binary_search_by(order)
            .ok()
            .map(self.locator())
    }

    /// The instances of the service `name`, ignoring case, sorted by ID.
    pub(crate) fn named<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = IndexedInstance<'a>> + use<'a> {
        let by_name = self.derived.by_name.get_or_init(|| {
            let mut names: Vec<_> = self
                .instances()
                .map(IndexedInstance::name)
                .zip(0..)
                .collect();
            names.sort_by(|&(a, _), &(b, _)| compare_folded(a, b));
            names.iter().map(|&(_, position)| position).collect()
        });

        let locate = self.locator();
        let at = move |&position: &u16| locate(position.into());
        let order = |position: &u16| compare_folded(at(position).name(), name);
        let rest = &by_name[by_name.partition_point(|position| order(position).is_lt())..];
        let matching = rest.iter().take_while(|position| order(position).is_eq());
        rest[..matching.count()].iter().map(at)
    }

    /// Whether there is an instance of the service `name`. Unlike a lookup, this sorts nothing.
    pub(crate) fn has_service(&self, name: &str) -> bool {
        self.instances()
            .any(|instance| instance.name().eq_ignore_ascii_case(name))
    }

    /// The instances of the service `name` that have no critical check.
    pub(crate) fn serving<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = IndexedInstance<'a>> + use<'a> {
        self.named(name)
            .filter(|instance| instance.health() != Health::Critical)
    }

    pub(crate) fn node_checks(&self) -> &[Check] {
        &self.node_checks
    }

    /// Whether an operator has taken `instance`, or all of its node, out of service.
    pub(crate) fn is_drained(&self, instance: IndexedInstance<'_>) -> bool {
        let mut checks = instance.get().checks.iter();
        self.node_drain().is_some() || checks.any(|check| check.kind == Check::DRAIN_KIND)
    }

    /// The operator's reason, if a check drains the whole node.
    pub(crate) fn node_drain(&self) -> Option<&str> {
        let check = self
            .node_checks
            .iter()
            .find(|check| check.kind == Check::DRAIN_KIND);
        check.map(|check| &*check.notes)
    }

    /// The critical node checks, other than a drain.
    pub(crate) fn failed_node_checks(&self) -> impl Iterator<Item = &Check> {
        let checks = self.node_checks.iter();
        checks.filter(|check| check.status == Health::Critical && check.kind != Check::DRAIN_KIND)
    }

    /// The maintenance window that the source announces, even if it has expired.
    pub(crate) fn window(&self) -> Option<&MaintenanceWindow> {
        self.source.as_ref()?.maintenance.as_ref()
    }
}

/// Versions often share their definitions, which then need not be read.
fn is_same(one: &str, other: &str) -> bool {
    std::ptr::eq(one, other) || one == other
}

impl<'a> IndexedInstance<'a> {
    fn bounds(self) -> (Slot, Slot) {
        (
            self.index.slots[self.position],
            self.index.slots[self.position + 1],
        )
    }

    fn definition(self) -> &'a str {
        let (start, end) = self.bounds();
        &self.text[start.definition as usize..end.definition as usize]
    }

    fn states(self) -> &'a str {
        let (start, end) = self.bounds();
        &self.index.states[start.states as usize..end.states as usize]
    }

    pub(crate) fn id(self) -> &'a str {
        Texts(self.definition()).next().unwrap_or_default()
    }

    pub(crate) fn name(self) -> &'a str {
        Texts(self.definition()).nth(1).unwrap_or_default()
    }

    pub(crate) fn address(self) -> Option<&'a str> {
        Texts(self.definition())
            .nth(2)
            .filter(|text| !text.is_empty())
    }

    /// Its IP address, unless it has a host name.
    pub(crate) fn ip(self, member_ip: IpAddr) -> Option<IpAddr> {
        ServiceInstance::ip_of(self.address(), member_ip)
    }

    /// See [`ServiceInstance::socket_address`].
    pub(crate) fn socket_address(self, member_ip: IpAddr) -> Option<SocketAddr> {
        let ip = self.ip(member_ip)?;
        let port = self.get().port;
        (port != 0).then_some(SocketAddr::new(ip, port))
    }

    fn has_lease(self) -> bool {
        self.index.slots[self.position].has_lease
    }

    /// See [`ServiceInstance::lease`].
    pub(crate) fn lease(self) -> Option<Lease<'a>> {
        self.has_lease().then(|| self.get().lease())?
    }

    /// The worst state of its checks and the node checks.
    pub(crate) fn health(self) -> Health {
        let own = self.index.slots[self.position].health;
        self.index.node_health.map_or(own, |node| node.max(own))
    }

    /// The check that determines its health.
    pub(crate) fn worst_check(self) -> Option<Check> {
        let own = self.get().checks.decode();
        let checks = own.iter().chain(&self.index.node_checks);
        checks.max_by_key(|check| check.status).cloned()
    }

    /// Explains its [`worst_check`](Self::worst_check).
    pub(crate) fn reason(self) -> String {
        self.worst_check()
            .as_ref()
            .map(Check::reason)
            .unwrap_or_default()
    }

    /// The operator's note, if its [`worst_check`](Self::worst_check) is a drain.
    pub(crate) fn drain_note(self) -> Option<String> {
        self.worst_check()?.drain_note()
    }

    /// The positions of its checks among those of all instances.
    pub(crate) fn checks(self) -> Range<usize> {
        let (start, end) = self.bounds();
        start.checks.into()..end.checks.into()
    }

    pub(crate) fn get(self) -> InstanceRef<'a> {
        Reader::new(self.definition(), self.states())
            .instance()
            .expect("the instance was read when it was indexed")
    }

    pub(crate) fn decode(self) -> ServiceInstance {
        self.get().decode()
    }

    /// Whether the two differ at most in the states of their checks.
    pub(crate) fn has_definition_of(self, other: IndexedInstance<'_>) -> bool {
        is_same(self.definition(), other.definition())
    }

    fn is_defined_at_start_of(self, text: &str) -> bool {
        let definition = self.definition();
        text.get(..definition.len())
            .is_some_and(|start| is_same(start, definition))
    }

    /// Whether their own checks have the same statuses and outputs.
    pub(crate) fn has_states_of(self, other: IndexedInstance<'_>) -> bool {
        self.states() == other.states()
    }
}
