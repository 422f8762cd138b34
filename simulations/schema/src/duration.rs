//! Durations in scenario files and in the simulator's flags.

use std::time::Duration;

/// Parses a duration such as `500ms` or `1h 30m`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // humantime panics if its sum reaches exactly 2^64 seconds. No text within these bounds does.
    let mut numbers = text.split(char::is_alphabetic);
    let is_small = |number: &str| {
        let whole = number.chars().take_while(|&it| it != '.');
        whole.filter(char::is_ascii_digit).count() <= 10
    };
    let is_bounded = text.len() <= 100 && numbers.all(is_small);
    is_bounded.then(|| humantime::parse_duration(text).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_that_overflows_is_invalid() {
        assert_eq!(
            parse_duration("1m 1.5s"),
            Some(Duration::from_millis(61_500))
        );
        assert_eq!(parse_duration("18446744073709551615s 1000000000ns"), None);
    }
}
