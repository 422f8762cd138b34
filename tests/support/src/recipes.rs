//! The scripts in the manual's recipes.

use std::fs;

use crate::tools;

/// Each code block in `language` on a page of the manual.
pub fn blocks(page: &str, language: &str) -> Vec<String> {
    let text =
        fs::read_to_string(tools::repository(&format!("docs/recipes/{page}.md"))).expect(page);
    let opening = format!("{language}\n");
    text.split("```")
        .filter_map(|it| it.strip_prefix(&opening))
        .map(String::from)
        .collect()
}

/// Replaces a path or an address, which must occur, so that no recipe touches the real one.
pub fn relocate(recipe: &str, from: &str, to: &str) -> String {
    assert!(recipe.contains(from), "{from} is not in {recipe}");
    recipe.replace(from, to)
}
