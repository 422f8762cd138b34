//! Optional tagged fields at the end of a message.
//!
//! A *push* is a [`News`](super::News) message. An *origin* is a member that publishes user events, and a *head* is the
//! high-water mark of its events. A *seed* is the member that receives a join request. A *mark* is an extension without
//! content. Further tags are defined in other modules, beside their content.

pub(super) mod coordinate;
pub(super) mod patch;
pub(super) mod settings;
pub(super) mod verdict;

use std::time::Duration;

use bincode::{Decode, Encode};

use super::event::{Ahead, EventSpan};
use super::values::list::List;
use super::values::reach::ReachReport;
use super::{Carrier, Centiseconds, codec};
use crate::member::NameHash;

/// Maximum extensions per message.
pub(crate) const EXTENSIONS_MAX: usize = 16;
/// Maximum reachability reports per extension.
const REPORTS_MAX: usize = 8;
/// Maximum length of an extension's content.
pub(super) const EXTENSION_BYTES_MAX: usize = 1024;
/// Maximum encoding overhead of an extension: one byte for its tag and up to three for its length.
const HEAD_BYTES: usize = 4;

type GapList = List<EventSpan, { Extension::EVENT_GAPS_MAX }>;
type AwaitedList = List<NameHash, 64>;

/// A field that other versions may not know.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Extension {
    /// The field's type.
    pub tag: u16,
    /// Its bytes.
    pub bytes: List<u8, EXTENSION_BYTES_MAX>,
}

impl<const MAX: usize> List<Extension, MAX> {
    /// Whether one of the extensions has this `tag`.
    pub(crate) fn has(&self, tag: u16) -> bool {
        self.iter().any(|extension| extension.tag == tag)
    }
}

impl Extension {
    /// The low 16 bits of the sender's Unix time in seconds. Sent on some pings, to detect a wrong clock.
    pub const CLOCK: u16 = 1;

    /// Sent on a ping to another process with the same name: the sender gives up the name.
    pub const YIELDS: u16 = 2;

    /// Reports of members that other members cannot reach. Sent on any message that carries gossip.
    pub const REACH: u16 = 3;

    /// Pads a ping to the maximum datagram size, to test whether large datagrams pass. The ack is padded too.
    pub const PADDING: u16 = 4;

    /// A checksum of the sender's event heads. Sent on pings and acks while events are retained.
    pub const EVENTS: u16 = 5;

    /// A checksum of the sender's keyring. Sent on some pings and their acks.
    pub const KEYS: u16 = 6;

    /// A member tests whether it can be reached by sending a ping-req that targets itself. This extension asks for that
    /// ping to use TCP. On the reply, it confirms that TCP was used.
    pub const BY_STREAM: u16 = 7;

    /// Pads a ping to any size. Unlike with `PADDING`, its ack is padded only over TCP, with the same filling.
    pub const FILLING: u16 = 8;

    /// On a push between a member and an origin: events that the member has lost. The origin echoes
    /// the list as confirmation.
    pub const EVENT_GAPS: u16 = 9;

    /// On a ping: the sender is about to restart.
    pub const RESTART: u16 = 20;

    /// A checksum of the sender's heads of origins that its table no longer lists. Sent with
    /// [`EVENTS`](Self::EVENTS) while their events are retained.
    pub const DEPARTED_EVENTS: u16 = 21;

    /// On a join request: the joiner already lists other active members. This tells a seed that is alone that a cluster
    /// exists.
    pub const HAS_PEERS: u16 = 22;

    /// On a join request: the joiner is new, so it skips the events that the seed already has, and wants all their
    /// heads.
    pub const NEW_MEMBER: u16 = 30;

    /// If another process holds the joiner's name, the seed probes it before answering, and the joiner could take that
    /// delay for a frozen seed. On a join request, this mark asks for notice of such a probe. The notice is a `Busy`
    /// answer with the mark and the seed's own address. The joiner then repeats its request there, without the mark.
    pub const NAME_CHECK: u16 = 31;

    /// On a push that declares its recipient suspect or dead: the sender waits for the refutation.
    pub const REFUTATION_WANTED: u16 = 32;

