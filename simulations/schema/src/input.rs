//! Input files, and errors that name a line in them.

use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::ops::Range;
use std::path::Path;

use serde::de::DeserializeOwned;

/// Maximum file size, so that a wrong path cannot exhaust memory.
const BYTES_MAX: u64 = 256 << 20;

/// A text file and its name for messages.
pub struct Input {
    pub name: String,
    pub text: String,
}

impl Input {
    /// Reads UTF-8, or the UTF-16 that PowerShell writes when it redirects output.
    pub fn read(path: &Path) -> Result<Self, String> {
        let name = path.display().to_string();
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| format!("{name}: cannot be read ({error}); check the path"))?;
        if bytes.len() as u64 > BYTES_MAX {
            return Err(format!("{name}: larger than 256 MiB; check the path"));
        }
        let text = if bytes.starts_with(&[0xff, 0xfe]) {
            let units = bytes
                .as_chunks()
                .0
                .iter()
                .map(|&unit| u16::from_le_bytes(unit));
            char::decode_utf16(units).map(Result::ok).collect()
        } else {
            String::from_utf8(bytes).ok()
        };
        let text = text.ok_or_else(|| format!("{name}: invalid encoding; save it as UTF-8"))?;
        let text = text.trim_start_matches('\u{feff}').to_owned();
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
