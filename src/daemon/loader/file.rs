//! Settings from files and directories of them.
//!
//! TOML files hold rumord's settings. JSON and HCL files hold *definitions* of services and checks in Consul's format.
//! The agent warns of a directory's entries that have any other extension, unless they are hidden.

pub(super) mod services;

use std::borrow::Cow;
use std::ffi::OsString;
use std::io::Read;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::daemon::consul::files;
use crate::daemon::settings::error::Location;
use crate::daemon::settings::sources::{RawSettings, Value};
use crate::daemon::settings::{
    Key, Kind, Phase, Profile, SettingsError, bulk, keys, suggest, targets, undecided,
};
use crate::member::metadata::tags::KEY_BYTES_MAX;
use crate::member::{INSTANCES_MAX, TAGS_MAX};
use crate::system::files::is_special;
use crate::util::text::{self, Lines, Malformed};

/// Maximum size of one file, so that a wrong path cannot exhaust memory.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The files that are read from a directory.
const SUFFIXES: [&str; 3] = [".toml", ".json", ".hcl"];

/// Reads and merges `paths` in order. A directory stands for its `*.toml`, `*.json` and `*.hcl`
/// files. `overrides` replace what they set.
pub(crate) fn read(
    paths: impl IntoIterator<Item = impl AsRef<Path>>,
    phase: Phase,
    overrides: &RawSettings,
) -> Result<RawSettings, SettingsError> {
    let mut raw = RawSettings::default();
    let mut optional = Vec::new();
    for path in paths {
        let path = path.as_ref();
        let (files, skipped) = expand(path).map_err(|error| unreadable(path, &error))?;
        if files.is_empty() || !skipped.is_empty() {
            let problem = match &skipped[..] {
                [] => "directory has no files".into(),
                names => format!("skipped {names:?}"),
            };
            raw.warnings.push(format!(
                "{}: {problem}; only *.toml, *.json and *.hcl files are read",
                path.display()
            ));
        }

        for file in files {
            // An HCL file that is only found in a directory may be Consul's own, such as `consul.hcl`. Its problems are
            // warnings, and it is read last, so that its definitions can be checked against all the settings.
            if file != path && files::has_hcl_name(&file) {
                optional.push(file);
            } else {
                merge(&file, phase, &mut raw)?;
            }
        }
    }

    let mut raw = raw.overridden_by(overrides.clone());
    if !optional.is_empty() {
        merge_optional(&optional, phase, &mut raw);
    }
    Ok(raw)
}

fn merge(path: &Path, phase: Phase, raw: &mut RawSettings) -> Result<(), SettingsError> {
    let bytes = contents(path, phase)?;
    let text = &decode(path, &bytes)?;
    File::new(path, text).merge_into(raw)
}

/// Adds the usable services and checks in the HCL `files` that were found in a directory, and warns about the others.
fn merge_optional(files: &[PathBuf], phase: Phase, raw: &mut RawSettings) {
    let mut entries = Vec::new();
    for path in files {
        let bytes = contents(path, phase);
        let text = bytes
            .as_ref()
            .map_err(Clone::clone)
            .and_then(|bytes| decode(path, bytes));
        match text.and_then(|text| files::read(path, &text, &mut raw.warnings)) {
            Ok(found) => entries.extend(found.into_iter().map(|entry| (path.as_path(), entry))),
            Err(error) => {
                raw.skip_file(path, &text::decode_lossy(&bytes.unwrap_or_default()), error)
            }
        }
    }
    raw.add_usable(entries);
}

/// Parses `text` as if it were the file at `path`.
pub(crate) fn parse(path: &Path, text: &str) -> Result<RawSettings, SettingsError> {
    let mut raw = RawSettings::default();
    File::new(path, text).merge_into(&mut raw)?;
    Ok(raw)
}

