//! Names the cause of a syntax error that the parser of the expected format cannot see.

use std::path::Path;

use serde::de::IgnoredAny;

use super::error::{Location, SettingsError};
use crate::daemon::consul_format::Fields;

/// Reports a comment, if that is the first error of `text` as JSON.
pub(super) fn json_comment(path: &Path, text: &str) -> Option<SettingsError> {
    let text = text.trim_start_matches('\u{feff}');
    let error = serde_json::from_str::<IgnoredAny>(text).err()?;
    let line = text.lines().nth(error.line().checked_sub(1)?)?;
    let rest = line.get(error.column().checked_sub(1)?..)?;
    let is_comment = ["//", "/*", "#"].iter().any(|it| rest.starts_with(it));
    (error.is_syntax() && is_comment).then(|| {
        let problem = "invalid JSON: comments are not allowed; remove this one";
        SettingsError::at(&Location::Line(path.into(), error.line()), problem.into())
    })
}

/// Whether a file that is not valid TOML was meant to be JSON.
pub(super) fn resembles_json(path: &Path, text: &str) -> bool {
    let is_content = |line: &&str| !line.is_empty() && !line.starts_with(['#', '/', '*']);
    let first = text.lines().map(str::trim).find(is_content);
    has_extension(path, "json") || first.is_some_and(|line| line.starts_with('{'))
}

/// A remedy for a file that is not valid TOML because it has another format.
pub(super) fn other_format(path: &Path, text: &str) -> Option<&'static str> {
    let opens_block = |line: &str| line.trim_end().ends_with('{') && !line.contains('=');
    if has_extension(path, "yaml") || has_extension(path, "yml") {
        Some("; YAML is not supported, so write the settings in TOML")
    } else if text.lines().any(opens_block) && Fields::parse_hcl(text).is_ok() {
        Some("; if this is HCL, give the file the extension .hcl")
    } else {
        None
    }
}

pub(super) fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension()
        .is_some_and(|it| it.eq_ignore_ascii_case(extension))
}
