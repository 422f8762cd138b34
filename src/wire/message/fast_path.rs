//! A fast path that encodes and decodes pings and acks without updates.
//!
//! These make up almost all traffic in a quiet cluster, and the generic codec noticeably slows
//! simulations of large ones. Everything else, including invalid input, falls back to the codec.
//! Property tests check that both produce the same bytes and messages.

use super::{Ack, Gossip, Message, MessageKind, Ping};
use crate::member::{Generation, NameHash, Version};
use crate::wire::extension::{EXTENSION_BYTES_MAX, EXTENSIONS_MAX, Extension};
use crate::wire::values::heartbeats::{HEARTBEATS_MAX, Heartbeats};
use crate::wire::values::holders::Holders;
use crate::wire::values::list::{List, SINGLE_BYTE_END};
use crate::wire::values::peer::{Sender, Target};
use crate::wire::values::{Fingerprint, Flags, PeriodPhase, ProbeSeq, heartbeats};

/// bincode writes a number below `SINGLE_BYTE_END` as one byte. A larger one is one of these markers, followed by the
/// number in little-endian order.
const TWO_BYTES: u8 = SINGLE_BYTE_END;
const FOUR_BYTES: u8 = SINGLE_BYTE_END + 1;
const EIGHT_BYTES: u8 = SINGLE_BYTE_END + 2;
/// The variant tags of [`Holders`].
const OMITTED: u8 = 0;
const ALL: u8 = 1;

/// Appends the body of `message`. Returns `false` if the codec must encode it.
pub(crate) fn write(message: &Message, bytes: &mut Vec<u8>) -> bool {
    match message {
        Message::Ping(ping) if is_simple(&ping.gossip) => {
            write_sender(&ping.sender, bytes);
            bytes.extend_from_slice(&ping.seq.0.to_be_bytes());
            bytes.extend_from_slice(&ping.target.member.to_wire());
            write_number(ping.target.generation.0, bytes);
            write_period(ping.period, bytes);
            write_gossip(&ping.gossip, bytes);
        }
        Message::Ack(ack) if is_simple(&ack.gossip) => {
            write_sender(&ack.sender, bytes);
            bytes.extend_from_slice(&ack.seq.0.to_be_bytes());
            write_period(ack.period, bytes);
            write_gossip(&ack.gossip, bytes);
        }
        _ => return false,
    }
    true
}

/// Whether `gossip` has only the parts that this module encodes. An extension's tag must fit one byte.
fn is_simple(gossip: &Gossip) -> bool {
    let has_short_tag = |extension: &Extension| extension.tag < SINGLE_BYTE_END.into();
    gossip.updates.is_empty()
        && !matches!(gossip.holders, Holders::Some(_))
        && gossip.extensions.iter().all(has_short_tag)
}

#[inline]
fn write_number(number: u64, bytes: &mut Vec<u8>) {
    if number < u64::from(SINGLE_BYTE_END) {
        bytes.push(number as u8);
    } else if let Ok(number) = u16::try_from(number) {
        let [a, b] = number.to_le_bytes();
        bytes.extend_from_slice(&[TWO_BYTES, a, b]);
    } else if let Ok(number) = u32::try_from(number) {
        let [a, b, c, d] = number.to_le_bytes();
        bytes.extend_from_slice(&[FOUR_BYTES, a, b, c, d]);
    } else {
        bytes.push(EIGHT_BYTES);
        bytes.extend_from_slice(&number.to_le_bytes());
    }
}

fn write_sender(sender: &Sender, bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(&sender.member.to_wire());
    write_number(sender.generation.0, bytes);
    write_number(sender.version.0, bytes);
}

fn write_period(place: PeriodPhase, bytes: &mut Vec<u8>) {
    let both = u32::from(place.period) << 16 | u32::from(place.phase);
    bytes.extend_from_slice(&both.to_be_bytes());
}