/// Lists a directory's files with one of the [`SUFFIXES`], and the names of its other entries, both
/// sorted. Hidden files, such as editors' lock files, are in neither list.
fn expand(path: &Path) -> io::Result<(Vec<PathBuf>, Vec<OsString>)> {
    if !path.is_dir() {
        return Ok((vec![path.into()], Vec::new()));
    }

    let mut files = Vec::new();
    let mut skipped = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_ascii_lowercase();
        if name.starts_with('.') {
            continue;
        }
        if SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) && !entry.path().is_dir() {
            files.push(entry.path());
        } else {
            skipped.push(entry.file_name());
        }
    }

    files.sort();
    skipped.sort();
    Ok((files, skipped))
}

/// Reads a file. A reload refuses a pipe, which is already drained, and an empty file, which may be in the middle of a
/// rewrite. Either would reset every setting to its default.
pub(super) fn contents(path: &Path, phase: Phase) -> Result<Vec<u8>, SettingsError> {
    let reject = |problem| Err(SettingsError::file(path.into(), problem));
    if phase == Phase::Reload && is_special(path) {
        return reject("only regular files can be reloaded; restart the agent");
    }
    let Some(bytes) = read_within_limit(path).map_err(|error| unreadable(path, &error))? else {
        return reject("file is larger than 16 MiB; check the path");
    };
    if phase == Phase::Reload && bytes.is_empty() {
        return reject(
            "file is empty; finish writing it, or add a comment ({} in JSON), and reload again",
        );
    }
    Ok(bytes)
}

/// `None` if the file is too large. The size of a pipe shows only when it is read.
fn read_within_limit(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = fs::File::open(path)?;
    if file.metadata()?.len() > FILE_BYTES_MAX {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    let length = file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    Ok((length as u64 <= FILE_BYTES_MAX).then_some(bytes))
}

pub(crate) fn unreadable(path: &Path, error: &io::Error) -> SettingsError {
    SettingsError::unreadable(path.into(), error)
}

/// Decodes a file, and refuses a text whose parsing would take too much memory.
pub(super) fn decode<'a>(path: &Path, bytes: &'a [u8]) -> Result<Cow<'a, str>, SettingsError> {
    let text = text::decode(bytes).map_err(|Malformed(text)| {
        let line = text::malformed_lines(&text)
            .next()
            .map_or(1, |(number, _)| number);
        SettingsError::at(
            &Location::Line(path.into(), line),
            text::INVALID_ENCODING.into(),
        )
    })?;
    bulk::check_file(&text).map_err(|excess| File::new(path, &text).refuse(excess))?;
    Ok(text)
}

/// Refuses a list of over twice its limit at once, because validating each item would take seconds. A smaller excess is
/// left to the validation, whose error is more precise.
fn refuse_huge_list(key: &Key, count: usize) -> Result<(), String> {
    let limit = match key.name {
        "tag" => TAGS_MAX,
        "service" => INSTANCES_MAX,
        _ => return Ok(()),
    };
    (count <= 2 * limit)
        .ok_or_else(|| format!("{count} entries exceed the limit of {limit}; remove some"))
}

/// Looks up a setting by its name in a file.
fn find(name: &str) -> Result<&'static Key, String> {
    match keys::all().find(|key| key.file_key() == name) {
        Some(key) if key.kind != Kind::OutsideFiles => Ok(key),
        Some(key) => Err(format!(
            "{name} cannot be set in a file; use {}",
            key.flag()
        )),
        None => Err(unknown(name)),
    }
}

fn unknown(name: &str) -> String {
    let known = keys::all()
        .filter(|key| key.kind != Kind::OutsideFiles)
        .map(Key::file_key)
        .chain(["handler", "webhook"]);
    match suggest::nearest(name, known) {
        Some(near) => format!("unknown key {name:?}; did you mean {near}?"),
        None => format!("unknown key {name:?}; `rumord config default` lists all keys"),
    }
}

struct File<'a> {
    path: &'a Path,
    text: &'a str,
    lines: Lines<'a>,
}

impl<'a> File<'a> {
    fn new(path: &'a Path, text: &'a str) -> Self {
        let lines = Lines::of(text);
        File { path, text, lines }
    }

    fn refuse(&self, bulk::Excess { offset, problem }: bulk::Excess) -> SettingsError {
        SettingsError::at(&self.place(offset..offset), problem)
    }

