//! Files that commands write into the directory of `--out`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::CommandError;

/// Creates `directory` up front, so that a permission error does not waste a long run.
pub fn prepare(directory: Option<&Path>) -> Result<(), CommandError> {
    let directory = match directory {
        Some(page) if is_page(page) => page.parent(),
        other => other,
    };
    match directory {
        Some(path) => fs::create_dir_all(path).map_err(file_error(path)),
        None => Ok(()),
    }
}

/// Whether `--out` names an HTML file instead of a directory.
pub fn is_page(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension == "html")
        && !path.is_dir()
}

/// Atomically writes the file `name` in `directory`. Does nothing without a directory.
pub fn write(directory: Option<&Path>, name: &str, text: &str) -> Result<(), CommandError> {
    let Some(directory) = directory else {
        return Ok(());
    };
    fs::create_dir_all(directory).map_err(file_error(directory))?;

    let path = directory.join(name);
    let temporary = directory.join(format!("{name}.part"));
    write_synced(&temporary, text).map_err(file_error(&temporary))?;
    fs::rename(&temporary, &path).map_err(file_error(&path))
}

/// Writes and syncs a file, so that a later rename cannot overtake the data.
fn write_synced(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = fs::File::create(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn file_error(path: &Path) -> impl FnOnce(std::io::Error) -> CommandError {
    let path = path.to_owned();
    move |error| CommandError::File(path, error)
}

/// Formats `values` as JSON Lines.
pub fn lines(values: &[Value]) -> String {
    values.iter().map(|value| format!("{value}\n")).collect()
}

/// Writes `records` to `{stem}.jsonl` and `{stem}.csv`.
pub fn export(directory: Option<&Path>, stem: &str, records: &[Value]) -> Result<(), CommandError> {
    if directory.is_none() {
        return Ok(());
    }
    write(directory, &format!("{stem}.jsonl"), &lines(records))?;
    write(directory, &format!("{stem}.csv"), &csv(records)?)
}

/// Replaces the figures at these JSON `pointers` with null. Objects keep their keys, and so their CSV columns.
pub fn blank(record: &mut Value, pointers: &[&str]) {
    fn clear(value: &mut Value) {
        match value {
            Value::Object(fields) => fields.values_mut().for_each(clear),
            _ => *value = Value::Null,
        }
    }

    for pointer in pointers {
        if let Some(value) = record.pointer_mut(pointer) {
            clear(value);
        }
    }
}

/// Formats records as CSV. Nested objects become columns such as `deaths.mistakes`.
pub fn csv(records: &[Value]) -> std::io::Result<String> {
    let rows: Vec<BTreeMap<String, String>> = records
        .iter()
        .map(|record| flatten("", record).into_iter().collect())
        .collect();
    let columns: BTreeSet<&String> = rows.iter().flat_map(BTreeMap::keys).collect();

    let mut writer = csv::Writer::from_writer(Vec::new());
    if !columns.is_empty() {
        writer.write_record(&columns)?;
    }
    for row in &rows {
        writer.write_record(
            columns
                .iter()
                .map(|&name| row.get(name).map_or("", String::as_str)),
        )?;
    }
    writer.flush()?;
    Ok(String::from_utf8_lossy(writer.get_ref()).into_owned())
}

/// The CSV cells of `value`, as column name and text. An object yields a cell for each leaf.
fn flatten(column: &str, value: &Value) -> Vec<(String, String)> {
    let text = match value {
        Value::Object(fields) => {
            let dot = if column.is_empty() { "" } else { "." };
            return fields
                .iter()
                .flat_map(|(key, value)| flatten(&format!("{column}{dot}{key}"), value))
                .collect();
        }
        Value::Null => String::new(),
        // A spreadsheet would evaluate such text as a formula.
        Value::String(text) if text.starts_with(['=', '+', '-', '@']) => format!("'{text}"),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    vec![(column.to_owned(), text)]
}

/// Reads a text file.
pub fn read(path: &Path) -> Result<String, CommandError> {
    fs::read(path)
        .and_then(|bytes| rumord_scenario::decode(&bytes))
        .map_err(file_error(path))
}

/// The sorted entries of a directory.
pub fn list(directory: &Path) -> Result<Vec<PathBuf>, CommandError> {
    let entries = fs::read_dir(directory).map_err(file_error(directory))?;
    let paths = entries.map(|entry| Ok(entry?.path()));
    let mut paths: Vec<PathBuf> = paths
        .collect::<Result<_, _>>()
        .map_err(file_error(directory))?;
    paths.sort();
    Ok(paths)
}
