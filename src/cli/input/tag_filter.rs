//! The `--tag` filter of `members`, `forget`, `ring` and `query`.
//!
//! A key may contain a colon, so `aws:zone=a` has two readings: the key `aws` with the value `zone=a`, and the key
//! `aws:zone` with the value `a`. Normally a member may match either. The requests of `query`, and of `ring` with a
//! regular expression, can carry only one. They take `aws:zone` as the key if any member has it, and otherwise `aws`.

use crate::cli::output::escape;
use crate::cli::{EXIT_USAGE, Failure, input};

/// Characters that suggest a regular expression. A dot does not, because versions and host names
/// have it.
const PATTERN_SIGNS: [char; 9] = ['|', '*', '+', '?', '[', '(', '\\', '^', '$'];

/// The meaning of `KEY=VALUE`. The value is a regular expression in `query` and exact elsewhere, and scripts rely on
/// both.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Equals {
    Exact,
    Pattern,
}

/// The values that a condition accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Accepts<'a> {
    Any,
    Exact(&'a str),
    /// A regular expression for the whole value.
    Pattern(&'a str),
}

/// A requirement on one tag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Condition<'a> {
    pub(crate) key: &'a str,
    pub(crate) accepts: Accepts<'a>,
}

/// `KEY`, `KEY=VALUE`, `KEY:VALUE` or `KEY~REGEX`.
#[derive(Debug)]
pub(crate) struct TagFilter<'a> {
    text: &'a str,
    /// The text split at its first separator.
    pub(crate) condition: Condition<'a>,
    /// If that separator is a colon, the reading in which it is part of the key, as in `aws:zone=a`.
    pub(crate) with_colon_in_key: Option<Condition<'a>>,
}

impl<'a> TagFilter<'a> {
    pub(crate) fn parse_all(texts: &'a [String], equals: Equals) -> Result<Vec<Self>, Failure> {
        texts.iter().map(|text| Self::parse(text, equals)).collect()
    }

    fn parse(text: &'a str, equals: Equals) -> Result<Self, Failure> {
        let condition = Condition::split(text, &['=', ':', '~'], equals);
        if condition.key.is_empty() {
            let message = format!(
                "--tag: invalid filter {text:?}: expected KEY, KEY=VALUE, KEY:VALUE or KEY~REGEX"
            );
            return Err(Failure::new(EXIT_USAGE, message));
        }
        input::warn_of_tag_list(text);
        let other = Condition::split(text, &['=', '~'], equals);
        Ok(TagFilter {
            text,
            condition,
            with_colon_in_key: Some(other).filter(|other| *other != condition),
        })
    }

    /// The filter as the API's `tag` parameter, unless it needs a regular expression. It is written as `KEY:VALUE`,
    /// which agents of every version accept.
    pub(crate) fn parameter(&self) -> Option<String> {
        let is_pattern =
            |condition: Condition<'_>| matches!(condition.accepts, Accepts::Pattern(_));
        (!self.readings().any(is_pattern)).then(|| self.text.replacen(['=', ':'], ":", 1))
    }

    /// The conditions of which a member must meet one.
    pub(super) fn readings(&self) -> impl Iterator<Item = Condition<'a>> {
        std::iter::once(self.condition).chain(self.with_colon_in_key)
    }

    /// One condition, for requests that cannot carry alternatives. A colon is part of the key if
    /// `is_key` knows such a key.
    pub(crate) fn resolve(&self, is_key: impl FnOnce(&str) -> bool) -> Condition<'a> {
        let with_known_key = self
            .with_colon_in_key
            .filter(|condition| is_key(condition.key));
        with_known_key.unwrap_or(self.condition)
    }

    /// A likely reason why nothing has matched.
    fn hint(&self) -> Option<String> {
        let Condition { key, accepts } = self.condition;
        let is_equals = self.text[key.len()..].starts_with('=');
        let hint = match accepts {
            // The user has written `KEY!=VALUE` or `KEY!~REGEX`.
            _ if key.ends_with('!') => "a tag filter cannot be negated".into(),
            Accepts::Exact(value) if value.contains(PATTERN_SIGNS) => format!(
                "'{}' is an exact match; for a regular expression, use --tag '{key}~{value}'",
                self.text
            ),
            Accepts::Pattern(value) if is_equals && value.contains(PATTERN_SIGNS) => format!(
                "in a query, '{}' is a regular expression; for an exact match, use --tag \
                 '{key}:{value}'",
                self.text
            ),
            _ => return None,
        };
        Some(escape(&hint))
    }
}

/// A likely reason why no member has matched `filters`.
pub(crate) fn hint(filters: &[TagFilter<'_>]) -> Option<String> {
    filters.iter().find_map(TagFilter::hint)
}

impl<'a> Condition<'a> {
    fn split(text: &'a str, separators: &[char], equals: Equals) -> Self {
        let (key, rest) = text.split_at(text.find(separators).unwrap_or(text.len()));
        let accepts = match rest.split_at_checked(1) {
            None => Accepts::Any,
            Some(("~", value)) => Accepts::Pattern(value),
            Some(("=", value)) if equals == Equals::Pattern => Accepts::Pattern(value),
            Some((_, value)) => Accepts::Exact(value),
        };
        Condition { key, accepts }
    }

    /// A regular expression for the accepted values.
    pub(crate) fn pattern(self) -> String {
        match self.accepts {
            Accepts::Any => ".*".into(),
            Accepts::Exact(value) => regex::escape(value),
            Accepts::Pattern(pattern) => pattern.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, equals: Equals) -> TagFilter<'_> {
        TagFilter::parse(text, equals).expect(text)
    }

    #[test]
    fn only_the_first_separator_counts() {
        for (text, parameter) in [
            ("rack", Some("rack")),
            ("url=a:b", Some("url:a:b")),
            ("query:a=b", Some("query:a=b")),
            ("home=~a", Some("home:~a")),
            ("zone~a=b", None),
            ("aws:zone~a", None),
        ] {
            assert_eq!(parse(text, Equals::Exact).parameter().as_deref(), parameter);
        }
    }

    #[test]
    fn a_colon_is_part_of_a_known_key() {
        let filter = parse("aws:zone~a|b", Equals::Pattern);
        let resolved = |is_known| {
            let condition = filter.resolve(|_| is_known);
            (condition.key, condition.pattern())
        };
        assert_eq!(resolved(true), ("aws:zone", "a|b".into()));
        assert_eq!(resolved(false), ("aws", r"zone\~a\|b".into()));
    }

    #[test]
    fn plain_values_and_explicit_patterns_get_no_hint() {
        for equals in [Equals::Exact, Equals::Pattern] {
            for text in ["zone", "version=1.2", "zone~a|b"] {
                assert_eq!(parse(text, equals).hint(), None, "{text}");
            }
        }
    }
}
