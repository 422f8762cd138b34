//! The `undecided.OPTION` lines that `rumord config import` writes for options that it cannot convert safely. An agent
//! refuses to start while its file has such a line, so the operator must decide on each.

use std::collections::BTreeMap;

use toml::de::DeValue;

pub(crate) const KEY: &str = "undecided";

const HEAD: &str = "\
# These options could not be converted, so the agent refuses to start. Decide on each, edit the
# settings below, and delete its line.
";

/// Formats the decisions, by the option that they are about, as the first keys of a file.
pub(crate) fn render(decisions: &BTreeMap<String, String>) -> String {
    let line = |(option, decision): (&String, &String)| {
        let entry = toml::Table::from_iter([(option.clone(), decision.as_str().into())]);
        format!("{KEY}.{entry}")
    };
    match String::from_iter(decisions.iter().map(line)) {
        lines if lines.is_empty() => lines,
        lines => format!("{HEAD}{lines}\n"),
    }
}

/// The error for a file in which [`KEY`] has `value`.
pub(crate) fn problem(value: &DeValue<'_>) -> String {
    let entries = value.as_table().into_iter().flatten();
    let decisions = entries.zip(1..).map(|((option, decision), number)| {
        let decision = decision.get_ref().as_str().unwrap_or_default();
        format!(" ({number}) {}: {decision}.", option.get_ref())
    });
    format!(
        "the import could not convert every option; decide on each, and delete its line \
         that starts with {KEY}:{}",
        String::from_iter(decisions)
    )
}
