//! Reads the files of Serf or Consul, and merges them as their product does.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::{ImportMode, duplicates, serf};
use crate::daemon::consul::definitions::file::{Entry, Id, Purpose};
use crate::daemon::consul::files::{has_hcl_name, parse};
use crate::daemon::consul::options;
use crate::daemon::loader::file;
use crate::daemon::settings::conversion::Options;
use crate::daemon::settings::sources::RawSettings;
use crate::daemon::settings::{Phase, Product, SettingsError};
use crate::system::files::is_special;

const NO_SCRIPTS: &str = "Consul's files do not allow script checks; set enable_local_script_checks \
                          to true in them, or remove the check";

/// A whole configuration.
pub(crate) struct Files {
    pub product: Product,
    pub paths: Vec<PathBuf>,
    pub options: Options,
    /// The top-level keys that are not known as options of Consul, with their files.
    pub unknown: Vec<(PathBuf, String)>,
    /// The definitions, each with the index of its path.
    entries: Vec<(usize, Entry)>,
}

/// The definitions and the other options of one file.
struct Contents {
    entries: Vec<Entry>,
    options: Vec<(String, Value)>,
}

impl Files {
    /// Reads files, and directories of them.
    pub fn read(
        paths: &[PathBuf],
        product: Option<Product>,
        mode: ImportMode,
    ) -> Result<Self, SettingsError> {
        let mut files = Vec::new();
        for path in paths {
            for file in files_in(path, mode)? {
                let contents = read_file(&file, mode);
                files.push((file, contents));
            }
        }

        let product = product.unwrap_or_else(|| detect(&files, mode));
        // The product is known only now, so the files that it would not read are dropped afterwards.
        files.retain(|(path, contents)| {
            let name = name_of(path);
            // The operator has named this file itself, not only its directory.
            let is_named = paths.contains(path);
            // Editors (`.#`) and macOS (`._`) leave such files. One that cannot be parsed is not configuration.
            let is_stray = contents.is_err() && (name.starts_with(".#") || name.starts_with("._"));
            match product {
                Product::Serf if has_hcl_name(path) => false,
                Product::Serf => is_named || !is_stray,
                // `files_in` ignores the case of the extension, but Consul reads only lower-case ones.
                Product::Consul => is_named || (has_suffix(&name) && !is_stray),
            }
        });

        let mut paths = Vec::new();
        let mut entries = Vec::new();
        let mut options = Vec::new();
        let mut unknown = Vec::new();
        for (index, (path, contents)) in files.into_iter().enumerate() {
            let contents = contents?;
            let keys = contents.options.iter().map(|(key, _)| key);
            let keys = keys.filter(|key| !options::is_known(key));
            unknown.extend(keys.map(|key| (path.clone(), key.clone())));
            paths.push(path);
            entries.extend(contents.entries.into_iter().map(|entry| (index, entry)));
            options.extend(contents.options);
        }
        match product {
            // For Serf, an empty value does not replace an earlier one.
            Product::Serf => options.retain(|(_, value)| value != ""),
            // An option in a section gets a dotted name, such as `ports.dns`.
            Product::Consul => options = options::flatten(options),
        }
        Ok(Files {
            product,
            paths,
            options: merge(options),
            unknown,
            entries,
        })
    }

    pub(super) fn has_commands(&self) -> bool {
        self.entries.iter().any(|(_, entry)| entry.has_command())
    }

    /// The IDs of the services, with their files.
    pub fn services(&self) -> impl Iterator<Item = (&Path, &str)> {
        self.entries
            .iter()
            .filter_map(|(index, entry)| match &entry.id {
                Some(Id::Service(id)) => Some((self.paths[*index].as_path(), id.as_str())),
                _ => None,
            })
    }

    /// Takes the definitions that no later one replaces, with their files.
    pub(super) fn take_definitions(&mut self, notes: &mut Vec<String>) -> Vec<(&Path, Entry)> {
        let entries = self.entries.drain(..);
        let entries = entries.map(|(index, entry)| (self.paths[index].as_path(), entry));
        duplicates::keep_last(entries.collect(), notes)
    }

