//! The entry points of bincode, with the limits on a decoder's memory.
//!
//! Headers are checked before decoding, and list lengths before allocating. No gossiped type is recursive.

use bincode::config::{Configuration, Limit, LittleEndian, Varint, standard};
use bincode::de::read::{Reader, SliceReader};
use bincode::de::{Decode, Decoder, DecoderImpl};
use bincode::enc::Encode;
use bincode::enc::write::Writer;
use bincode::error::EncodeError;

use super::{Carrier, DecodeError};

/// Memory limit for decoding a datagram. Both limits are generous, because decoded values are larger than their bytes.
const DATAGRAM_MEMORY_MAX: usize = 256 * 1024;
/// Memory limit for decoding a stream frame.
const STREAM_MEMORY_MAX: usize = 16 * 1024 * 1024;

type Bounded = Configuration<LittleEndian, Varint, Limit<STREAM_MEMORY_MAX>>;
const BOUNDED: Bounded = standard().with_limit::<STREAM_MEMORY_MAX>();

/// Appends the encoding of `value`.
pub(super) fn encode_into<T: Encode>(value: &T, bytes: &mut Vec<u8>) {
    let written = bincode::encode_into_writer(value, Appended(bytes), standard());
    debug_assert!(
        written.is_ok(),
        "encoding into memory cannot fail: {written:?}"
    );
}

/// A writer that appends to a vector, much faster than the standard library's adapter.
struct Appended<'a>(&'a mut Vec<u8>);

impl Writer for Appended<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// Length of the encoding of `value`.
pub(super) fn encoded_bytes<T: Encode>(value: &T) -> usize {
    let mut writer = bincode::enc::write::SizeWriter::default();
    let sized = bincode::encode_into_writer(value, &mut writer, standard());
    debug_assert!(sized.is_ok(), "counting bytes cannot fail: {sized:?}");
    writer.bytes_written
}

/// Decodes a value, rejecting trailing bytes.
pub(super) fn decode<T: Decode<()>>(bytes: &[u8], carrier: Carrier) -> Result<T, DecodeError> {
    let mut decoder = DecoderImpl::new(SliceReader::new(bytes), BOUNDED, ());
    if carrier == Carrier::Datagram {
        // The limit is part of the decoder's type, and a second type would double the generated code. So a
        // datagram uses the stream's decoder, with all but the datagram's limit marked as used.
        let excess = STREAM_MEMORY_MAX - DATAGRAM_MEMORY_MAX;
        let claimed = decoder.claim_bytes_read(excess);
        debug_assert!(claimed.is_ok(), "the claim is below the limit: {claimed:?}");
    }
    let value = T::decode(&mut decoder).map_err(|_| DecodeError::Malformed)?;
    let is_exhausted = decoder.reader().peek_read(1).is_none();
    is_exhausted.then_some(value).ok_or(DecodeError::Malformed)
}
