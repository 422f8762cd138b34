//! Regular expression filters. The client applies them, so they work with agents of any version.

use regex::{Regex, RegexBuilder};
use serde_json::Value;

use crate::cli::input::tag_filter::{Condition, TagFilter};
use crate::cli::{EXIT_USAGE, Failure};

pub(in crate::cli) struct Patterns<'a> {
    name: Option<Regex>,
    /// For each filter, the keys and patterns of which one must match.
    tags: Vec<Vec<(&'a str, Regex)>>,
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

    /// Removes the members that do not match from `table`.
    pub(in crate::cli) fn apply(&self, mut table: Value) -> Value {
        if let Some(Value::Array(members)) = table.get_mut("members") {
            members.retain(|member| self.matches(member));
        }
        table
    }

    pub(super) fn matches(&self, member: &Value) -> bool {
        let is_match =
            |regex: &Regex, value: &Value| value.as_str().is_some_and(|text| regex.is_match(text));
        let has_name =
            |regex| is_match(regex, &member["name"]) || is_match(regex, &member["full_name"]);
        self.name.as_ref().is_none_or(has_name)
            && self.tags.iter().all(|alternatives| {
                let mut alternatives = alternatives.iter();
                alternatives.any(|(key, regex)| is_match(regex, &member["tags"][key]))
            })
    }
}

/// The second reading need not be valid: `url:http://a/~(` is just a value.
fn alternatives<'a>(tag: &TagFilter<'a>) -> Result<Vec<(&'a str, Regex)>, Failure> {
    let compiled = |condition: Condition<'a>| {
        compile("--tag", &condition.pattern(), Case::Exact).map(|re| (condition.key, re))
    };
    let mut all = vec![compiled(tag.condition)?];
    all.extend(
        tag.with_colon_in_key
            .and_then(|condition| compiled(condition).ok()),
    );
    Ok(all)
}

enum Case {
    Exact,
    Ignored,
}

fn compile(flag: &str, pattern: &str, case: Case) -> Result<Regex, Failure> {
    let ignore_case = matches!(case, Case::Ignored);
    let mut anchored = RegexBuilder::new(&format!("^(?:{pattern})$"));
    // Compiled on its own first, because the added group would balance a pattern such as `a)(b`.
    let compiled = Regex::new(pattern).and_then(|_| anchored.case_insensitive(ignore_case).build());
    compiled.map_err(|error| {
        let error = error.to_string();
        let cause = error.rsplit("error: ").next().unwrap_or_default();
        let message = format!(
            "{flag}: invalid pattern {pattern:?} ({cause}); expected a regular expression, such as \
             'web-.*'"
        );
        Failure::new(EXIT_USAGE, message)
    })
}
