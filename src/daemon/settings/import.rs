//! Converts the configuration of Serf or Consul to a rumord configuration file.
//!
//! The result never allows more than the original. A restriction is converted, or else
//! [`Import::refuse`] keeps the result from starting.

mod consul;
mod definitions;
mod duplicates;
mod serf;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::addresses::is_cloud_auto_join;
use super::consul::{has_hcl_name, parse};
use super::error::SettingsError;
use super::keys::{self, Kind};
use super::{Phase, check_text, file, undecided};
use crate::daemon::consul_format::file::{Entry, Purpose};
use crate::daemon::credentials::redact::redact;
use crate::node::DEFAULT_GOSSIP_PORT;

const DATA_DIR: &str = "/var/lib/rumord";
const KEY_FILE: &str = "/etc/rumord/gossip.key";
const TOKEN_FILE: &str = "/etc/rumord/tokens";
const WRONG_TYPE: &str = "the value has the wrong type; correct it and import again";
/// The settings whose defaults may allow more than a value that they reject.
const RESTRICTING: [&str; 7] = [
    "bind",
    "dns",
    "http",
    "http_write_from",
    "tls_cert",
    "tls_client_ca",
    "tls_key",
];

/// The merged options of all files, by lower-case name.
type Options = BTreeMap<String, Value>;

/// The program whose configuration is converted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Product {
    Serf,
    Consul,
}

impl Product {
    pub(crate) fn gossip_port(self) -> u16 {
        match self {
            Product::Serf => 7946,
            Product::Consul => 8301,
        }
    }
}

/// The definitions and the other options of one file.
#[derive(Default)]
struct Contents {
    entries: Vec<Entry>,
    options: Vec<(String, Value)>,
}

/// The result of a conversion.
pub(crate) struct Import {
    product: Product,
    settings: toml::Table,
    /// The decisions that the operator must make before a start, by option.
    decisions: BTreeMap<String, String>,
    /// The options that were dropped or need the operator's attention, one line each.
    pub(crate) notes: Vec<String>,
}

impl Import {
    /// Reads files, and directories of them, and merges them as their product does.
    pub(crate) fn read(paths: &[PathBuf], product: Option<Product>) -> Result<Self, SettingsError> {
        let files = paths.iter().map(|path| files_in(path));
        let files = files.collect::<Result<Vec<_>, _>>()?.concat();
        let mut files = Vec::from_iter(files.iter().map(|path| (path.as_path(), read_file(path))));
        let product = product.unwrap_or_else(|| detect(&files));
        files.retain(|(path, contents)| {
            let is_named = paths.iter().any(|it| it == path);
            // Editors and macOS leave such files, which are not configuration.
            let is_stray =
                contents.is_err() && [".#", "._"].iter().any(|it| name_of(path).starts_with(it));
            match product {
                Product::Serf if has_hcl_name(path) => false,
                Product::Serf => is_named || !is_stray,
                Product::Consul => is_named || (has_suffix(&name_of(path)) && !is_stray),
            }
        });
        if files.is_empty() && product == Product::Consul {
            let problem = "Consul reads only *.json and *.hcl, in lower case; rename the files";
            return Err(SettingsError::file(
                paths.first().cloned().unwrap_or_default(),
                problem,
            ));
        }
        let (mut entries, mut options) = (Vec::new(), Vec::new());
        for (path, contents) in files {
            let contents = contents?;
            entries.extend(contents.entries.into_iter().map(|entry| (path, entry)));
            options.extend(contents.options);
        }
        let mut import = Import {
            product,
            settings: toml::Table::new(),
            decisions: BTreeMap::new(),
            notes: Vec::new(),
        };
        match import.product {
            Product::Serf => {
                // For Serf, an empty value does not replace an earlier one.
                options.retain(|(_, value)| value != "");
                import.convert_serf(merge(options));
            }
            Product::Consul => {
                let options = merge(consul::flatten(options));
                if consul::forbids_commands(&options) && entries.iter().any(|it| it.1.has_command())
                {
                    let decision = "checks could not run commands, but those in this file would; \
                                    allow that, or remove them";
                    import.refuse("enable_local_script_checks", decision);
                }
                import.convert_consul(options);
            }
        }
        import.convert_definitions(entries);
        if let Err(error) = check_text(&import.settings.to_string()) {
            import
                .notes
                .push(format!("the result needs editing: {error}"));
        }
        Ok(import)
    }

    pub(crate) fn to_toml(&self) -> String {
        let Import {
            product, settings, ..
        } = self;
        let decisions = undecided::render(&self.decisions);
        format!("# Converted from a {product:?} configuration.\n\n{decisions}{settings}")
    }

    /// Naming a file that does not exist yet keeps the agent from starting unprotected.
    fn require_key(&mut self, option: &str) {
        if self.settings.contains_key("key_file") {
            return;
        }
        self.set(option, "key_file", KEY_FILE);
        let remedy = format!("put one key from `rumord keygen` in {KEY_FILE} on all hosts");
        self.note(
            option,
            &format!("only a gossip key keeps other hosts out, and keys are not copied; {remedy}"),
        );
    }

    fn require_token(&mut self, option: &str, for_reads: bool) {
        self.set(option, "http_token_file", TOKEN_FILE);
        let mut remedy = format!("put NAME:TOKEN in {TOKEN_FILE}");
        match for_reads {
            true => self.set(option, "http_reads", "authenticated"),
            false => remedy += ", and set http_reads to protect reads",
        }
        self.note(option, &format!("tokens are not copied; {remedy}"));
    }

