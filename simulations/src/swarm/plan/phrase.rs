//! The machinery of the script grammar: one table per type yields both its printer and its parser.
//!
//! A *phrase* is a value that is written as one or more words of a line.

use std::collections::BTreeSet;
use std::time::Duration;

use super::fault::{Slot, name, slot_of};

/// The longest duration that can be read.
const DURATION_MAX: Duration = Duration::from_hours(7 * 24);

/// A value with a text form.
pub(crate) trait Phrase: Sized {
    /// Appends the value to `words`.
    fn write(&self, words: &mut Vec<String>);

    /// Takes a value from the start of `words`.
    fn read(words: &mut &[&str]) -> Option<Self>;
}

/// Implements [`Phrase`] from rows of the form `[value] [parts]`. A part is literal text, a field
/// that is a phrase itself, or a `{field}` that is written with `Display`.
///
/// A value is written by the first row that matches it, and read by the row that takes most words.
macro_rules! phrases {
    ($type:ty: $([$($value:tt)+] [$($part:tt)+])+) => {
        impl Phrase for $type {
            fn write(&self, words: &mut Vec<String>) {
                match self {
                    $($($value)+ => { $(phrases!(@write words $part);)+ })+
                }
            }

            fn read(words: &mut &[&str]) -> Option<Self> {
                let rows: &[fn(&mut &[&str]) -> Option<Self>] = &[$(|words| {
                    $(phrases!(@read words $part);)+
                    Some($($value)+)
                }),+];
                let matches = rows.iter().filter_map(|row| {
                    let mut rest = *words;
                    Some((row(&mut rest)?, rest))
                });
                let (value, rest) = matches.min_by_key(|(_, rest)| rest.len())?;
                *words = rest;
                Some(value)
            }
        }
    };
    (@write $words:ident $text:literal) => { $words.push($text.into()) };
    (@write $words:ident $field:ident) => { Phrase::write($field, $words) };
    (@write $words:ident {$field:ident}) => { $words.push($field.to_string()) };
    (@read $words:ident $text:literal) => {
        for word in $text.split(' ') {
            $words.split_off_first().filter(|next| **next == word)?;
        }
    };
    (@read $words:ident $field:ident) => { let $field = Phrase::read($words)?; };
    (@read $words:ident {$field:ident}) => { let $field = $words.split_off_first()?.parse().ok()?; };
}
pub(crate) use phrases;

impl Phrase for Duration {
    fn write(&self, words: &mut Vec<String>) {
        words.push(format!("{}s", self.as_nanos() as f64 / 1e9));
    }

    fn read(words: &mut &[&str]) -> Option<Self> {
        let length = humantime::parse_duration(words.split_off_first()?).ok()?;
        (length <= DURATION_MAX).then_some(length)
    }
}

/// A share from 0 to 1.
impl Phrase for f64 {
    fn write(&self, words: &mut Vec<String>) {
        words.push(self.to_string());
    }

    fn read(words: &mut &[&str]) -> Option<Self> {
        let share = words.split_off_first()?.parse().ok()?;
        (0.0..=1.0).contains(&share).then_some(share)
    }
}

impl Phrase for Slot {
    fn write(&self, words: &mut Vec<String>) {
        words.push(name(*self));
    }

    fn read(words: &mut &[&str]) -> Option<Self> {
        slot_of(words.split_off_first()?)
    }
}

impl Phrase for Vec<Slot> {
    fn write(&self, words: &mut Vec<String>) {
        words.extend(self.iter().copied().map(name));
    }

    fn read(words: &mut &[&str]) -> Option<Self> {
        let slots: Self = words.iter().map_while(|word| slot_of(word)).collect();
        *words = &words[slots.len()..];
        (!slots.is_empty()).then_some(slots)
    }
}

impl Phrase for BTreeSet<Slot> {
    fn write(&self, words: &mut Vec<String>) {
        words.extend(self.iter().copied().map(name));
    }

    fn read(words: &mut &[&str]) -> Option<Self> {
        Vec::read(words).map(Self::from_iter)
    }
}
