//! Coloured terminal output.

use std::io::IsTerminal;

/// A text colour.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Colour {
    /// Healthy.
    Green,
    /// Warning.
    Yellow,
    /// Failure.
    Red,
    /// Unimportant.
    Grey,
}

/// Whether to colour `stream`: by default only on a terminal.
pub(crate) fn enabled(stream: &impl IsTerminal) -> bool {
    let variable = |name: &str| std::env::var(name).ok();
    decide(variable, stream.is_terminal())
}

/// `NO_COLOR` (no-color.org) overrides `CLICOLOR_FORCE` (bixense.com/clicolors). Empty values count
/// as unset, as does `CLICOLOR_FORCE=0`.
fn decide(variable: impl Fn(&str) -> Option<String>, is_terminal: bool) -> bool {
    let set = |name: &str| variable(name).filter(|value| !value.is_empty());
    if set("NO_COLOR").is_some() {
        return false;
    }
    if set("CLICOLOR_FORCE").is_some_and(|value| value != "0") {
        return true;
    }
    is_terminal && set("TERM").is_none_or(|terminal| terminal != "dumb")
}

impl Colour {
    /// The colour of a member's status; `None` for one that has none.
    pub(super) fn of_status(status: &str) -> Option<Self> {
        match status {
            "alive" => Some(Colour::Green),
            "suspect" => Some(Colour::Yellow),
            "dead" => Some(Colour::Red),
            "left" => Some(Colour::Grey),
            _ => None,
        }
    }

    /// Wraps `text` in ANSI escape sequences.
    pub(crate) fn paint(self, text: &str) -> String {
        let code = match self {
            Colour::Green => 32,
            Colour::Yellow => 33,
            Colour::Red => 31,
            Colour::Grey => 90,
        };
        format!("\u{1b}[{code}m{text}\u{1b}[0m")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_depends_on_the_terminal_and_the_environment() {
        let with = |set: &'static [(&str, &str)], is_terminal| {
            let variable = |name: &str| {
                let found = set.iter().find(|(known, _)| *known == name);
                found.map(|(_, value)| (*value).to_owned())
            };
            decide(variable, is_terminal)
        };
        assert!(with(&[], true) && !with(&[], false));
        assert!(!with(&[("NO_COLOR", "1")], true));
        assert!(with(&[("NO_COLOR", "")], true), "an empty one is unset");
        assert!(with(&[("CLICOLOR_FORCE", "1")], false));
        assert!(!with(&[("CLICOLOR_FORCE", "0")], false));
        assert!(!with(&[("CLICOLOR_FORCE", "1"), ("NO_COLOR", "1")], false));
        assert!(!with(&[("TERM", "dumb")], true));
        assert_eq!(Colour::Red.paint("x"), "\u{1b}[31mx\u{1b}[0m");
    }
}