fn write_gossip(gossip: &Gossip, bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(&gossip.fingerprint.0.to_be_bytes());
    let flags = u8::from(gossip.flags.quiet);
    let update_count = 0;
    // The counts of heartbeats and extensions are limited to less than `SINGLE_BYTE_END`, so each takes one byte.
    bytes.extend_from_slice(&[flags, update_count, gossip.heartbeats.len() as u8]);
    bytes.extend_from_slice(gossip.heartbeats.bytes());
    let holders = match gossip.holders {
        Holders::All => ALL,
        // `is_simple` has excluded `Holders::Some`.
        _ => OMITTED,
    };
    bytes.extend_from_slice(&[holders, gossip.extensions.len() as u8]);
    for extension in gossip.extensions.iter() {
        bytes.push(extension.tag as u8);
        write_number(extension.bytes.len() as u64, bytes);
        bytes.extend_from_slice(&extension.bytes);
    }
}

/// Decodes `body`, or returns `None` to leave it to the codec.
#[inline]
pub(crate) fn read(kind: MessageKind, body: &[u8]) -> Option<Message> {
    let mut unread = Unread(body);
    match kind {
        MessageKind::Ping => Some(Message::Ping(Ping {
            sender: unread.sender()?,
            seq: ProbeSeq(u32::from_be_bytes(unread.take()?)),
            target: unread.target()?,
            period: unread.period()?,
            gossip: unread.last_gossip()?,
        })),
        MessageKind::Ack => Some(Message::Ack(Ack {
            sender: unread.sender()?,
            seq: ProbeSeq(u32::from_be_bytes(unread.take()?)),
            period: unread.period()?,
            gossip: unread.last_gossip()?,
        })),
        _ => None,
    }
}

/// The rest of a body.
struct Unread<'a>(&'a [u8]);

