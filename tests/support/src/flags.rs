//! Benchmark arguments. Unknown ones, such as `--bench`, are ignored.

use std::str::FromStr;

/// Flags, each with its value as the next word.
pub struct Flags(Vec<String>);

impl Flags {
    /// The arguments of this process.
    pub fn given() -> Self {
        Flags(std::env::args().skip(1).collect())
    }

    /// Whether `flag` was given.
    pub fn has(&self, flag: &str) -> bool {
        self.0.iter().any(|word| word == flag)
    }

    /// The word after `flag`.
    pub fn value(&self, flag: &str) -> Option<&str> {
        let place = self.0.iter().position(|word| word == flag)?;
        self.0.get(place + 1).map(String::as_str)
    }

    /// The number after `flag`, or the default. Exits if it is not a number.
    pub fn number<T: FromStr>(&self, flag: &str, default: T) -> T {
        self.value(flag).map_or(default, |text| number(flag, text))
    }
}

/// Parses the value of `flag`. Exits if it is not a number.
pub fn number<T: FromStr>(flag: &str, text: &str) -> T {
    text.parse().unwrap_or_else(|_| {
        eprintln!("{flag} {text}: not a number");
        std::process::exit(2)
    })
}
