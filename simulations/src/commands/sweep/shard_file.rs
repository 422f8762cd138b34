//! The file that one shard of a sweep writes: a JSON header, then a JSON line for each run.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::shard::Shard;
use crate::commands::measurement::{Measurement, RunResult};
use crate::commands::{CommandError, files};

/// The program version. Other versions may generate different runs from the same seeds.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The version in the oldest shards. Those written by 0.2.0 have it too.
const FIRST_VERSION: &str = "0.1.0";
/// The extension of shard files.
const EXTENSION: &str = ".jsonl";
/// The line number of the header, for errors.
pub const HEADER_LINE: usize = 1;

/// The first line, which identifies the sweep and the shard.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The command's name.
    pub sweep: String,
    /// The version of the program that wrote the shard.
    pub(super) version: String,
    /// The shard.
    pub shard: Shard,
    /// The arguments that affect results.
    pub arguments: Value,
}

/// The result of one run, as a line after the header.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<F> {
    run: usize,
    finding: F,
}

/// A shard file whose header has been parsed.
pub struct ShardFile {
    /// The file.
    pub path: PathBuf,
    /// The first line.
    pub header: Header,
    /// The result lines. They stay unparsed, because their type depends on the command in the header.
    lines: Vec<String>,
}

/// The file name for a shard of the command `sweep`.
pub fn name(sweep: &str, shard: Shard) -> String {
    format!("{sweep}-{}-of-{}{EXTENSION}", shard.index, shard.count)
}

/// Whether a file name has the form produced by [`name`].
pub fn is_name(name: &str) -> bool {
    let shard = || {
        let (rest, count) = name.strip_suffix(EXTENSION)?.rsplit_once("-of-")?;
        let (_, index) = rest.rsplit_once('-')?;
        format!("{index}/{count}").parse::<Shard>().ok()
    };
    shard().is_some()
}

/// Atomically writes a shard file into `directory`.
///
/// # Errors
/// The file cannot be written.
pub fn write<M: Measurement>(
    measurement: &M,
    shard: Shard,
    results: &[RunResult<M>],
    directory: &Path,
) -> Result<(), CommandError> {
    let header = json!(Header {
        sweep: M::NAME.to_owned(),
        version: VERSION.to_owned(),
        shard,
        arguments: json!(measurement),
    });
    let mut lines = vec![header];
    for (run, (_, finding)) in shard.run_numbers(usize::MAX).zip(results) {
        lines.push(json!({"run": run, "finding": finding}));
    }

    files::write(
        Some(directory),
        &name(M::NAME, shard),
        &files::lines(&lines),
    )
}

impl ShardFile {
    /// Reads a shard file without parsing its results.
    ///
    /// # Errors
    /// The file is unreadable, or was not written by a known version of `sweep`.
    pub fn read(path: &Path) -> Result<Self, CommandError> {
        let text = files::read(path)?;
        let mut lines = text.lines().map(str::to_owned);
        let first = lines.next().unwrap_or_default();
        let header: Header = serde_json::from_str(&first).map_err(|error| {
            let cause = without_position(&error);
            error_at(
                path,
                HEADER_LINE,
                &format!("invalid sweep header ({cause}); give files written by sweep"),
            )
        })?;

        if !is_readable(&header.version) {
            let text = format!(
                "written by version {}, but this is {VERSION}; merge with the one that wrote it",
                header.version
            );
            return Err(error_at(path, HEADER_LINE, &text));
        }

        Ok(ShardFile {
            path: path.to_owned(),
            header,
            lines: lines.collect(),
        })
    }

    /// Parses the results, in the order of their runs. `run_count` is the size of the whole sweep.
    ///
    /// # Errors
    /// A line is invalid, out of place or missing.
    pub fn findings<M: Measurement>(
        &self,
        run_count: usize,
    ) -> Result<Vec<M::Finding>, CommandError> {
        let shard = self.header.shard;
        let remedy = format!("make it again with sweep --shard {shard}");
        let expected_runs: Vec<usize> = shard.run_numbers(run_count).collect();

        let mut findings = Vec::with_capacity(expected_runs.len());
        for (index, text) in self.lines.iter().enumerate() {
            let line_number = HEADER_LINE + 1 + index;
            let line: Line<M::Finding> = serde_json::from_str(text).map_err(|error| {
                let cause = without_position(&error);
                error_at(
                    &self.path,
                    line_number,
                    &format!("no finding of {} ({cause}); {remedy}", M::NAME),
                )
            })?;
            if expected_runs.get(index) != Some(&line.run) {
                let text = format!("run {} does not belong here; {remedy}", line.run);
                return Err(error_at(&self.path, line_number, &text));
            }
            findings.push(line.finding);
        }

        match expected_runs.get(findings.len()) {
            None => Ok(findings),
            Some(missing) => {
                let text = format!("ends before run {missing}; {remedy}");
                Err(error_at(&self.path, HEADER_LINE + findings.len(), &text))
            }
        }
    }
}

/// Whether `version` is this one, or a release before it.
fn is_readable(version: &str) -> bool {
    let numbers = |version: &str| -> Option<Vec<u32>> {
        let release = version.split('-').next()?;
        release.split('.').map(|part| part.parse().ok()).collect()
    };
    (numbers(FIRST_VERSION)..=numbers(VERSION)).contains(&numbers(version))
}

/// An error at a line of a file.
pub fn error_at(path: &Path, line: usize, cause: &str) -> CommandError {
    CommandError::Usage(format!("{}:{line}: {cause}", path.display()))
}

/// Strips the position from a JSON error, since each value is a single line.
fn without_position(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let end = text.find(" at line ").unwrap_or(text.len());
    text[..end].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_of_every_release_up_to_this_one_are_readable() {
        for version in ["0.1.0", "0.4.0", "0.9.0", VERSION] {
            assert!(is_readable(version), "{version}");
        }
        for version in ["0.0.0", "99.0.0", "x", ""] {
            assert!(!is_readable(version), "{version}");
        }
    }

    #[test]
    fn a_shard_file_is_recognised_by_its_name() {
        let shard = Shard {
            index: 2,
            count: 12,
        };
        assert_eq!(name("detect", shard), "detect-2-of-12.jsonl");
        assert!(is_name(&name("detect", shard)));
        for other in [
            "detect.jsonl",
            "detect-2-of-2.jsonl",
            "detect-2-of-12.jsonl.part",
            "x",
        ] {
            assert!(!is_name(other), "{other}");
        }
    }
}
