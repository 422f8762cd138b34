//! Fuzzes frame and body decoding.

use rumord::wire::{
    self, Carrier, HEADER_BYTES, Message, MessageKind, NONCE_BYTES, Sealer, SealingMode,
};

use super::cluster::{ring, tag};

/// A whole frame.
pub fn frame(bytes: &[u8]) {
    let mut sealer = Sealer::new("default", Some(ring()), SealingMode::Require);
    for carrier in [Carrier::Datagram, Carrier::Stream] {
        seals(&mut sealer, carrier, bytes);
        if let Ok(message) = wire::decode(tag(), bytes, carrier) {
            survives(&message, carrier);
        }
    }
}

/// The body of a message; the first byte chooses its kind.
pub fn body(bytes: &[u8]) {
    let Some((&choice, body)) = bytes.split_first() else {
        return;
    };
    let kind = kind(choice);
    for carrier in [Carrier::Datagram, Carrier::Stream] {
        if let Ok(message) = wire::decode(tag(), &framed(kind, body), carrier) {
            assert_eq!(message.kind(), kind);
            survives(&message, carrier);
        }
    }
}

/// Maps a byte to a message kind. Valid type bytes map to themselves.
pub fn kind(choice: u8) -> MessageKind {
    let any = MessageKind::ALL[usize::from(choice) % MessageKind::ALL.len()];
    MessageKind::from_wire(choice).unwrap_or(any)
}

/// A frame of the tested cluster around `body`.
pub fn framed(kind: MessageKind, body: &[u8]) -> Vec<u8> {
    // Borrow the header from an arbitrary message.
    let superseded = Message::Superseded(wire::Superseded {
        generation: rumord::member::Generation(0),
    });
    let mut frame = wire::encode(tag(), &superseded);
    frame.truncate(HEADER_BYTES);
    frame[HEADER_BYTES - 1] = kind as u8;
    frame.extend(body);
    frame
}

/// Checks that encryption round-trips and that forged or modified frames are rejected.
fn seals(sealer: &mut Sealer, carrier: Carrier, bytes: &[u8]) {
    let mut strange = bytes.to_vec();
    assert!(sealer.open(carrier, None, &mut strange).is_err());
    if wire::decode(tag(), bytes, carrier).is_err() {
        return;
    }
    let mut sealed = sealer.seal(carrier, None, [9; NONCE_BYTES], bytes.to_vec());
    let place = sealed.len() / 2;
    let mut changed = sealed.clone();
    changed[place] ^= 1;
    assert!(sealer.open(carrier, None, &mut changed).is_err());
    let opened = sealer.open(carrier, None, &mut sealed);
    let frame = opened.expect("it was sealed here").frame;
    assert_eq!(&sealed[frame], bytes);
}

/// Checks that a decoded message round-trips. Encoding drops a forgotten member's metadata and the
/// remaining time of an absent lease.
fn survives(message: &Message, carrier: Carrier) {
    let said = wire::encode(tag(), message);
    let understood = wire::decode(tag(), &said, carrier);
    let understood = understood.expect("what is said can be understood");
    assert_eq!(wire::encode(tag(), &understood), said);
}
