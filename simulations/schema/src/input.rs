//! Input files, and errors that name a line in them.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;

use serde::de::DeserializeOwned;

/// Maximum file size, so that a wrong path cannot exhaust memory.
const BYTES_MAX: u64 = 256 << 20;

/// Decodes UTF-8, or UTF-16 after a byte order mark, which Windows PowerShell writes. The mark is removed.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    match encoding_rs::UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => Err(io::Error::other("invalid encoding; save it as UTF-8")),
    }
}

/// A text file and its name for messages.
pub struct Input {
    pub name: String,
    pub text: String,
}

impl Input {
    /// Reads a file in an encoding that [`decode`] accepts.
    pub fn read(path: &Path) -> Result<Self, String> {
        let name = path.display().to_string();
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| format!("{name}: cannot be read ({error}); check the path"))?;
        if bytes.len() as u64 > BYTES_MAX {
            return Err(format!("{name}: larger than 256 MiB; check the path"));
        }
        let text = decode(&bytes).map_err(|error| format!("{name}: {error}"))?;
        Ok(Input { name, text })
    }

    /// Parses the file as TOML.
    pub fn toml<T: DeserializeOwned>(&self) -> Result<T, String> {
        toml::from_str(&self.text)
            .map_err(|error| self.error(error.span().unwrap_or_default(), error.message()))
    }

    /// Prefixes `problem` with the file and the line at which `span` starts.
    pub fn error(&self, span: Range<usize>, problem: impl Display) -> String {
        let line = 1 + self
            .text
            .bytes()
            .take(span.start)
            .filter(|&byte| byte == b'\n')
            .count();
        format!("{}:{line}: {problem}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        for bytes in [
            &b"\xef\xbb\xbf\xc3\xbc"[..],
            b"\xff\xfe\xfc\0",
            b"\xfe\xff\0\xfc",
        ] {
            assert_eq!(decode(bytes).unwrap(), "ü", "{bytes:?}");
        }
        let error = decode(b"\xfc").unwrap_err().to_string();
        assert!(error.contains("save it as UTF-8"), "{error}");
    }
}