impl<'a> Unread<'a> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    fn take_slice(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self) -> Option<u64> {
        match self.take()? {
            [small @ ..SINGLE_BYTE_END] => Some(small.into()),
            [TWO_BYTES] => Some(u16::from_le_bytes(self.take()?).into()),
            [FOUR_BYTES] => Some(u32::from_le_bytes(self.take()?).into()),
            [EIGHT_BYTES] => Some(u64::from_le_bytes(self.take()?)),
            _ => None,
        }
    }

    /// The length of a list of at most `max` elements.
    fn length(&mut self, max: usize) -> Option<usize> {
        let length = usize::try_from(self.number()?).ok()?;
        (length <= max).then_some(length)
    }

    fn sender(&mut self) -> Option<Sender> {
        Some(Sender {
            member: NameHash::from_wire(self.take()?),
            generation: Generation(self.number()?),
            version: Version(self.number()?),
        })
    }

    fn target(&mut self) -> Option<Target> {
        Some(Target {
            member: NameHash::from_wire(self.take()?),
            generation: Generation(self.number()?),
        })
    }

    fn period(&mut self) -> Option<PeriodPhase> {
        let both = u32::from_be_bytes(self.take()?);
        Some(PeriodPhase {
            period: (both >> 16) as u16,
            phase: (both & 0xffff) as u16,
        })
    }

    /// Reads a gossip section that must end the body.
    #[inline]
    fn last_gossip(&mut self) -> Option<Gossip> {
        let fingerprint = Fingerprint(u64::from_be_bytes(self.take()?));
        // The 0 is the number of updates.
        let [flags, 0] = self.take()? else {
            return None;
        };
        let heartbeat_bytes = self.length(HEARTBEATS_MAX)? * heartbeats::BYTES;
        let heartbeats = Heartbeats::from_bytes(self.take_slice(heartbeat_bytes)?);
        let holders = match self.take()? {
            [OMITTED] => Holders::Omitted,
            [ALL] => Holders::All,
            _ => return None,
        };
        let extensions = self.extensions()?;
        if !self.0.is_empty() {
            return None;
        }
        Some(Gossip {
            fingerprint,
            flags: Flags {
                quiet: flags & 1 != 0,
            },
            updates: List::default(),
            heartbeats,
            holders,
            extensions,
        })
    }

    fn extensions(&mut self) -> Option<List<Extension, EXTENSIONS_MAX>> {
        let mut extensions = List::default();
        for _ in 0..self.length(EXTENSIONS_MAX)? {
            let [tag @ ..SINGLE_BYTE_END] = self.take()? else {
                return None;
            };
            let length = self.length(EXTENSION_BYTES_MAX)?;
            extensions.push(Extension {
                tag: tag.into(),
                bytes: self.take_slice(length)?.to_vec().into(),
            });
        }
        Some(extensions)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::{Carrier, codec};

    fn number() -> impl Strategy<Value = u64> {
        (any::<u64>(), 0..64u32).prop_map(|(number, shift)| number >> shift)
    }

    fn gossip() -> impl Strategy<Value = Gossip> {
        let heartbeats =
            prop::collection::vec(any::<[u8; heartbeats::BYTES]>(), 0..=HEARTBEATS_MAX);
        let bytes = prop::collection::vec(any::<u8>(), 0..300);
        let extensions = prop::collection::vec((0..300u16, bytes), 0..5);
        let rest = (any::<u64>(), any::<bool>(), any::<bool>());
        (heartbeats, extensions, rest).prop_map(|(heartbeats, extensions, (table, quiet, all))| {
            let extension = |(tag, bytes): (u16, Vec<u8>)| Extension {
                tag,
                bytes: bytes.into(),
            };
            let extensions = extensions.into_iter().map(extension);
            Gossip {
                fingerprint: Fingerprint(table),
                flags: Flags { quiet },
                heartbeats: Heartbeats::from_bytes(&heartbeats.concat()),
                holders: if all { Holders::All } else { Holders::Omitted },
                extensions: extensions.collect::<Vec<_>>().into(),
                ..Gossip::default()
            }
        })
    }

    prop_compose! {
        fn message()(
            (member, generation, version) in (any::<[u8; 8]>(), number(), number()),
            (seq, target, period, phase) in any::<(u32, [u8; 8], u16, u16)>(),
            (gossip, asks) in (gossip(), any::<bool>()),
        ) -> Message {
            let generation = Generation(generation);
            let member = NameHash::from_wire(member);
            let sender = Sender { member, generation, version: Version(version) };
            let (seq, period) = (ProbeSeq(seq), PeriodPhase { period, phase });
            let target = Target { member: NameHash::from_wire(target), generation };
            match asks {
                true => Message::Ping(Ping { sender, seq, target, period, gossip }),
                false => Message::Ack(Ack { sender, seq, period, gossip }),
            }
        }
    }

    fn agrees_with_the_codec(kind: MessageKind, body: &[u8]) {
        if let Some(message) = read(kind, body) {
            let judged = Message::decode_body(kind, body, Carrier::Datagram);
            assert_eq!(judged, Ok(message));
        }
    }

    proptest! {
        #[test]
        fn the_bytes_are_those_of_the_codec(message in message()) {
            let (mut written, mut expected) = (Vec::new(), Vec::new());
            message.encode_body(&mut expected);
            if write(&message, &mut written) {
                prop_assert_eq!(&written, &expected);
                prop_assert_eq!(read(message.kind(), &written), Some(message));
            } else {
                prop_assert!(written.is_empty());
                agrees_with_the_codec(message.kind(), &expected);
            }
        }

        /// Both decoders agree on corrupted, truncated and extended input.
        #[test]
        fn nothing_is_read_that_the_codec_refuses(
            message in message(),
            (place, byte, end) in any::<(prop::sample::Index, u8, prop::sample::Index)>(),
        ) {
            let mut body = Vec::new();
            message.encode_body(&mut body);
            let place = place.index(body.len());
            body[place] = byte;
            agrees_with_the_codec(message.kind(), &body);
            agrees_with_the_codec(message.kind(), &body[..end.index(body.len())]);
            body.push(byte);
            agrees_with_the_codec(message.kind(), &body);
        }
    }

    #[test]
    fn simple_messages_take_the_fast_path() {
        let mut bytes = Vec::new();
        codec::encode_into(&Gossip::default(), &mut bytes);
        assert_eq!(Unread(&bytes).last_gossip(), Some(Gossip::default()));
        assert!(is_simple(&Gossip::default()));
    }
}
