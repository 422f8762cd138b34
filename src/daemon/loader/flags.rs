//! Settings from the command line: every setting (a `Key`) becomes a clap argument.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::{PossibleValue, StringValueParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueHint};

use crate::daemon::settings::error::Location;
use crate::daemon::settings::sources::{RawSettings, Value};
use crate::daemon::settings::{Key, Kind, Profile, SettingsError, keys};

/// The flags of `rumord agent`. Each value has been validated on its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flags(BTreeMap<&'static str, Vec<String>>);

impl Flags {
    /// Nothing but `--config` for each of `paths`.
    pub(crate) fn of_config(paths: &[PathBuf]) -> Self {
        let paths = paths.iter().map(|path| path.display().to_string());
        Flags([("config", paths.collect())].into())
    }

    /// The values of `--config`.
    pub(crate) fn config_paths(&self) -> &[String] {
        self.0.get("config").map_or(&[], Vec::as_slice)
    }

    /// The value of the flag that overrides the variable `name`.
    pub(crate) fn overriding(&self, name: &str) -> Option<&String> {
        let key = keys::all().find(|key| key.variable() == name)?;
        self.0.get(key.name)?.last()
    }

    /// The values with their flags as locations, ready to be merged with the other sources.
    pub(crate) fn raw(&self) -> Result<RawSettings, SettingsError> {
        let mut raw = RawSettings::default();
        for key in keys::all() {
            for text in self.0.get(key.name).into_iter().flatten() {
                let value = Value {
                    text: text.clone(),
                    place: Location::Flag(key.flag()),
                };
                raw.add(key, value)?;
            }
        }
        Ok(raw)
    }
}

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        command.args(keys::all().map(arg))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Flags::default();
        flags.update_from_arg_matches(matches)?;
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for key in keys::all() {
            if let Some(texts) = matches.get_many::<String>(key.name) {
                let mut texts = Vec::from_iter(texts.cloned());
                // A setting with listen addresses is one comma-separated value, but its flag may be repeated.
                if key.takes_addresses() {
                    texts = vec![texts.join(",")];
                }
                self.0.insert(key.name, texts);
            }
        }
        Ok(())
    }
}

fn arg(key: &'static Key) -> Arg {
    let action = match key.kind {
        // `OutsideFiles` is the kind of `--config`, which may be repeated too.
        Kind::List(_) | Kind::OutsideFiles => ArgAction::Append,
        _ if key.takes_addresses() => ArgAction::Append,
        _ => ArgAction::Set,
    };
    let arg = Arg::new(key.name)
        .long(key.long())
        .value_name(key.value_name)
        .help(help(key))
        .hide_short_help(true)
        .help_heading(key.heading)
        .action(action)
        .value_parser(KeyParser(key))
        .value_hint(value_hint(key));
    match key.kind {
        // A switch without a value means "on".
        Kind::Choice(["on", ..]) => arg.num_args(0..=1).default_missing_value("on"),
        _ => arg,
    }
}

/// Validates a flag with the same parser, and the same messages, as variables and files.
#[derive(Clone)]
struct KeyParser(&'static Key);

impl TypedValueParser for KeyParser {
    type Value = String;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
    ) -> Result<String, clap::Error> {
        let text = StringValueParser::new().parse_ref(command, arg, value)?;
        self.0.check(&text).map_err(|reason| {
            let message = format!("{}: {reason}", self.0.flag());
            clap::Error::raw(ErrorKind::ValueValidation, message)
        })?;
        Ok(text)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        match self.0.kind {
            Kind::Choice(words) => Some(Box::new(words.iter().map(PossibleValue::new))),
            _ => None,
        }
    }
}

fn value_hint(key: &Key) -> ValueHint {
    match key.value_name {
        "FILE" => ValueHint::FilePath,
        "PATH" => ValueHint::AnyPath,
        "DIR" => ValueHint::DirPath,
        _ => ValueHint::Other,
    }
}

fn help(key: &Key) -> String {
    let mut text = key.help.to_owned();
    if matches!(key.kind, Kind::List(_)) {
        text += ". May be repeated";
    }
    if let Some(default) = key.default_text(Profile::Lan) {
        let others = key.other_defaults().map(|others| format!("; {others}"));
        text += &format!(" [default: {default}{}]", others.unwrap_or_default());
    }
    text + &format!(" [env: {}]", key.variable())
}
