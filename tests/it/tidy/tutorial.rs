//! Generates the guide's page on embedding from the crate's documentation, whose examples are doctests.

use std::fs;

use regex::Regex;
use support::tools::repository;

use crate::generated::assert_generated;

pub const SOURCE: &str = "src/embedding.md";
const FOOTER: &str = "`cargo doc --all-features --no-deps --open` shows this page with the API reference.\n\n\
    <!-- Generated from src/embedding.md by `REGENERATE=1 cargo test --test it generated_`. -->\n";

/// Turns links to Rust items into text, and the paths of examples and pages into links.
fn convert_links(prose: &str) -> String {
    let rules = [
        (r"\[`\w+`\]\(([A-Z]\w*::\w+)\)", "`$1`"),
        (r"`(examples/[\w.]+)`", "[`$1`](../../$1)"),
        (r"\[([^\]]+)\]\(\w+(::\w+)+\)", "$1"),
        (r"\[(`[\w:]+`)\]([^(])", "$1$2"),
        (
            r"`docs/([\w/-]+\.md)`(\sin\sthe\srepository)?",
            "[$1](../$1)",
        ),
    ];
    rules
        .iter()
        .fold(prose.to_owned(), |text, &(pattern, replacement)| {
            Regex::new(pattern)
                .unwrap()
                .replace_all(&text, replacement)
                .into_owned()
        })
}

/// Removes the attributes and the hidden lines of a doctest.
fn convert_code(block: &str) -> String {
    if !block.starts_with("rust") {
        return block.to_owned();
    }

    let lines = block.split_inclusive('\n').skip(1);
    let shown = lines.filter(|line| line.split_whitespace().next() != Some("#"));
    format!("rust\n{}", String::from_iter(shown))
}

#[test]
fn generated_tutorial_is_current() {
    let source = fs::read_to_string(repository(SOURCE)).unwrap();
    let converters = [convert_links, convert_code].into_iter().cycle();
    let parts = source
        .split("```")
        .zip(converters)
        .map(|(part, convert)| convert(part));

    let page = Vec::from_iter(parts).join("```") + FOOTER;
    assert_generated(repository("docs/guide/embedding.md").as_ref(), &page);
}
