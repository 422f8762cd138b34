//! Regular expression filters. The client applies them, so they work with agents of any version.

use regex::{Regex, RegexBuilder};
use serde_json::Value;

use crate::cli::{EXIT_USAGE, Failure};

pub(super) struct Patterns<'a> {
    name: Option<Regex>,
    tags: Vec<(&'a str, Regex)>,
}

impl<'a> Patterns<'a> {
    /// Compiles `name`, and those of `tags` that have the form `KEY~REGEX`.
    pub(super) fn new(name: Option<&str>, tags: &'a [String]) -> Result<Self, Failure> {
        Ok(Patterns {
            name: name.map(|name| compile("--name", name, true)).transpose()?,
            tags: tags
                .iter()
                .filter_map(|tag| split(tag))
                .map(|(key, pattern)| compile("--tag", pattern, false).map(|regex| (key, regex)))
                .collect::<Result<_, _>>()?,
        })
    }

    /// Removes the members that do not match from `table`.
    pub(super) fn apply(&self, mut table: Value) -> Value {
        if let Some(Value::Array(members)) = table.get_mut("members") {
            members.retain(|member| self.matches(member));
        }
        table
    }

    fn matches(&self, member: &Value) -> bool {
        let is_match =
            |regex: &Regex, value: &Value| value.as_str().is_some_and(|text| regex.is_match(text));
        let has_name =
            |regex| is_match(regex, &member["name"]) || is_match(regex, &member["full_name"]);
        self.name.as_ref().is_none_or(has_name)
            && self
                .tags
                .iter()
                .all(|(key, regex)| is_match(regex, &member["tags"][key]))
    }
}

/// Splits `KEY~REGEX`. A tilde in the value of `KEY=VALUE` is not a separator.
pub(super) fn split(filter: &str) -> Option<(&str, &str)> {
    filter
        .split_once('~')
        .filter(|(key, _)| !key.contains(['=', ':']))
}

fn compile(flag: &str, pattern: &str, ignore_case: bool) -> Result<Regex, Failure> {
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