    /// On a push that precedes the table in a join reply: the table may be incomplete, because the sender is still
    /// looking for members of its earlier run, or has itself received only such a table.
    pub const PARTIAL_TABLE: u16 = 23;

    /// On a push that precedes the table in a join reply: members that the table lacks because they may be
    /// restarting, and the rest of their grace period.
    pub const AWAITED: u16 = 33;

    /// On a push: the sender knows a later state of the recipient than the recipient has just shown, so the recipient's
    /// host may have been reverted to a snapshot.
    pub const AHEAD: u16 = 26;

    /// The longest recent stall, a time without running, of an ack's sender or of a nack's target. Omitted for a steady
    /// member.
    pub const STALL: u16 = 34;

    /// On a ping: the sender has forgotten the target (removed it for good), and will not join another process at its
    /// address.
    pub const TARGET_FORGOTTEN: u16 = 35;

    /// Maximum ranges in one gap report.
    pub(crate) const EVENT_GAPS_MAX: usize = 16;

    fn encoded(tag: u16, content: &impl Encode) -> Self {
        let mut bytes = Vec::new();
        codec::encode_into(content, &mut bytes);
        Extension {
            tag,
            bytes: bytes.into(),
        }
    }

    /// The content, if it is well-formed and has this `tag`.
    fn decoded<T: Decode<()>>(&self, tag: u16) -> Option<T> {
        (self.tag == tag).then(|| codec::decode(&self.bytes, Carrier::Datagram).ok())?
    }

    pub(crate) fn event_gaps(gaps: Vec<EventSpan>) -> Self {
        Self::encoded(Self::EVENT_GAPS, &GapList::from(gaps))
    }

    pub(crate) fn as_event_gaps(&self) -> Option<Vec<EventSpan>> {
        self.decoded(Self::EVENT_GAPS).map(GapList::into_vec)
    }

    pub(crate) fn awaited(members: impl Iterator<Item = NameHash>, grace_left: Duration) -> Self {
        let members = AwaitedList::from(Vec::from_iter(members.take(AwaitedList::MAX)));
        Self::encoded(Self::AWAITED, &(members, grace_left.as_millis() as u32))
    }

    pub(crate) fn as_awaited(&self) -> Option<(Vec<NameHash>, Duration)> {
        let (members, grace_ms): (AwaitedList, u32) = self.decoded(Self::AWAITED)?;
        Some((members.into_vec(), Duration::from_millis(grace_ms.into())))
    }

    pub(crate) fn stall(length: Duration) -> Self {
        Self::encoded(Self::STALL, &Centiseconds::from_duration(length))
    }

    pub(crate) fn as_stall(&self) -> Option<Duration> {
        self.decoded::<Centiseconds>(Self::STALL)?.duration()
    }

    pub(crate) fn ahead(ahead: &Ahead) -> Self {
        Self::encoded(Self::AHEAD, ahead)
    }

    pub(crate) fn as_ahead(&self) -> Option<Ahead> {
        self.decoded(Self::AHEAD)
    }

    /// Creates a keyring checksum extension.
    #[must_use]
    pub fn keys(sum: u64) -> Self {
        Extension {
            tag: Self::KEYS,
            bytes: sum.to_be_bytes().to_vec().into(),
        }
    }

    /// The keyring checksum, if this extension carries one.
    #[must_use]
    pub fn as_keys(&self) -> Option<u64> {
        let bytes = <[u8; 8]>::try_from(&self.bytes[..]).ok()?;
        (self.tag == Self::KEYS).then(|| u64::from_be_bytes(bytes))
    }

    /// Creates an event checksum extension. `quiet` means that it has not changed recently.
    #[must_use]
    pub fn events(sum: u64, quiet: bool) -> Self {
        let mut bytes = sum.to_be_bytes().to_vec();
        bytes.push(u8::from(quiet));
        Extension {
            tag: Self::EVENTS,
            bytes: bytes.into(),
        }
    }

    /// The event checksum and its `quiet` flag, if present. Unknown flag bits are ignored.
    #[must_use]
    pub fn as_events(&self) -> Option<(u64, bool)> {
        let [sum @ .., quiet] = <[u8; 9]>::try_from(&self.bytes[..]).ok()?;
        (self.tag == Self::EVENTS).then(|| (u64::from_be_bytes(sum), quiet & 1 != 0))
    }

