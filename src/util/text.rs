//! Decodes the text of files and requests, and shortens messages that quote it.

use std::borrow::Cow;

/// The cause and the remedy for a file that is [`Malformed`].
pub(crate) const INVALID_ENCODING: &str = "invalid encoding; save the file as UTF-8";

/// Stands for the part of a message that [`shorten`] has left out.
pub(crate) const ELLIPSIS: char = '…';
/// A longer message is shortened to its first and last bytes, enough for a cause and a remedy.
const MESSAGE_BYTES_MAX: usize = 4096;
const HEAD_BYTES: usize = 160;
const TAIL_BYTES: usize = 400;
/// The number of bytes that share an entry of [`Lines`].
const BLOCK_BYTES: usize = 256;

/// Text with U+FFFD in place of its invalid bytes. No value may be taken from a line that has one.
#[derive(Debug, PartialEq)]
pub(crate) struct Malformed(pub(crate) String);

/// Decodes UTF-8, or UTF-16 after a byte order mark, which Windows PowerShell writes. The mark is removed.
pub(crate) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Malformed> {
    // This call follows a byte order mark by itself. Its last result tells whether there were invalid bytes.
    match encoding_rs::UTF_8.decode(bytes) {
        (text, _, false) => Ok(text),
        (text, _, true) => Err(Malformed(text.into_owned())),
    }
}

/// Like [`decode`], for a format that ignores parts of the text.
pub(crate) fn decode_lossy(bytes: &[u8]) -> String {
    decode(bytes).map_or_else(|Malformed(text)| text, Cow::into_owned)
}

/// The lines of `text` that had invalid bytes, with their numbers from 1.
pub(crate) fn malformed_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = (1..).zip(text.lines());
    lines.filter(|(_, line)| line.contains(char::REPLACEMENT_CHARACTER))
}

/// Leaves out the middle of a message that quotes long input. The cause is at its start, and the
/// remedy at its end.
pub(crate) fn shorten(message: &str) -> String {
    if message.len() <= MESSAGE_BYTES_MAX {
        return message.to_owned();
    }
    let head = &message[..message.floor_char_boundary(HEAD_BYTES)];
    let tail = &message[message.floor_char_boundary(message.len() - TAIL_BYTES)..];
    let omitted = message.len() - head.len() - tail.len();
    format!("{head}{ELLIPSIS}({omitted} bytes omitted){ELLIPSIS}{tail}")
}

/// Finds the line of an offset without reading the text from its start.
pub(crate) struct Lines<'a> {
    text: &'a [u8],
    /// The line in which each block starts. An entry per line could take more memory than the text.
    blocks: Vec<usize>,
}

impl<'a> Lines<'a> {
    pub(crate) fn of(text: &'a str) -> Self {
        let text = text.as_bytes();
        let mut blocks = vec![1];
        let mut line = 1;
        for block in text.as_chunks::<BLOCK_BYTES>().0 {
            line += line_breaks(block);
            blocks.push(line);
        }
        Lines { text, blocks }
    }

    /// The number, from 1, of the line that contains `offset`.
    pub(crate) fn number_at(&self, offset: usize) -> usize {
        let offset = offset.min(self.text.len());
        let block = offset / BLOCK_BYTES;
        self.blocks[block] + line_breaks(&self.text[block * BLOCK_BYTES..offset])
    }
}

fn line_breaks(text: &[u8]) -> usize {
    text.iter().filter(|&&byte| byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_keeps_its_cause_and_remedy() {
        let message = |count| format!("invalid name {:?}; shorten it", "€".repeat(count));
        assert_eq!(shorten(&message(1000)), message(1000));

        let short = shorten(&message(1_000_000));
        assert!(short.len() < 600, "{short}");
        assert!(short.starts_with("invalid name \"€") && short.ends_with("€\"; shorten it"));
    }

    #[test]
    fn lines_are_counted_across_blocks() {
        for length in [0, 1, BLOCK_BYTES, 3 * BLOCK_BYTES + 1] {
            let text = &"ab\n\nc".repeat(length)[..length];
            let lines = Lines::of(text);
            for offset in 0..length + 2 {
                let before = &text[..offset.min(length)];
                assert_eq!(lines.number_at(offset), before.split('\n').count());
            }
        }
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        for bytes in [
            &b"a\xc3\xbc"[..],
            b"\xef\xbb\xbfa\xc3\xbc",
            b"\xff\xfea\0\xfc\0",
            b"\xfe\xff\0a\0\xfc",
        ] {
            assert_eq!(decode(bytes), Ok("aü".into()), "{bytes:?}");
        }
    }

    #[test]
    fn latin_1_and_truncated_utf_16_are_malformed() {
        for bytes in [&b"a\n\xfc"[..], b"\xff\xfea\0\n\0b"] {
            let Malformed(text) = decode(bytes).unwrap_err();
            assert!(malformed_lines(&text).eq([(2, "\u{fffd}")]), "{text:?}");
        }
    }
}
