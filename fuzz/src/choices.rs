//! A cursor over fuzzer input.

/// The unread input. Reads past the end return zero or empty values.
pub struct Choices<'a>(&'a [u8]);

impl<'a> Choices<'a> {
    /// Starts reading `bytes`.
    pub fn of(bytes: &'a [u8]) -> Self {
        Choices(bytes)
    }

    /// Whether the input is exhausted.
    pub fn is_over(&self) -> bool {
        self.0.is_empty()
    }

    /// The next byte.
    pub fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or(0)
    }

    /// The next two bytes as a number.
    pub fn short(&mut self) -> u16 {
        let (high, low) = (self.byte(), self.byte());
        u16::from_be_bytes([high, low])
    }

    /// The next chunk, prefixed by a two-byte length and truncated at the end of input.
    pub fn piece(&mut self) -> &'a [u8] {
        let length = self.short();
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

/// Appends a chunk for [`Choices::piece`], truncated to 65,535 bytes.
pub fn put_piece(bytes: &mut Vec<u8>, piece: &[u8]) {
    let length = u16::try_from(piece.len()).unwrap_or(u16::MAX);
    bytes.extend(length.to_be_bytes());
    bytes.extend(&piece[..length.into()]);
}