    pub(crate) fn departed_events(sum: u64) -> Self {
        Extension {
            tag: Self::DEPARTED_EVENTS,
            bytes: sum.to_be_bytes().to_vec().into(),
        }
    }

    pub(crate) fn as_departed_events(&self) -> Option<u64> {
        let sum = <[u8; 8]>::try_from(&self.bytes[..]).ok()?;
        (self.tag == Self::DEPARTED_EVENTS).then(|| u64::from_be_bytes(sum))
    }

    /// Creates an extension without content.
    #[must_use]
    pub fn mark(tag: u16) -> Self {
        Extension {
            tag,
            bytes: List::default(),
        }
    }

    /// Creates a clock extension from Unix seconds.
    #[must_use]
    pub fn clock(seconds: u64) -> Self {
        let low = (seconds & 0xffff) as u16;
        Extension {
            tag: Self::CLOCK,
            bytes: low.to_be_bytes().to_vec().into(),
        }
    }

    /// The low 16 bits of the sender's Unix time, if this is a clock extension.
    #[must_use]
    pub fn as_clock(&self) -> Option<u16> {
        let bytes = <[u8; 2]>::try_from(&self.bytes[..]).ok()?;
        (self.tag == Self::CLOCK).then(|| u16::from_be_bytes(bytes))
    }

    /// Packs the leading `reports` that fit in `room` bytes and returns their count. `None` if none
    /// fit.
    #[must_use]
    pub fn reach(reports: &[ReachReport], room: usize) -> Option<(Self, usize)> {
        let room = room.saturating_sub(HEAD_BYTES).min(EXTENSION_BYTES_MAX);
        // The list's length prefix takes one byte.
        let mut length = 1;
        let fitting = reports.iter().take(REPORTS_MAX).take_while(|report| {
            length += codec::encoded_bytes(*report);
            length <= room
        });
        let included: Vec<ReachReport> = fitting.cloned().collect();
        let count = included.len();
        let extension = Self::encoded(
            Self::REACH,
            &List::<ReachReport, REPORTS_MAX>::from(included),
        );
        (count > 0).then_some((extension, count))
    }

    /// The reachability reports, if this extension carries any.
    ///
    /// # Errors
    /// The reports are malformed.
    #[must_use]
    pub fn as_reach(&self) -> Option<Result<Vec<ReachReport>, super::DecodeError>> {
        if self.tag != Self::REACH {
            return None;
        }
        let decoded =
            codec::decode::<List<ReachReport, REPORTS_MAX>>(&self.bytes, Carrier::Datagram);
        Some(decoded.map(List::into_vec))
    }

    /// Padding that fills `room` bytes, except for a few that are too little for another extension.
    #[must_use]
    pub fn padding(room: usize) -> Vec<Self> {
        Self::zeros(Self::PADDING, room)
    }

    /// Like [`padding`](Self::padding), but an ack over UDP is not padded.
    #[must_use]
    pub fn filling(room: usize) -> Vec<Self> {
        Self::zeros(Self::FILLING, room)
    }

    fn zeros(tag: u16, mut room: usize) -> Vec<Self> {
        let mut padding = Vec::new();
        while room > HEAD_BYTES {
            let length = (room - HEAD_BYTES).min(EXTENSION_BYTES_MAX);
            padding.push(Extension {
                tag,
                bytes: vec![0; length].into(),
            });
            room -= length + HEAD_BYTES;
        }
        padding
    }

    /// Whether this is a padding extension.
    #[must_use]
    pub fn is_padding(&self) -> bool {
        self.tag == Self::PADDING
    }

    /// Bytes that it adds to a message.
    #[must_use]
    pub fn encoded_bytes(&self) -> usize {
        codec::encoded_bytes(self)
    }
}

#[cfg(test)]
mod tests {
    use super::super::values::{Age, Centiseconds, GenerationLow};
    use super::*;
    use crate::member::NameHash;
    use crate::wire::values::reach::{Unreached, Ways};

