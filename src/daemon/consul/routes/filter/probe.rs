//! Applies a comparison to a value's JSON form without building it.
//!
//! A [`Probe`] is a serializer that descends only into the selected field and returns the verdict.
//! `serde_json::to_value` would allocate every field of every instance, which takes over ten times as long. A
//! blocking query pays that at each change, for up to tens of thousands of instances.
//!
//! For `Service.Meta.v == 2`, the probe starts with the path `Service`, `Meta`, `v`. At each struct or map, a `Scan`
//! finds the first key of the path, and serializes its value with a probe for the rest. A list passes the path on to
//! every element. Once the path is empty, the test applies to the value that was reached.

use std::fmt::Display;

use serde::ser::{Impossible, SerializeMap, SerializeSeq, SerializeStruct, Serializer};
use serde::{Serialize, ser};

use super::{Comparison, Test};
use crate::daemon::http::budgets::work::{Meter, Spent};
use crate::daemon::http::extract::pattern::Pattern;

/// Fields whose names end like this have user-defined keys, so a missing key is not an error.
const MAP_SUFFIXES: [&str; 2] = ["Meta", "TaggedAddresses"];
/// Fields of features that rumord lacks, with or without the prefix `Service`. Responses omit them,
/// and they and their own fields compare as zero values.
const UNSET_FIELDS: [&str; 7] = [
    "Connect",
    "Locality",
    "Namespace",
    "Partition",
    "PeerName",
    "Proxy",
    "SocketPath",
];

/// The reason why a comparison does not fit a value.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Mismatch(String);

impl ser::Error for Mismatch {
    fn custom<T: Display>(message: T) -> Self {
        Mismatch(message.to_string())
    }
}

impl From<Spent> for Mismatch {
    fn from(_: Spent) -> Self {
        Mismatch("the comparison takes too long".into())
    }
}

type Verdict = Result<bool, Mismatch>;

/// Whether `comparison` holds for `item`.
pub(super) fn holds(
    comparison: &Comparison<Pattern>,
    item: &impl Serialize,
    meter: &Meter,
) -> Verdict {
    let mut probe = Probe {
        comparison,
        field: "",
        path: &comparison.selector,
        text: None,
        lists_fields: false,
        meter,
    };
    // Collecting the names of fields is slow, so only a failure is repeated with them, for its message.
    item.serialize(probe).or_else(|_| {
        probe.lists_fields = true;
        item.serialize(probe)
    })
}

#[derive(Clone, Copy)]
struct Probe<'a> {
    comparison: &'a Comparison<Pattern>,
    /// The name of the field that holds the value.
    field: &'a str,
    /// The rest of the selector.
    path: &'a [String],
    /// If set, the probe ignores the comparison, and only tells whether the value is this string. That is how map keys
    /// and list elements are read.
    text: Option<&'a str>,
    /// Whether to collect the names of fields, for an error message.
    lists_fields: bool,
    /// Bounds the processor time of the request.
    meter: &'a Meter,
}

/// The progress through a list or a map.
struct Scan<'a> {
    probe: Probe<'a>,
    is_empty: bool,
    /// Whether the wanted key or element has appeared.
    is_found: bool,
    /// Whether the next value belongs to the selected key.
    is_selected: bool,
    /// The verdict on the selected field, or on the elements so far.
    holds: bool,
    /// The keys so far, if the probe `lists_fields`.
    fields: Vec<String>,
}

impl<'a> Probe<'a> {
    /// The verdict on a single value. `apply` returns `None` if the test does not fit it, and `Spent` if the request
    /// has used up its processor time.
    fn scalar(self, apply: impl FnOnce(&Test<Pattern>) -> Result<Option<bool>, Spent>) -> Verdict {
        // `serialize_str` has already answered for a string, and no other value equals `text`.
        if self.text.is_some() {
            return Ok(false);
        }
        if !self.path.is_empty() {
            return Err(Mismatch(format!("{} has no fields", self.field)));
        }
        match apply(&self.comparison.test)? {
            Some(passes) => Ok(passes != self.comparison.negated),
            None => Err(Mismatch(
                "expected `==` or `!=` for a number or boolean".into(),
            )),
        }
    }

    fn equality(self, equals: impl FnOnce(&str) -> bool) -> Verdict {
        self.scalar(|test| match test {
            Test::Equals(wanted) => Ok(Some(equals(wanted))),
            _ => Ok(None),
        })
    }

    fn is_text(self, value: &(impl Serialize + ?Sized), text: &'a str) -> Verdict {
        let text = Some(text);
        value.serialize(Probe { text, ..self })
    }

    fn scan(self) -> Result<Scan<'a>, Mismatch> {
        Ok(Scan {
            probe: self,
            is_empty: true,
            is_found: false,
            is_selected: false,
            holds: false,
            fields: Vec::new(),
        })
    }
}

impl Scan<'_> {
    /// Counts an element or a key. If the selector ends at this list or map, also notes whether it is the one that
    /// `contains` looks for.
    fn visit(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), Mismatch> {
        self.probe.meter.spend(1)?;
        self.is_empty = false;
        // With `text` set, this list or map is itself being compared with a string, and the comparison does not apply.
        if let (None, [], Test::Contains(wanted)) = (
            self.probe.text,
            self.probe.path,
            &self.probe.comparison.test,
        ) {
            self.is_found = self.is_found || self.probe.is_text(value, wanted)?;
        }
        Ok(())
    }

    /// The verdict on the list or map itself.
    fn test(self) -> Verdict {
        let Comparison { test, negated, .. } = self.probe.comparison;
        match test {
            _ if self.probe.text.is_some() => Ok(false),
            Test::Contains(_) => Ok(self.is_found != *negated),
            Test::IsEmpty => Ok(self.is_empty != *negated),
            Test::Equals(_) | Test::Matches(_) => Err(Mismatch(
                "expected `in`, `contains` or `is empty` for a list or map".into(),
            )),
        }
    }
}