    /// Moves the usable definitions to `raw`. `allows_commands` decides about script checks if Consul's options do not.
    pub fn link_into(&mut self, raw: &mut RawSettings, allows_commands: bool) {
        let allows_commands = options::allows_commands(&self.options).unwrap_or(allows_commands);

        let mut entries = Vec::new();
        for (path, mut entry) in self.take_definitions(&mut raw.warnings) {
            // A `connect` block for Consul's service mesh is only a warning. Skipping it as unusable would fail a
            // reload, although the service works without it.
            if let Some(reason) = entry.mesh_warning() {
                let label = entry.label.escape_debug();
                raw.warnings
                    .push(format!("{}: ignored {label}: {reason}", path.display()));
                continue;
            }
            // A forbidden check inside a service becomes an unusable entry of its own, so the service itself remains.
            if !allows_commands {
                let refused = entry.refuse_commands(NO_SCRIPTS);
                entries.extend(refused.into_iter().map(|part| (path, part)));
            }
            entries.push((path, entry));
        }
        raw.add_usable(entries);
    }
}

/// Lists a directory's configuration files. That includes hidden ones, because both products read those, and they may
/// hold secrets.
fn files_in(path: &Path, mode: ImportMode) -> Result<Vec<PathBuf>, SettingsError> {
    if !path.is_dir() {
        return Ok(vec![path.into()]);
    }
    let listed = fs::read_dir(path).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> = listed.map_err(|error| file::unreadable(path, &error))?;
    files.retain(|file| has_suffix(&name_of(file).to_ascii_lowercase()) && !file.is_dir());
    files.sort();

    // A linked directory is empty while its host has no services.
    if files.is_empty() && mode == ImportMode::Copy {
        let problem = "directory has no *.json files and no *.hcl files; check the path";
        return Err(SettingsError::file(path.into(), problem));
    }
    Ok(files)
}

fn name_of(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn has_suffix(name: &str) -> bool {
    name.ends_with(".json") || name.ends_with(".hcl")
}

fn read_file(path: &Path, mode: ImportMode) -> Result<Contents, SettingsError> {
    if mode == ImportMode::Link && is_special(path) {
        let problem = "only regular files can be linked; save the text in one";
        return Err(SettingsError::file(path.into(), problem));
    }
    let bytes = file::contents(path, Phase::Startup)?;
    let (entries, rest) = parse(path, &file::decode(path, &bytes)?, Purpose::Import)?;
    let options = rest.into_unread().into_iter();
    let options = options
        .map(|(name, value)| (name.to_ascii_lowercase(), value))
        .collect();
    Ok(Contents { entries, options })
}

/// Guesses the product. It is Consul if there is a sign of Consul, such as HCL or a service, and no option that only
/// Serf has.
fn detect(files: &[(PathBuf, Result<Contents, SettingsError>)], mode: ImportMode) -> Product {
    let readable = || files.iter().flat_map(|(_, contents)| contents);
    let options = || {
        readable()
            .flat_map(|contents| &contents.options)
            .map(|(name, _)| &**name)
    };
    let is_consul = mode == ImportMode::Link
        || files.iter().any(|(path, _)| has_hcl_name(path))
        || readable().any(|contents| !contents.entries.is_empty())
        || options().any(options::is_distinctive);
    if is_consul && !options().any(|option| serf::DISTINCTIVE.contains(&option)) {
        Product::Consul
    } else {
        Product::Serf
    }
}

/// Lists and tags accumulate, and other values replace earlier ones.
fn merge(all: Vec<(String, Value)>) -> Options {
    let mut options = Options::new();
    for (option, value) in all {
        if value.is_null() {
            continue;
        }
        match (options.entry(option).or_default(), value) {
            (Value::Array(earlier), Value::Array(items)) => earlier.extend(items),
            (Value::Object(earlier), Value::Object(tags)) => earlier.extend(tags),
            (earlier, value) => *earlier = value,
        }
    }
    options
}
