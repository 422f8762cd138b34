//! Reads JSON objects as leniently as Consul does.
//!
//! Field names ignore case and underscores. Go clients send zero values for unset fields, so `null`,
//! `false`, `0`, `""`, `[]` and `{}` all count as absent. Tools that convert HCL write each
//! object as a list, so an object and a list of objects are interchangeable. Templates may write
//! a whole number as `8080.0`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::hcl;
use super::hcl::HclError;
use crate::util::{text, value};

/// The unread fields of a JSON object. Every error starts with the path of its field.
#[derive(Default)]
pub(crate) struct Fields {
    /// The path of this object in errors, such as `Checks[0].`. It is empty at the top level.
    prefix: String,
    unread: Map<String, Value>,
}

impl Fields {
    /// Parses the body of a request.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, String> {
        Self::parse_json(&text::decode(bytes).map_err(|_| "invalid encoding; send UTF-8")?)
    }

    pub(crate) fn parse_json(text: &str) -> Result<Self, String> {
        serde_json::from_str(text)
            .map(Self::top_level)
            .map_err(|error| {
                format!("invalid JSON ({error}); expected a JSON object, without comments")
            })
    }

    pub(crate) fn parse_hcl(text: &str) -> Result<Self, HclError> {
        hcl::parse(text).map(Self::top_level)
    }

    fn top_level(mut unread: Map<String, Value>) -> Self {
        unread.values_mut().for_each(convert_whole_numbers);
        Fields {
            prefix: String::new(),
            unread,
        }
    }

    pub(super) fn error(&self, name: &str, problem: impl Display) -> String {
        format!("{}{name}: {problem}", self.prefix)
    }

    /// Removes every spelling of `name` and returns a value that is not empty.
    fn remove(&mut self, name: &str) -> Option<Value> {
        let mut found = None;
        self.unread.retain(|key, value| {
            let matches = is_named(key, name);
            if matches && !is_empty(value) {
                found = Some(value.take());
            }
            !matches
        });
        found
    }

    pub(crate) fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, String> {
        let value = self.remove(name).map(serde_json::from_value);
        value.transpose().map_err(|error| self.error(name, error))
    }

    pub(crate) fn require<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, String> {
        self.take(name)?
            .ok_or_else(|| self.error(name, "must not be missing, empty or zero"))
    }

    /// The text of a field, which stays unread.
    pub(super) fn peek(&self, name: &str) -> Option<&str> {
        let mut spellings = self.unread.iter().filter(|(key, _)| is_named(key, name));
        spellings.find_map(|(_, value)| value.as_str().filter(|text| !text.is_empty()))
    }

    /// Like [`peek`](Self::peek), but at any depth.
    pub(super) fn search(&self, name: &str) -> Option<&str> {
        self.unread
            .iter()
            .find_map(|(key, value)| search(key, value, name))
    }

    /// Sets a field that is missing or null. An explicit zero stays.
    pub(super) fn default_to(&mut self, name: &str, default: u16) {
        if !self
            .unread
            .iter()
            .any(|(key, value)| is_named(key, name) && !value.is_null())
        {
            self.unread.insert(name.into(), default.into());
        }
    }

    /// Reads an object whose keys are data. As in Go, a null in it is a zero value.
    pub(super) fn map<T: DeserializeOwned + Default>(
        &mut self,
        name: &str,
    ) -> Result<BTreeMap<String, T>, String> {
        let entries = self.object(name)?.into_iter().flat_map(|map| map.unread);
        let read = |(key, value)| {
            let value = serde_json::from_value::<Option<T>>(value);
            Ok((
                key,
                value
                    .map_err(|error| self.error(name, error))?
                    .unwrap_or_default(),
            ))
        };
        entries.map(read).collect()
    }

    pub(super) fn flag(&mut self, name: &str) -> Result<bool, String> {
        Ok(self.take(name)?.unwrap_or(false))
    }

    /// Reads a Go duration or a number of nanoseconds, raises it to `min` and formats it. Zero counts as absent.
    pub(super) fn duration(&mut self, name: &str, min: Duration) -> Result<Option<String>, String> {
        let duration = match self.remove(name) {
            None => return Ok(None),
            Some(Value::String(text)) => value::duration(&text).ok(),
            Some(value) => value.as_u64().map(Duration::from_nanos),
        };
        let problem = "expected a duration with a unit, such as \"10s\"";
        let duration = duration.ok_or_else(|| self.error(name, problem))?;
        Ok(
            (!duration.is_zero())
                .then(|| humantime::format_duration(duration.max(min)).to_string()),
        )
    }

    /// Reads an object, or the union of a list of objects.
    pub(super) fn nested(&self, name: &str, value: Value) -> Result<Fields, String> {
        let parts = match value {
            Value::Array(parts) => parts,
            Value::Null => Vec::new(),
            other => vec![other],
        };
        let mut unread = Map::new();
        for part in parts {
            let Value::Object(fields) = part else {
                return Err(self.error(name, "expected an object"));
            };
            unread.extend(fields);
        }
        let prefix = format!("{}{name}.", self.prefix);
        Ok(Fields { prefix, unread })
    }

    pub(super) fn object(&mut self, name: &str) -> Result<Option<Fields>, String> {
        self.remove(name)
            .map(|value| self.nested(name, value))
            .transpose()
    }

    /// Reads the objects under the singular and the plural name, skipping those that set nothing.
    pub(super) fn one_and_many(&mut self, one: &str, many: &str) -> Result<Vec<Fields>, String> {
        let mut objects = Vec::new();
        for name in [one, many] {
            match self.remove(name) {
                Some(Value::Array(list)) => {
                    for (index, value) in list.into_iter().enumerate() {
                        objects.push(self.nested(&format!("{name}[{index}]"), value)?);
                    }
                }
                Some(value) => objects.push(self.nested(name, value)?),
                None => {}
            }
        }
        objects.retain(|object| !object.unread.values().all(is_empty));
        Ok(objects)
    }

    pub(super) fn ignore(&mut self, names: &[&str]) {
        for name in names {
            self.remove(name);
        }
    }

    /// Fails if one of `names` is set.
    pub(super) fn refuse(&mut self, names: &[&str]) -> Result<(), String> {
        match names
            .iter()
            .find(|name| self.remove(name).as_ref().is_some_and(has_effect))
        {
            Some(name) => Err(self.error(name, "rumord does not support this field; remove it")),
            None => Ok(()),
        }
    }

    /// The names of the fields that have not been read.
    pub(crate) fn unread(&self) -> impl Iterator<Item = &str> {
        self.unread.keys().map(String::as_str)
    }

    pub(crate) fn into_unread(self) -> Map<String, Value> {
        self.unread
    }

    /// Fails if a field has not been read.
    pub(crate) fn finish(self) -> Result<(), String> {
        match self.unread().next() {
            Some(name) => Err(self.error(
                &name.escape_debug().to_string(),
                "unknown field; check its spelling",
            )),
            None => Ok(()),
        }
    }
}

