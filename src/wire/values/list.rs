//! Bounded lists whose length is checked before allocating.

use std::ops::Deref;

use bincode::de::read::Reader;
use bincode::de::{BorrowDecode, BorrowDecoder, Decode, Decoder};
use bincode::enc::{Encode, Encoder};
use bincode::error::{DecodeError, EncodeError};

/// Maximum capacity allocated before any element is decoded.
const INITIAL_CAPACITY_MAX: usize = 8;

/// From this number on, bincode's variable-length integers take more than a byte.
pub(crate) const SINGLE_BYTE_END: u8 = 251;

/// Up to `MAX` elements. A longer list does not decode; encoding one is a bug of this program.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct List<T, const MAX: usize>(Vec<T>);

impl<T, const MAX: usize> Default for List<T, MAX> {
    fn default() -> Self {
        List(Vec::new())
    }
}

impl<T, const MAX: usize> List<T, MAX> {
    /// The maximum length.
    pub const MAX: usize = MAX;

    /// Appends an element. Panics if the list is full.
    pub fn push(&mut self, element: T) {
        assert!(self.0.len() < MAX, "a list exceeds its limit {MAX}");
        self.0.push(element);
    }

    /// Prepends an element. Panics if the list is full.
    pub fn put_first(&mut self, element: T) {
        self.push(element);
        self.0.rotate_right(1);
    }

    /// The elements by value.
    #[must_use]
    pub fn into_vec(self) -> Vec<T> {
        self.0
    }
}

impl<T, const MAX: usize> From<Vec<T>> for List<T, MAX> {
    /// Panics on more than `MAX` elements: the caller is to respect the limit.
    fn from(elements: Vec<T>) -> Self {
        assert!(
            elements.len() <= MAX,
            "a list of {} exceeds its limit {MAX}",
            elements.len()
        );
        List(elements)
    }
}

impl<T, const MAX: usize> Deref for List<T, MAX> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<T: Encode, const MAX: usize> Encode for List<T, MAX> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        // Fast path: most lengths fit a single-byte varint.
        match u8::try_from(self.0.len()) {
            Ok(short @ ..SINGLE_BYTE_END) => short.encode(encoder)?,
            // Leave a long list to bincode, which gives the same encoding and copies a list of bytes in one step.
            _ => return self.0.encode(encoder),
        }
        self.0
            .iter()
            .try_for_each(|element| element.encode(encoder))
    }
}

/// Decodes a list's length prefix.
pub(crate) fn decode_length<D: Decoder>(decoder: &mut D) -> Result<usize, DecodeError> {
    if let Some(&[short @ ..SINGLE_BYTE_END]) = decoder.reader().peek_read(1) {
        decoder.reader().consume(1);
        return Ok(short.into());
    }
    let claimed = u64::decode(decoder)?;
    Ok(usize::try_from(claimed).unwrap_or(usize::MAX))
}

impl<C, T: Decode<C>, const MAX: usize> Decode<C> for List<T, MAX> {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        // Zero-sized elements would cost nothing against the decoder's memory limit.
        const { assert!(size_of::<T>() > 0, "empty elements would make a list free") };
        let len = decode_length(decoder)?;
        if len > MAX {
            return Err(DecodeError::Other("a list exceeds its limit"));
        }
        if len == 0 {
            return Ok(List::default());
        }
        decoder.claim_container_read::<T>(len)?;
        // Grow as elements are decoded, so that short input cannot cause a large allocation.
        let mut elements = Vec::with_capacity(len.min(INITIAL_CAPACITY_MAX));
        for _ in 0..len {
            // The whole list was charged to the memory limit above. Decoding an element charges it again, so refund
            // its share first.
            decoder.unclaim_bytes_read(size_of::<T>());
            elements.push(T::decode(decoder)?);
        }
        Ok(List(elements))
    }
}

impl<'de, C, T: Decode<C>, const MAX: usize> BorrowDecode<'de, C> for List<T, MAX> {
    fn borrow_decode<D: BorrowDecoder<'de, Context = C>>(
        decoder: &mut D,
    ) -> Result<Self, DecodeError> {
        Self::decode(decoder)
    }
}

/// A list of up to `MAX` bytes of UTF-8, decoded in one step.
pub(crate) struct Text<const MAX: usize>(pub String);

impl<C, const MAX: usize> Decode<C> for Text<MAX> {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let len = decode_length(decoder)?;
        if len > MAX {
            return Err(DecodeError::Other("a text exceeds its limit"));
        }
        decoder.claim_bytes_read(len)?;
        let bytes = decoder.reader().peek_read(len);
        let text = bytes.and_then(|bytes| Some(str::from_utf8(bytes).ok()?.to_owned()));
        let text = text.ok_or(DecodeError::Other("a text is truncated or not UTF-8"))?;
        decoder.reader().consume(len);
        Ok(Text(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Carrier, codec};

    #[test]
    fn lengths_are_encoded_as_varints() {
        for len in [0, 1, 250, 251, 252, 255, 256, 300] {
            let list = List::<u8, 300>::from(vec![7; len]);
            let (mut bytes, mut expected) = (Vec::new(), Vec::new());
            codec::encode_into(&list, &mut bytes);
            codec::encode_into(&(len as u64), &mut expected);
            expected.resize(expected.len() + len, 7);
            assert_eq!(bytes, expected, "{len}");
            let read = codec::decode::<List<u8, 300>>(&bytes, Carrier::Datagram);
            assert_eq!(read, Ok(list), "{len}");
            let beyond = codec::decode::<List<u8, 249>>(&bytes, Carrier::Datagram);
            assert_eq!(beyond.is_ok(), len <= 249, "{len}");
        }
    }
}
