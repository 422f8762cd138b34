//! The encryption keys of a scenario, named k1, k2 and so on.

use std::collections::BTreeMap;

use rumord_scenario::{Kind, Timeline};
use support::{keygen, write_keys};

/// The keys by their names.
pub struct Keys(BTreeMap<String, String>);

impl Keys {
    /// Generates every key that the scenario mentions.
    pub fn made_for(timeline: &Timeline) -> Self {
        let commands = timeline.commands.iter().map(|command| &command.entry);
        let commands = commands.flat_map(|entry| entry.run.iter().chain(&entry.key_files));
        let faults = timeline.faults.iter().flat_map(|fault| match &fault.kind {
            Kind::Kill(restart) => restart.keys.as_slice(),
            _ => &[],
        });
        let named = timeline.keys.iter().chain(commands).chain(faults);
        let named = named.filter(|word| is_key(word));
        Keys(named.map(|name| (name.clone(), keygen())).collect())
    }

    /// Expands a key name. Other words are returned unchanged.
    pub fn text<'a>(&'a self, word: &'a str) -> &'a str {
        self.0.get(word).map_or(word, String::as_str)
    }

    /// Writes a key file, primary key first.
    pub fn write(&self, names: &[String], path: &str) {
        let texts: Vec<&str> = names.iter().map(|name| self.text(name)).collect();
        write_keys(path, &texts);
    }
}

/// Whether a word is a key's name: k and a number.
fn is_key(word: &str) -> bool {
    word.strip_prefix('k')
        .is_some_and(|digits| digits.parse::<u32>().is_ok())
}
