//! Parsers for the values in settings, flags, files and requests.
//!
//! Each kind of value has one grammar, whichever way it arrives. Surrounding whitespace is ignored.

use std::time::Duration;

use thiserror::Error;

/// Text that is not a valid value.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid {what} {text:?}: expected {expected}")]
pub(crate) struct InvalidValue {
    /// The kind of value, or the name of its setting.
    what: &'static str,
    text: String,
    expected: String,
}

impl InvalidValue {
    pub(crate) fn new(what: &'static str, text: &str, expected: impl Into<String>) -> Self {
        InvalidValue {
            what,
            text: text.to_owned(),
            expected: expected.into(),
        }
    }

    /// Names the setting in place of the kind of value.
    pub(crate) fn named(self, what: &'static str) -> Self {
        InvalidValue { what, ..self }
    }
}

impl From<InvalidValue> for String {
    fn from(error: InvalidValue) -> Self {
        error.to_string()
    }
}

/// Parses a sum of numbers with units, such as `500ms`, `1h30m0s` or `1.5 min`, or a bare `0`.
pub(crate) fn duration(text: &str) -> Result<Duration, InvalidValue> {
    let expected = "a number with a unit, such as 500ms or 5s";
    sum_of_terms(text.trim()).ok_or_else(|| InvalidValue::new("duration", text, expected))
}

/// Adds the terms here, because humantime panics if its own sum reaches exactly 2^64 seconds.
fn sum_of_terms(mut text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let mut sum = Duration::ZERO;
    loop {
        let unit = text.find(char::is_alphabetic)?;
        let rest = text[unit..].trim_start_matches(char::is_alphabetic);
        let term = &text[..text.len() - rest.len()];
        sum = sum.checked_add(humantime::parse_duration(term).ok()?)?;
        if rest.is_empty() {
            return Some(sum);
        }
        text = rest;
    }
}

/// Parses a number of bytes with an optional decimal (`kB`) or binary (`KiB`) unit. A rate may end
/// in `/s`.
pub(crate) fn size<T: TryFrom<u64>>(text: &str) -> Result<T, InvalidValue> {
    let invalid = |expected| InvalidValue::new("size", text, expected);
    let size = text.trim().trim_start_matches('+').trim_end_matches("/s");
    let bytes = parse_size::parse_size(size);
    let bytes = bytes.map_err(|_| invalid("bytes, such as 65536 or 64KiB"))?;
    T::try_from(bytes).map_err(|_| invalid("less than 4GiB"))
}

/// Parses a non-negative integer. It may have the unit of a [`size`], and only then a fraction.
pub(crate) fn count<T: TryFrom<u64>>(text: &str) -> Result<T, InvalidValue> {
    let count = match text.trim() {
        plain if plain.ends_with(|last: char| last.is_ascii_digit()) => plain.parse().ok(),
        with_unit => size::<u64>(with_unit).ok(),
    };
    count
        .and_then(|count| T::try_from(count).ok())
        .ok_or_else(|| InvalidValue::new("number", text, "a non-negative integer, such as 3"))
}

/// Parses a number that may have a fraction.
pub(crate) fn decimal(text: &str) -> Result<f64, InvalidValue> {
    let invalid = |_| InvalidValue::new("number", text, "a decimal, such as 4 or 9.4");
    text.trim().parse().map_err(invalid)
}

/// A type whose values are written as words.
pub(crate) trait Choice: Sized {
    /// The canonical words.
    const WORDS: &[&str];

    /// Parses a canonical word.
    fn from_word(word: &str) -> Option<Self>;
}

impl Choice for bool {
    const WORDS: &[&str] = &["on", "off"];

    fn from_word(word: &str) -> Option<Self> {
        Self::WORDS.contains(&word).then_some(word == "on")
    }
}

/// Parses any usual spelling of a [`Choice`].
pub(crate) fn choice<T: Choice>(text: &str) -> Result<T, InvalidValue> {
    T::from_word(&normalize_word(text))
        .ok_or_else(|| InvalidValue::new("value", text, format!("one of {}", T::WORDS.join(", "))))
}

/// Maps the usual spellings of a word to the canonical one.
pub(crate) fn normalize_word(text: &str) -> String {
    let word = text.trim().to_ascii_lowercase().replace('_', "-");
    match word.as_str() {
        "true" | "yes" | "enabled" => "on".into(),
        "false" | "no" | "none" | "disabled" => "off".into(),
        "warning" => "warn".into(),
        "err" => "error".into(),
        _ => word,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_are_sums_of_terms() {
        for (text, millis) in [
            ("0", 0),
            (" 1 s 500 ms ", 1500),
            ("1h30m0s", 5_400_000),
            ("150.0s", 150_000),
            ("2000µs", 2),
            ("1.5 min", 90_000),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "5", "s", "5s0", "-1s", "1s,2s", "5é"] {
            let error = duration(text).expect_err(text).to_string();
            assert!(error.contains("500ms or 5s"), "{error}");
        }
    }

    #[test]
    fn duration_that_overflows_is_an_error() {
        let longest = duration("18446744073709551615s 999999999ns");
        assert_eq!(longest, Ok(Duration::MAX));
        for text in [
            "18446744073709551615s 1000000000ns",
            "18446744073709551615.5s 0.5s",
            "500ms500ms18446744073709551615s",
        ] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_a_size_is_rounded() {
        assert_eq!(size(" +1.5KiB/s"), Ok(1536_u32));
        assert_eq!(size("4096.2"), Ok(4096_u32));
        assert!(size::<u32>("4GiB").is_err());
        assert_eq!(count(" +3"), Ok(3_u32));
        assert_eq!(count("0.5k"), Ok(500_u32));
        for text in ["2.5", "-1", "", "4294967296"] {
            assert!(count::<u32>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn booleans_have_several_spellings() {
        assert_eq!(choice(" YES"), Ok(true));
        assert_eq!(choice("disabled"), Ok(false));
        let error = choice::<bool>("2").expect_err("not a word").named("voter");
        assert_eq!(
            error.to_string(),
            "invalid voter \"2\": expected one of on, off"
        );
    }

    proptest! {
        #[test]
        fn durations_agree_with_humantime(
            text in "( ?[0-9]{0,6} ?(\\.[0-9]{0,3})? ?(ns|µs|ms|s|min|h|M|x|)){0,3} ?",
        ) {
            prop_assert_eq!(duration(&text).ok(), humantime::parse_duration(text.trim()).ok());
        }

        #[test]
        fn errors_quote_any_input(text in "[0-9]{0,24}[.e+_ -]{0,2}[0-9]{0,24}(s|ns|EiB|\\PC{0,3})") {
            let errors = [
                duration(&text).err(),
                size::<u64>(&text).err(),
                count::<u32>(&text).err(),
                decimal(&text).err(),
            ];
            for error in errors.into_iter().flatten() {
                prop_assert_eq!(&error.text, &text);
            }
        }
    }
}
