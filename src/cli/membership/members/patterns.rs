//! Filters members by regular expressions on their names and tags.
//!
//! The client applies them, so they work with agents of any version.

use regex::{Regex, RegexBuilder};

use crate::cli::client::requests::Member;
use crate::cli::input::tag_filter::{Condition, TagFilter};
use crate::cli::{EXIT_USAGE, Failure};

pub(in crate::cli) struct Patterns<'a> {
    name: Option<Regex>,
    /// For each `--tag`, the patterns of which one must match.
    tags: Vec<Vec<TagPattern<'a>>>,
}

struct TagPattern<'a> {
    key: &'a str,
    value: Regex,
}

impl<'a> Patterns<'a> {
    /// Compiles `name`, and those of `tags` that the agent cannot apply.
    pub(in crate::cli) fn new(name: Option<&str>, tags: &[TagFilter<'a>]) -> Result<Self, Failure> {
        let tags = tags.iter().filter(|tag| tag.parameter().is_none());
        Ok(Patterns {
            name: name
                .map(|name| compile("--name", name, Case::Ignored))
                .transpose()?,
            tags: tags.map(alternatives).collect::<Result<_, _>>()?,
        })
    }

    pub(in crate::cli) fn matches(&self, member: &Member) -> bool {
        let has_name =
            |name: &Regex| name.is_match(&member.name) || name.is_match(member.display_name());
        let has_tag = |tag: &TagPattern<'_>| {
            member
                .tags
                .get(tag.key)
                .is_some_and(|value| tag.value.is_match(value))
        };

        self.name.as_ref().is_none_or(has_name)
            && self
                .tags
                .iter()
                .all(|alternatives| alternatives.iter().any(has_tag))
    }
}

/// The patterns that `tag` can mean. A colon may end the key or be part of it, so `aws:zone~a` asks for the
/// value `zone~a` of the key `aws`, or for the pattern `a` of the key `aws:zone`.
fn alternatives<'a>(tag: &TagFilter<'a>) -> Result<Vec<TagPattern<'a>>, Failure> {
    let compile_tag = |condition: Condition<'a>| {
        let key = condition.key;
        compile("--tag", &condition.pattern(), Case::Exact).map(|value| TagPattern { key, value })
    };

    let mut all = vec![compile_tag(tag.condition)?];
    // An invalid pattern is no error here, because `url:http://a/~(` is a valid filter for an exact value.
    all.extend(
        tag.with_colon_in_key
            .and_then(|condition| compile_tag(condition).ok()),
    );
    Ok(all)
}

enum Case {
    Exact,
    Ignored,
}

/// Compiles a `pattern` that must match the whole text.
fn compile(flag: &str, pattern: &str, case: Case) -> Result<Regex, Failure> {
    let ignore_case = matches!(case, Case::Ignored);
    let mut anchored = RegexBuilder::new(&format!("^(?:{pattern})$"));
    // Compiled on its own first, because the added group would balance a pattern such as `a)(b`.
    let compiled = Regex::new(pattern).and_then(|_| anchored.case_insensitive(ignore_case).build());
    compiled.map_err(|error| {
        // The library draws the pattern over several lines, and ends with the cause.
        let error = error.to_string();
        let cause = error.rsplit("error: ").next().unwrap_or_default();
        let message = format!(
            "{flag}: invalid pattern {pattern:?} ({cause}); expected a regular expression, such as \
             'web-.*'"
        );
        Failure::new(EXIT_USAGE, message)
    })
}
