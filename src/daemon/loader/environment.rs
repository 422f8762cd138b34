//! Settings from environment variables.

use std::ffi::OsString;

use crate::daemon::settings::error::Location;
use crate::daemon::settings::sources::{RawSettings, Value};
use crate::daemon::settings::{Key, Kind, SettingsError, keys};

/// Reads the variable of every setting. An empty variable counts as unset, because deployment
/// templates produce one for each option left blank.
pub(crate) fn read(env: impl Fn(&str) -> Option<OsString>) -> Result<RawSettings, SettingsError> {
    let mut raw = RawSettings::default();
    for key in keys::all() {
        match env(&key.variable()) {
            Some(text) if !text.is_empty() => add(&mut raw, key, text)?,
            _ => {}
        }
    }
    Ok(raw)
}

fn add(raw: &mut RawSettings, key: &'static Key, text: OsString) -> Result<(), SettingsError> {
    let place = Location::Variable(key.variable());
    let text = text
        .into_string()
        .map_err(|text| SettingsError::at(&place, format!("{text:?} is not valid UTF-8")))?;
    if !matches!(key.kind, Kind::List(_)) {
        return raw.add(key, Value { text, place });
    }

    // Lists are separated by commas, but an event handler's filter and command may contain those.
    let separator = if key.name == "event_handler" {
        '\n'
    } else {
        ','
    };
    let mut previous = "";
    for item in text
        .split(separator)
        .map(str::trim)
        .filter(|item| !item.is_empty())
    {
        // `roles=web,db` could be one tag or two.
        if key.name == "tag" && previous.contains('=') && !item.contains('=') {
            let problem = format!(
                "{item:?} after {previous:?} is ambiguous; write \"{item}=\" for a tag without a \
                 value, or use --tag for a value that contains a comma"
            );
            return Err(SettingsError::at(&place, problem));
        }

        previous = item;
        let value = Value {
            text: item.into(),
            place: place.clone(),
        };
        raw.add(key, value)?;
    }
    Ok(())
}
