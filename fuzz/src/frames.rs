//! The `frame` and `body` targets: fuzz the decoding and encryption of gossip messages.

use std::sync::LazyLock;

use rumord::internals::wire::{
    self, Carrier, HEADER_BYTES, Message, MessageKind, NONCE_BYTES, Sealer, SealingMode,
};

use super::cluster::{ring, tag};

/// The position of a frame's type byte, which gives the message kind and ends the header.
pub const KIND_OFFSET: usize = HEADER_BYTES - 1;

/// The type bytes of all messages, in ascending order.
pub static KINDS: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let is_known = |&byte: &u8| MessageKind::from_wire(byte).is_some();
    (0..=u8::MAX).filter(is_known).collect()
});

/// The `frame` target, which decodes a whole frame.
pub fn frame(bytes: &[u8]) {
    let mut sealer = Sealer::new("default", Some(ring()), SealingMode::Require);
    for carrier in [Carrier::Datagram, Carrier::Stream] {
        check_encryption(&mut sealer, carrier, bytes);
        if let Ok(message) = wire::decode(tag(), bytes, carrier) {
            check_round_trip(&message, carrier);
        }
    }
}

/// The `body` target, which decodes a body behind a valid header. The first byte chooses its kind.
pub fn body(bytes: &[u8]) {
    let Some((&choice, body)) = bytes.split_first() else {
        return;
    };
    let kind = kind(choice);
    for carrier in [Carrier::Datagram, Carrier::Stream] {
        let frame = framed(kind, body);
        if let Ok(message) = wire::decode(tag(), &frame, carrier) {
            let truncated = wire::decode(tag(), &frame[..frame.len() - 1], carrier);
            assert!(truncated.is_err(), "a truncated message must not decode");
            assert_eq!(message.kind() as u8, kind);
            check_round_trip(&message, carrier);
        }
    }
}

/// Maps a byte to a message kind. Valid type bytes map to themselves.
pub fn kind(choice: u8) -> u8 {
    if KINDS.contains(&choice) {
        choice
    } else {
        KINDS[usize::from(choice) % KINDS.len()]
    }
}

/// A frame of the tested cluster around `body`.
pub fn framed(kind: u8, body: &[u8]) -> Vec<u8> {
    // Borrow the header from an arbitrary message.
    let superseded = Message::Superseded(wire::Superseded {
        generation: rumord::member::Generation(0),
    });
    let mut frame = wire::encode(tag(), &superseded);
    frame.truncate(HEADER_BYTES);
    frame[KIND_OFFSET] = kind;
    frame.extend(body);
    frame
}

/// Checks that encryption round-trips and that forged or modified frames are rejected.
fn check_encryption(sealer: &mut Sealer, carrier: Carrier, bytes: &[u8]) {
    let mut forged = bytes.to_vec();
    assert!(sealer.open(carrier, None, &mut forged).is_err());
    if wire::decode(tag(), bytes, carrier).is_err() {
        return;
    }

    let mut sealed = sealer.seal(carrier, None, [9; NONCE_BYTES], bytes.to_vec());
    let middle = sealed.len() / 2;
    let mut tampered = sealed.clone();
    tampered[middle] ^= 1;
    assert!(sealer.open(carrier, None, &mut tampered).is_err());

    let opened = sealer.open(carrier, None, &mut sealed);
    let frame = opened.expect("an encrypted frame must decrypt").frame;
    assert_eq!(&sealed[frame], bytes);
}

/// Checks that a decoded message round-trips. This compares encodings instead of messages, because
/// encoding drops a forgotten member's metadata and the remaining time of an absent lease.
fn check_round_trip(message: &Message, carrier: Carrier) {
    let encoded = wire::encode(tag(), message);
    let decoded = wire::decode(tag(), &encoded, carrier);
    let decoded = decoded.expect("an encoded message must decode");
    assert_eq!(wire::encode(tag(), &decoded), encoded);
}
