//! Reads bytes, numbers and chunks from the fuzzer's input, so that any input is a valid script.

/// The unread input. Reads past the end return zero or empty values.
pub struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    /// Starts reading `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Cursor(bytes)
    }

    /// Whether the input is exhausted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next byte.
    pub fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or(0)
    }

    /// The next two bytes as a big-endian number.
    pub fn u16(&mut self) -> u16 {
        let high = self.byte();
        let low = self.byte();
        u16::from_be_bytes([high, low])
    }

    /// The next chunk, prefixed by a two-byte length and truncated at the end of input.
    pub fn chunk(&mut self) -> &'a [u8] {
        let length = self.u16();
        self.take(length.into())
    }

    /// Up to `count` bytes.
    pub fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(count.min(self.0.len()));
        self.0 = rest;
        taken
    }

    /// The remaining input.
    pub fn rest(&mut self) -> &'a [u8] {
        self.take(usize::MAX)
    }
}

/// Appends a chunk for [`Cursor::chunk`], truncated to 65,535 bytes.
pub fn put_chunk(bytes: &mut Vec<u8>, chunk: &[u8]) {
    let length = u16::try_from(chunk.len()).unwrap_or(u16::MAX);
    bytes.extend(length.to_be_bytes());
    bytes.extend(&chunk[..length.into()]);
}