    /// Keeps the result from starting until the operator has made `decision`.
    fn refuse(&mut self, option: &str, decision: &str) {
        if !self.decisions.contains_key(option) {
            self.decisions.insert(option.into(), decision.into());
            let note = format!("the result will not start until you decide: {decision}");
            self.note(option, &note);
        }
    }

    /// Removes an option that may restrict access, so a value of another type cannot be ignored.
    fn take<T: DeserializeOwned>(&mut self, options: &mut Options, option: &str) -> Option<T> {
        let value = serde_json::from_value(options.remove(option)?).ok();
        if value.is_none() {
            self.refuse(option, WRONG_TYPE);
        }
        value
    }

    /// Sets or appends to the setting `name`, if it accepts `text`.
    fn set(&mut self, option: &str, name: &str, text: &str) {
        let key = keys::all()
            .find(|key| key.name == name)
            .expect("the name of a setting");
        match key.check(text) {
            Err(problem) if RESTRICTING.contains(&name) => {
                return self.refuse(
                    option,
                    &format!("set {name} yourself: {}", redact(&problem)),
                );
            }
            Err(problem) => return self.skip(option, &problem),
            Ok(()) => {}
        }
        let value = match key.takes_addresses() && text.contains(',') {
            true => Vec::from_iter(text.split(',')).into(),
            false => toml::Value::from(text),
        };
        if !matches!(key.kind, Kind::List(_)) {
            self.settings.insert(name.into(), value);
            return;
        }
        let list = self
            .settings
            .entry(key.file_key())
            .or_insert(toml::Value::Array(Vec::new()));
        if let Some(list) = list.as_array_mut().filter(|list| !list.contains(&value)) {
            list.push(value);
        }
    }

    fn set_tag(&mut self, option: &str, key: &str, value: &Value) {
        match value {
            _ if key.contains('=') => self.skip(option, &format!("the key {key:?} contains =")),
            Value::String(text) => self.set(option, "tag", &format!("{key}={text}")),
            _ => self.skip(option, &format!("the value of {key:?} must be a string")),
        }
    }

    /// Replaces the product's default port with rumord's, so that both can run during a migration.
    fn set_address(&mut self, option: &str, name: &str, text: &str) {
        if is_cloud_auto_join(text) {
            return self.set(option, name, text);
        }
        let (product, port) = (self.product, self.product.gossip_port());
        // A join address may be written as NODE/HOST:PORT.
        let address = text
            .rsplit('/')
            .next()
            .filter(|_| name == "join")
            .unwrap_or(text)
            .trim();
        let has_port = address.contains("]:") || address.matches(':').count() == 1;
        match address
            .strip_suffix(&format!(":{port}"))
            .filter(|_| has_port)
        {
            Some(host) => {
                self.set(option, name, &format!("{host}:{DEFAULT_GOSSIP_PORT}"));
                self.note(
                    option,
                    &format!("port {port} becomes {DEFAULT_GOSSIP_PORT}"),
                );
            }
            None => {
                self.set(option, name, address);
                if has_port {
                    self.note(
                        option,
                        &format!("the port is kept; change it to run beside {product:?}"),
                    );
                }
            }
        }
    }

    fn skip(&mut self, option: &str, reason: &str) {
        self.note(option, &format!("not converted: {reason}"));
    }

    fn note(&mut self, option: &str, text: &str) {
        let note = format!("{option}: {text}");
        if self.notes.last() != Some(&note) {
            self.notes.push(note);
        }
    }
}

/// Unlike `--config`, both products read hidden files, which may hold their secrets.
fn files_in(path: &Path) -> Result<Vec<PathBuf>, SettingsError> {
    if !path.is_dir() {
        return Ok(vec![path.into()]);
    }
    let listed = fs::read_dir(path).and_then(|all| all.map(|it| Ok(it?.path())).collect());
    let mut files: Vec<PathBuf> = listed.map_err(|error| file::unreadable(path, &error))?;
    files.retain(|file| has_suffix(&name_of(file).to_ascii_lowercase()) && !file.is_dir());
    files.sort();
    if files.is_empty() {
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

fn read_file(path: &Path) -> Result<Contents, SettingsError> {
    let bytes = file::contents(path, Phase::Startup)?;
    if bytes.trim_ascii().is_empty() {
        return Ok(Contents::default());
    }
    let (entries, rest) = parse(path, file::decode(path, &bytes)?, Purpose::Import)?;
    let options = rest.into_unread().into_iter();
    let options = options
        .map(|(name, value)| (name.to_ascii_lowercase(), value))
        .collect();
    Ok(Contents { entries, options })
}

/// Files are Consul's if something in them is, and nothing is Serf's.
fn detect(files: &[(&Path, Result<Contents, SettingsError>)]) -> Product {
    let readable = || files.iter().flat_map(|(_, contents)| contents);
    let options = || readable().flat_map(|it| &it.options).map(|it| &*it.0);
    let is_consul = files.iter().any(|(path, _)| has_hcl_name(path))
        || readable().any(|it| !it.entries.is_empty())
        || options().any(consul::is_distinctive);
    match is_consul && !options().any(|it| serf::DISTINCTIVE.contains(&it)) {
        true => Product::Consul,
        false => Product::Serf,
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