/// Replaces each floating-point number without a fraction by an integer.
fn convert_whole_numbers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(convert_whole_numbers),
        Value::Object(fields) => fields.values_mut().for_each(convert_whole_numbers),
        Value::Number(number) if number.is_f64() => {
            // A float is displayed without an exponent, and without a fraction if it has none.
            let text = number.as_f64().map(|float| float.to_string());
            if let Some(integer) = text.and_then(|text| text.parse::<i64>().ok()) {
                *value = integer.into();
            }
        }
        _ => {}
    }
}

fn is_named(key: &str, name: &str) -> bool {
    let lower = |byte: u8| byte.to_ascii_lowercase();
    let letters = key.bytes().filter(|&byte| byte != b'_');
    letters.map(lower).eq(name.bytes().map(lower))
}

/// Finds the first non-empty string in `value` whose field is called `name`. `key` is the field of `value` itself.
fn search<'a>(key: &str, value: &'a Value, name: &str) -> Option<&'a str> {
    match value {
        Value::Object(fields) => fields
            .iter()
            .find_map(|(key, field)| search(key, field, name)),
        Value::Array(items) => items.iter().find_map(|item| search(key, item, name)),
        _ => value
            .as_str()
            .filter(|text| is_named(key, name) && !text.is_empty()),
    }
}

/// Whether any part of `value` is set. Even an empty `SidecarService` asks for a sidecar.
fn has_effect(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_effect),
        Value::Object(fields) => fields.iter().any(|(key, value)| {
            has_effect(value) || (is_named(key, "SidecarService") && !value.is_null())
        }),
        _ => !is_empty(value),
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        // `[{}]` is HCL's way to write `{}`, whereas `[""]` is a list with one value.
        Value::Array(items) => items.iter().all(|item| item.is_object() && is_empty(item)),
        Value::Object(fields) => fields.is_empty(),
    }
}
