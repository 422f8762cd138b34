//! The writer that a rendering function gets.

use std::io::{self, Write};

use serde::Serialize;

use crate::daemon::http::budgets::work::Meter;
use crate::daemon::http::error::ApiError;
use crate::member::keyed_hash;

/// The size of every chunk but the last. Small blocks keep the heap from fragmenting.
pub(super) const CHUNK_BYTES: usize = 64 * 1024;
const FIRST_CAPACITY: usize = 512;
/// The cost of encoding a chunk, in the steps by which the [`Meter`] bounds a rendering's processor time.
const CHUNK_STEPS: usize = CHUNK_BYTES / 4;

/// Divides a response into chunks, and passes them to a sink until that has had enough.
pub(crate) struct Output<'a> {
    pub(crate) meter: &'a Meter,
    chunk: Vec<u8>,
    /// Returns whether it wants more.
    sink: &'a mut dyn FnMut(Vec<u8>) -> bool,
    /// Whether the sink has had enough.
    is_closed: bool,
    /// The hash of the chunks so far, if hashing is enabled.
    hash: Option<u64>,
}

impl<'a> Output<'a> {
    /// Runs `render`. Returns its value, and the hash of its output if it asked for one.
    pub(super) fn fill<T>(
        meter: &'a Meter,
        sink: &'a mut dyn FnMut(Vec<u8>) -> bool,
        render: impl Fn(&mut Output<'_>) -> Result<T, ApiError>,
    ) -> Result<(T, Option<u64>), ApiError> {
        let mut output = Output {
            meter,
            chunk: Vec::new(),
            sink,
            is_closed: false,
            hash: None,
        };
        let value = render(&mut output)?;
        if !output.is_closed && !output.chunk.is_empty() {
            output.chunk.shrink_to_fit();
            output.emit();
        }
        Ok((value, output.hash))
    }

    /// Hashes everything that is written. Call it first.
    pub(crate) fn enable_hash(&mut self) {
        self.hash = Some(0);
    }

    /// Mixes `value` into the hash without writing it. A blocking query waits for the hash to change, so a change of
    /// `value` then ends it too.
    pub(crate) fn depend_on(&mut self, value: impl std::hash::Hash) {
        use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        self.hash = self.hash.map(|hash| hasher.hash_one((hash, value)));
    }

    /// Writes `value` as JSON.
    pub(crate) fn json(&mut self, value: &impl Serialize) -> Result<(), ApiError> {
        let result = serde_json::to_writer(&mut *self, value);
        self.outcome(result)
    }

    /// Writes `text` as it is.
    pub(crate) fn text(&mut self, text: &str) -> Result<(), ApiError> {
        let result = self.write_all(text.as_bytes());
        self.outcome(result.map_err(serde_json::Error::io))
    }

    /// Writes a JSON array without collecting its items.
    pub(crate) fn list<T: Serialize>(
        &mut self,
        items: impl IntoIterator<Item = Result<T, ApiError>>,
    ) -> Result<(), ApiError> {
        self.text("[")?;
        for (position, item) in items.into_iter().enumerate() {
            if self.is_closed {
                break;
            }
            if position > 0 {
                self.text(",")?;
            }
            self.json(&item?)?;
        }
        self.text("]")
    }

    /// Converts the result of a write. It is no failure if the sink has had enough.
    #[inline]
    fn outcome(&self, result: serde_json::Result<()>) -> Result<(), ApiError> {
        match result {
            Err(error) if !self.is_closed => {
                // If the write failed because the time ran out, this returns that error instead.
                self.meter.spend(0)?;
                Err(error.into())
            }
            _ => Ok(()),
        }
    }

    /// Writes `bytes` that exceed the chunk's capacity. The first chunk grows by doubling, so that a small response
    /// stays small. Later ones get their full size at once.
    #[cold]
    fn write_slowly(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !self.is_closed {
            let wanted = (self.chunk.len() + bytes.len()).next_power_of_two();
            let capacity = wanted.clamp(FIRST_CAPACITY, CHUNK_BYTES);
            self.chunk.reserve_exact(capacity - self.chunk.len());
            let (now, later) = bytes.split_at(bytes.len().min(CHUNK_BYTES - self.chunk.len()));
            self.chunk.extend_from_slice(now);
            if later.is_empty() {
                return Ok(());
            }
            if self.meter.spend(CHUNK_STEPS).is_err() {
                break;
            }
            self.emit();
            if !self.is_closed {
                self.chunk.reserve_exact(CHUNK_BYTES);
            }
            bytes = later;
        }
        // The sink is closed or the time has run out. The error stops the serializer, and `outcome` tells the two
        // apart.
        Err(io::ErrorKind::WriteZero.into())
    }

    fn emit(&mut self) {
        let chunk = std::mem::take(&mut self.chunk);
        self.hash = self.hash.map(|hash| keyed_hash(hash, &chunk));
        self.is_closed = !(self.sink)(chunk);
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() > self.chunk.capacity() - self.chunk.len() {
            return self.write_slowly(bytes);
        }
        self.chunk.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