    /// Validates the values in line order and merges them into those of earlier files.
    fn merge_into(&self, raw: &mut RawSettings) -> Result<(), SettingsError> {
        // JSON and HCL files hold Consul's definitions. JSON is also recognized by its brace, with which TOML never
        // starts, because a pipe or a deployment tool's temporary copy may have any name.
        if files::describes(self.path) || self.text.trim_start().starts_with('{') {
            let entries = files::read(self.path, self.text, &mut raw.warnings)?;
            return entries
                .iter()
                .try_for_each(|entry| files::add(self.path, entry, raw));
        }

        let table = DeTable::parse(self.text).map_err(|error| self.syntax_error(&error))?;
        let mut entries: Vec<_> = table.get_ref().iter().collect();
        entries.sort_by_key(|(name, _)| name.span().start);

        for (name, value) in entries {
            // The import from Serf or Consul writes this key for an option that it cannot convert safely. It keeps the
            // agent from starting until the operator has decided what replaces that option.
            if name.get_ref() == undecided::KEY {
                let problem = undecided::problem(value.get_ref());
                return Err(SettingsError::at(&self.place(name.span()), problem));
            }
            // These are the tables of handlers and webhooks.
            if targets::describes(name.get_ref()) {
                let source = targets::Source {
                    kind: name.get_ref(),
                    place: |span| self.place(span),
                };
                source.read(value, &mut raw.recipients)?;
                continue;
            }
            if services::describes(name.get_ref(), value) {
                services::read(name.get_ref(), value, |span| self.place(span), raw)?;
                continue;
            }

            let key = find(name.get_ref())
                .map_err(|problem| SettingsError::at(&self.place(name.span()), problem))?;
            let values = self.values(key, value)?;
            refuse_huge_list(key, values.len())
                .map_err(|problem| key.error(&self.place(name.span()), &problem))?;
            let before = self.text.get(..name.span().start).unwrap_or_default();
            let is_table_header = before.trim_end_matches(' ').ends_with('[');
            if is_table_header {
                raw.warnings.extend(
                    values
                        .iter()
                        .filter_map(|value| misplaced_setting(key, value)),
                );
            }
            raw.merge(key, values)?;
        }
        Ok(())
    }

    /// Adds a remedy for the look-alike characters that pasted text often has, or else for another format.
    fn syntax_error(&self, error: &toml::de::Error) -> SettingsError {
        let span = error.span().unwrap_or_default();
        let line = self.text.lines().nth(self.lines.number_at(span.start) - 1);
        let hint = line
            .unwrap_or_default()
            .chars()
            .find_map(|character| match character {
                '\u{a0}' | '\u{200b}' | '\u{202f}' => Some("; remove the non-ASCII space"),
                '‘' | '’' | '“' | '”' => {
                    Some("; replace the curly quotes with straight ones")
                }
                _ => None,
            })
            .unwrap_or(if files::has_extension(self.path, "toml") {
                ""
            } else {
                "; a file must be TOML or JSON unless it has the extension .hcl"
            });
        let problem = format!("invalid TOML: {}{hint}", error.message());
        SettingsError::at(&self.place(span), problem)
    }

    fn place(&self, span: Range<usize>) -> Location {
        Location::Line(self.path.into(), self.lines.number_at(span.start))
    }

    /// Converts a TOML value to the equivalent flag values.
    fn values(&self, key: &Key, value: &Spanned<DeValue<'_>>) -> Result<Vec<Value>, SettingsError> {
        match (key.kind, value.get_ref()) {
            (Kind::List(_), DeValue::Array(items)) => {
                items.iter().map(|item| self.scalar(key, item)).collect()
            }
            (Kind::List(_), DeValue::Table(table)) if key.takes_pairs() => {
                self.pairs(key, "", table)
            }
            // Such a setting is one comma-separated value, but a file may write it as an array.
            (_, DeValue::Array(items)) if key.takes_addresses() => {
                let texts = items.iter().map(|item| Ok(self.scalar(key, item)?.text));
                let texts = texts.collect::<Result<Vec<_>, SettingsError>>()?;
                Ok(vec![Value {
                    text: texts.join(","),
                    place: self.place(value.span()),
                }])
            }
            _ => Ok(vec![self.scalar(key, value)?]),
        }
    }

