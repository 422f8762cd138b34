//! The compressed form of service definitions, in which whole records and `/v1/members` carry them.
//!
//! The [text form](super::encoding) is first converted to a binary one, which has the same fields in the same order,
//! but big-endian numbers. That is deflated, and written in base64.
//!
//! The result must fit into a record of 64 KiB. Random values compress badly, so they reduce the number of instances
//! that fit:
//!
//! | Each instance has | Instances that fit |
//! |---|---|
//! | A TTL check and a distinct name | All 1,024 |
//! | Also a UUID in its ID, and two Traefik tags | About 990 |
//! | Six tags instead of two | About 770 |
//! | Also a commit hash in `Meta` | About 520 |
//! | Further random values | About 400 |
//!
//! This module limits only the size. The reader of the text form limits the counts of instances, checks and tags.

use std::fmt;
use std::io::Write;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use miniz_oxide::{deflate, inflate};

use crate::member::keyed_hash;

/// Maximum size of the registered definitions before compression.
pub(super) const DEFINITION_BYTES_MAX: usize = 512 * 1024;
/// Maximum size after decompression, which bounds the memory per member. It adds 576 bytes for each of 1,024 instances:
/// room for the check through which an application reports its health, whose ID repeats the instance's ID of up to 512
/// bytes.
const EXPANDED_BYTES_MAX: usize = DEFINITION_BYTES_MAX + 576 * 1024;
/// The level of deflate. Members compare hashes of the compressed bytes, so all must use the same level.
const LEVEL: u8 = 4;
/// Keeps the hashes of definitions apart from other uses of the hash.
const HASH_DOMAIN: u64 = 33;

/// Compresses definitions. Returns `None` unless they are in text form.
pub(crate) fn compress(text: &str) -> Option<String> {
    Some(BASE64.encode(deflate::compress_to_vec(&to_binary(text)?, LEVEL)))
}

/// Reverses [`compress`]. Returns `None` if that would lose anything.
pub(crate) fn expand(compressed: &str) -> Option<String> {
    expand_known(compressed).and_then(|(text, is_all)| is_all.then_some(text))
}

/// Decompresses the fields that this release knows into text form. Also returns whether those were all, since a later
/// release may append more.
pub(super) fn expand_known(compressed: &str) -> Option<(String, bool)> {
    let compressed = BASE64.decode(compressed).ok()?;
    let binary = inflate::decompress_to_vec_with_limit(&compressed, EXPANDED_BYTES_MAX).ok()?;
    let mut output = Vec::with_capacity(binary.len());
    output.push(MARK as u8);
    let mut converter = Converter {
        input: &binary,
        output,
        to: Form::Text,
    };
    converter.definitions()?;
    // The copy has no spare capacity, and is kept for as long as the member is.
    let text = str::from_utf8(&converter.output).ok()?.to_owned();
    Some((text, converter.input.is_empty()))
}

/// Converts the text form to the binary one. Returns `None` if it is malformed or has trailing data.
pub(super) fn to_binary(text: &str) -> Option<Vec<u8>> {
    let mut converter = Converter {
        input: text.strip_prefix(MARK)?.as_bytes(),
        output: Vec::with_capacity(2 * text.len()),
        to: Form::Binary,
    };
    converter.definitions()?;
    converter.input.is_empty().then_some(converter.output)
}

enum Form {
    Text,
    Binary,
}

/// Copies definitions field by field from one form into the other. Only the numbers differ between the forms:
/// a number is `DIGITS:` in text, while in binary a count or a length takes four bytes, and any other number two.
struct Converter<'a> {
    input: &'a [u8],
    output: Vec<u8>,
    to: Form,
}

impl Converter<'_> {
    fn definitions(&mut self) -> Option<()> {
        for _ in 0..self.number(4)? {
            self.texts(3)?; // The ID, name and address.
            (0..4).try_for_each(|_| self.number(2).map(drop))?; // The port, two weights and the flags.
            self.list(1)?; // The tags.
            self.list(2)?; // The keys and values of `Meta`.
            self.list(4)?; // The checks, each with an ID, name, kind and notes.
        }
        self.list(4) // The checks of the node itself.
    }

    /// Converts a count, and that many items of `fields` texts each.
    fn list(&mut self, fields: usize) -> Option<()> {
        (0..self.number(4)?).try_for_each(|_| self.texts(fields))
    }

    fn texts(&mut self, count: usize) -> Option<()> {
        for _ in 0..count {
            let length = self.number(4)?;
            self.output
                .extend_from_slice(self.input.split_off(..length)?);
        }
        Some(())
    }

    /// Converts a number that takes `width` bytes in binary.
    fn number(&mut self, width: usize) -> Option<usize> {
        match self.to {
            Form::Text => {
                let bytes = self.input.split_off(..width)?.iter();
                let number = bytes.fold(0, |high, &low| high << 8 | usize::from(low));
                write!(self.output, "{number}:").ok().map(|()| number)
            }
            Form::Binary => {
                let (number, length) = leading_number(self.input)?;
                self.input = &self.input[length..];
                let wide = number as u64;
                self.output
                    .extend_from_slice(&wide.to_be_bytes()[8 - width..]);
                let fits_width = wide >> (8 * width) == 0;
                fits_width.then_some(number)
            }
        }
    }
}

/// Caches the compressed form of one member's latest definitions, by their hash.
#[derive(Clone, Default)]
pub(crate) struct Compression(Option<(u64, Arc<str>)>);

impl Compression {
    /// The compressed form of an attribute in text form, or else the attribute itself.
    pub(crate) fn of(&mut self, attribute: &str) -> Arc<str> {
        let hash = keyed_hash(HASH_DOMAIN, attribute.as_bytes());
        let compressed = match self.0.take() {
            Some((known, compressed)) if known == hash => compressed,
            _ => compress(attribute).as_deref().unwrap_or(attribute).into(),
        };
        self.0 = Some((hash, Arc::clone(&compressed)));
        compressed
    }

    /// An upper bound for the length of [`of`](Self::of), which needs no compression.
    pub(super) fn size_bound(attribute: &str) -> usize {
        // Deflate takes at most nine bits for a byte, and base64 adds a third. Together that makes 3/2, and the
        // constant covers the headers.
        to_binary(attribute).map_or(attribute.len(), |binary| binary.len() * 3 / 2 + 64)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Like [`expand`], but remembers the pair.
    pub(crate) fn expand(&mut self, compressed: &str) -> Option<String> {
        let text = expand(compressed)?;
        self.0 = Some((keyed_hash(HASH_DOMAIN, text.as_bytes()), compressed.into()));
        Some(text)
    }
}

/// Omits the content. The simulator hashes a node's `Debug` output to compare states, and a cache must make no
/// difference there.
impl fmt::Debug for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compression").finish_non_exhaustive()
    }
}

/// The first character of definitions in text form. It tells the forms apart, since unpadded base64 never contains it.
pub(super) const MARK: char = '=';

/// The decimal number at the start of `bytes`, and its length including the colon.
pub(super) fn leading_number(bytes: &[u8]) -> Option<(usize, usize)> {
    let mut number = 0;
    let mut digits = 0;
    loop {
        match *bytes.get(digits)? {
            b':' if digits > 0 => return Some((number, digits + 1)),
            // Eight digits exceed every valid length, and cannot overflow.
            digit @ b'0'..=b'9' if digits < 8 => number = 10 * number + usize::from(digit - b'0'),
            _ => return None,
        }
        digits += 1;
    }
}