    fn report(subjects: u8) -> ReachReport {
        let unreached = |n: u8| Unreached {
            subject: NameHash::from_wire([n; 8]),
            ways: Ways {
                datagrams_lost: true,
                streams_pass: true,
                ..Ways::default()
            },
            age: Age(7),
        };
        ReachReport {
            observer: NameHash::from_wire([9; 8]),
            generation: GenerationLow(0x0102),
            number: 3,
            age: Centiseconds(42),
            unreached: (0..subjects).map(unreached).collect::<Vec<_>>().into(),
        }
    }

    #[test]
    fn a_gap_report_has_a_fixed_layout() {
        let gap = EventSpan {
            origin: NameHash::from_wire([9; 8]),
            generation: crate::member::Generation(7),
            delivery: crate::member::Delivery::AtLeastOnce,
            first: 2,
            last: 5,
        };
        let report = Extension::event_gaps(vec![gap]);
        assert_eq!(*report.bytes, [1, 9, 9, 9, 9, 9, 9, 9, 9, 7, 1, 2, 5]);
        assert_eq!((report.tag, report.as_event_gaps()), (9, Some(vec![gap])));
        assert_eq!(Extension::mark(9).as_event_gaps(), None);
    }

    #[test]
    fn reports_are_laid_out_as_documented() {
        let (extension, count) = Extension::reach(&[report(1)], 100).expect("room");
        assert_eq!((count, extension.tag), (1, 3));
        let mut expected = vec![1];
        expected.extend([9; 8]);
        expected.extend([1, 2, 3, 0, 42, 1]);
        expected.extend([0; 8]);
        expected.extend([0b1001, 7]);
        assert_eq!(*extension.bytes, expected);
        assert_eq!(extension.as_reach(), Some(Ok(vec![report(1)])));
    }

    #[test]
    fn reports_respect_size_limits() {
        let reports = vec![report(16); 9];
        let (extension, count) = Extension::reach(&reports, 500).expect("room");
        assert_eq!(count, 2);
        assert!(extension.encoded_bytes() <= 500);
        assert_eq!(Extension::reach(&reports, 100), None);
        let mut hostile = extension.clone();
        hostile.bytes = vec![9; 100].into();
        assert!(hostile.as_reach().is_some_and(|read| read.is_err()));
        assert_eq!(Extension::mark(7).as_reach(), None);
    }

    #[test]
    fn event_checksum_round_trips() {
        let told = Extension::events(0x0102_0304_0506_0708, true);
        assert_eq!(told.tag, 5);
        assert_eq!(*told.bytes, [1, 2, 3, 4, 5, 6, 7, 8, 1]);
        assert_eq!(told.as_events(), Some((0x0102_0304_0506_0708, true)));
        assert_eq!(Extension::events(7, false).as_events(), Some((7, false)));
        assert_eq!(Extension::clock(7).as_events(), None);
        assert_eq!(Extension::mark(Extension::EVENTS).as_events(), None);
    }

    #[test]
    fn keyring_checksum_round_trips() {
        let told = Extension::keys(0x0102_0304_0506_0708);
        assert_eq!(told.as_keys(), Some(0x0102_0304_0506_0708));
        assert_eq!(told.encoded_bytes(), 10);
        assert_eq!(Extension::events(7, true).as_keys(), None);
        assert_eq!(Extension::mark(Extension::KEYS).as_keys(), None);
    }

    #[test]
    fn padding_fills_the_requested_size() {
        for room in 5..3000 {
            let filled: usize = Extension::padding(room)
                .iter()
                .map(Extension::encoded_bytes)
                .sum();
            assert!(filled <= room && filled + 6 >= room, "{filled} of {room}");
        }
    }

    #[test]
    fn each_reachability_flag_has_its_own_bit() {
        for bits in 0..32 {
            assert_eq!(Ways::from_bits(bits).bits(), bits);
        }
    }

    #[test]
    fn a_stall_takes_four_bytes() {
        let length = Duration::from_millis(1200);
        let extension = Extension::stall(length);
        assert_eq!((extension.tag, &extension.bytes[..]), (34, &[0, 120][..]));
        assert_eq!(extension.encoded_bytes(), 4);
        assert_eq!(extension.as_stall(), Some(length));
        assert_eq!(Extension::mark(Extension::STALL).as_stall(), None);
    }
}