    fn scalar(&self, key: &Key, value: &Spanned<DeValue<'_>>) -> Result<Value, SettingsError> {
        let text = match (value.get_ref(), key.kind) {
            (DeValue::String(text), _) => text.to_string(),
            (DeValue::Integer(number), Kind::Number) => decimal(number),
            (DeValue::Float(number), Kind::Number) => number.as_str().into(),
            (DeValue::Integer(_) | DeValue::Float(_), Kind::Text) => self.literal(value),
            (DeValue::Boolean(_), Kind::Choice(_)) => self.literal(value),
            // `dns = false` disables a listener, like `dns = "off"`.
            (DeValue::Boolean(false), _) if key.takes_addresses() => "off".into(),
            _ => return Err(self.wrong_type(key, value)),
        };
        Ok(Value {
            text,
            place: self.place(value.span()),
        })
    }

    /// Converts a table to `KEY=VALUE` items. TOML parses `app.version = 2` as a nested table, so
    /// nested keys are joined with dots again.
    fn pairs(
        &self,
        key: &Key,
        prefix: &str,
        table: &DeTable<'_>,
    ) -> Result<Vec<Value>, SettingsError> {
        let mut pairs = Vec::new();
        for (name, value) in table {
            let place = self.place(name.span());
            let name = format!("{prefix}{}", name.get_ref());
            if name.contains('=') {
                let reason = format!("invalid key {name:?}: it must not contain \"=\"");
                return Err(key.error(&place, &reason));
            }
            let text = match value.get_ref() {
                DeValue::Table(nested) if key.name == "tag" => {
                    // Each nested key would get a copy of this prefix, so a long one could exhaust memory.
                    if name.len() > KEY_BYTES_MAX {
                        let reason =
                            format!("a key is longer than {KEY_BYTES_MAX} bytes; shorten it");
                        return Err(key.error(&place, &reason));
                    }
                    pairs.extend(self.pairs(key, &format!("{name}."), nested)?);
                    continue;
                }
                DeValue::Table(_) | DeValue::Array(_) => return Err(self.wrong_type(key, value)),
                DeValue::String(text) => format!("{name}={text}"),
                _ => format!("{name}={}", self.literal(value)),
            };
            pairs.push(Value { text, place });
        }
        Ok(pairs)
    }

    /// An unquoted value exactly as written, so that `1.10` does not become `1.1`.
    fn literal(&self, value: &Spanned<DeValue<'_>>) -> String {
        self.text.get(value.span()).unwrap_or_default().into()
    }

    fn wrong_type(&self, key: &Key, value: &Spanned<DeValue<'_>>) -> SettingsError {
        let name = key.file_key();
        let kind = value.get_ref().type_str();
        let reason = format!("unexpected {kind}; write it like {name} = {}", sample(key));
        key.error(&self.place(value.span()), &reason)
    }
}

/// Warns of a setting written below a header such as `[tags]`, where TOML makes it a tag.
fn misplaced_setting(table: &Key, value: &Value) -> Option<String> {
    let name = find(value.item_key()).ok()?.file_key();
    let place = &value.place;
    let table = table.file_key();
    Some(format!(
        "{place}: {name} is part of [{table}], not a setting; move it above [{table}], or write \
         {table} = {{ ... }} if this is intended"
    ))
}

/// TOML also has hexadecimal, octal and binary numbers.
fn decimal(number: &toml::de::DeInteger<'_>) -> String {
    i128::from_str_radix(number.as_str(), number.radix())
        .map_or_else(|_| number.to_string(), |value| value.to_string())
}

/// The default of `key` in TOML syntax, or an example if it has no default.
pub(super) fn sample(key: &Key) -> String {
    let text = key
        .default_text(Profile::Lan)
        .unwrap_or_else(|| key.example.into());
    match key.kind {
        Kind::Number => text,
        Kind::List(_) => format!("[{}]", toml::Value::from(text)),
        _ => toml::Value::from(text).to_string(),
    }
}