impl SerializeSeq for Scan<'_> {
    type Ok = bool;
    type Error = Mismatch;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Mismatch> {
        self.visit(value)?;
        if !self.probe.path.is_empty() {
            self.holds = self.holds || value.serialize(self.probe)?;
        }
        Ok(())
    }

    fn end(self) -> Verdict {
        match self.probe.path {
            [] => self.test(),
            _ => Ok(self.holds),
        }
    }
}

impl SerializeMap for Scan<'_> {
    type Ok = bool;
    type Error = Mismatch;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Mismatch> {
        self.visit(key)?;
        if let [wanted, ..] = self.probe.path {
            self.is_selected = !self.is_found && self.probe.is_text(key, wanted)?;
            self.is_found |= self.is_selected;
        }
        if self.probe.lists_fields
            && let Ok(serde_json::Value::String(name)) = serde_json::to_value(key)
        {
            self.fields.push(name);
        }
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Mismatch> {
        if let (true, [field, path @ ..]) = (self.is_selected, self.probe.path) {
            self.holds = value.serialize(Probe {
                field,
                path,
                ..self.probe
            })?;
        }
        Ok(())
    }

    fn end(mut self) -> Verdict {
        let Probe { field, path, .. } = self.probe;
        if path.is_empty() {
            return self.test();
        }
        if self.is_found {
            return Ok(self.holds);
        }
        // The selected key is missing. Among user-defined keys, that counts as empty and fails every other test.
        if MAP_SUFFIXES.iter().any(|suffix| field.ends_with(suffix)) {
            let Comparison { test, negated, .. } = self.probe.comparison;
            return Ok(matches!(test, Test::IsEmpty) != *negated);
        }
        if UNSET_FIELDS.contains(&path[0].trim_start_matches("Service")) {
            // The type of an omitted field is unknown, so it takes whichever zero value the test expects: `false`, `0`
            // or "".
            let zero = match &self.probe.comparison.test {
                Test::Equals(text) if text == "false" || text == "0" => text,
                _ => "",
            };
            return zero.serialize(Probe {
                path: &[],
                ..self.probe
            });
        }
        self.fields.sort();
        let known = self.fields.join(", ");
        Err(Mismatch(format!("unknown field; expected {known}")))
    }
}

impl SerializeStruct for Scan<'_> {
    type Ok = bool;
    type Error = Mismatch;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        key: &'static str,
        value: &T,
    ) -> Result<(), Mismatch> {
        match self.probe.path {
            // Most fields are skipped, which needs no probe for their names.
            [wanted, ..] if wanted != key && !self.probe.lists_fields => Ok(()),
            _ => self.serialize_entry(key, value),
        }
    }

    fn end(self) -> Verdict {
        SerializeMap::end(self)
    }
}

macro_rules! numbers {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, number: $type) -> Verdict {
            self.equality(|wanted| serde_json::to_string(&number).is_ok_and(|text| text == wanted))
        }
    )*};
}

/// The shapes that no result of Consul's API has.
macro_rules! unsupported {
    ($($method:ident($($parameter:ty),*) -> $output:ty;)*) => {$(
        fn $method(self, $(_: $parameter),*) -> Result<$output, Mismatch> {
            Err(Mismatch(format!("{} cannot be compared", self.field)))
        }
    )*};
}

type Never = Impossible<bool, Mismatch>;

impl<'a> Serializer for Probe<'a> {
    type Ok = bool;
    type Error = Mismatch;
    type SerializeSeq = Scan<'a>;
    type SerializeMap = Scan<'a>;
    type SerializeStruct = Scan<'a>;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeStructVariant = Never;

    numbers!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64);
    numbers!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64);
    numbers!(serialize_f32: f32, serialize_f64: f64);

    unsupported! {
        serialize_char(char) -> bool;
        serialize_bytes(&[u8]) -> bool;
        serialize_unit_struct(&'static str) -> bool;
        serialize_tuple(usize) -> Never;
        serialize_tuple_struct(&'static str, usize) -> Never;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Never;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Never;
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Verdict {
        if let Some(wanted) = self.text {
            return Ok(text == wanted);
        }
        self.scalar(|test| {
            // A step of the meter is about 10 ns, which is ample for comparing eight bytes.
            self.meter.spend(text.len() / 8)?;
            Ok(Some(match test {
                Test::Equals(wanted) => text == wanted,
                Test::Contains(part) => text.contains(part),
                Test::Matches(pattern) => pattern.is_match(text, self.meter)?,
                Test::IsEmpty => text.is_empty(),
            }))
        })
    }

    fn serialize_bool(self, flag: bool) -> Verdict {
        self.equality(|wanted| wanted.parse::<bool>() == Ok(flag))
    }

    fn serialize_unit(self) -> Verdict {
        self.scalar(|_| Ok(None))
    }

    fn serialize_none(self) -> Verdict {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Verdict {
        value.serialize(self)
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Verdict {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Verdict {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Verdict {
        self.collect_map([(variant, value)])
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Scan<'a>, Mismatch> {
        self.scan()
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Scan<'a>, Mismatch> {
        self.scan()
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Scan<'a>, Mismatch> {
        self.scan()
    }
}
