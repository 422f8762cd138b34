//! Checks the sample output in the manual. After a protocol change, update it with:
//!
//! ```sh
//! REGENERATE=1 cargo test -p rumord-sim --profile sim --test scenarios -- generated_
//! ```

use std::fs;

use super::workspace::{repository, shell};

const OPENING: &str = "```console\n$ ";

fn output(command: &str) -> String {
    let output = shell(repository(), command);
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Replaces the output in every `console` block with that of its command.
fn refresh_blocks(page: &str) -> String {
    assert!(page.contains(OPENING), "the page has no samples");
    let mut parts = page.split(OPENING);
    let mut fresh = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (command, rest) = part.split_once('\n').expect("a command");
        let (_, prose) = rest.split_once("```").expect("a closed block");
        fresh += &format!("{OPENING}{command}\n{}```{prose}", output(command));
    }
    fresh
}

fn check(name: &str) {
    let path = repository().join(name);
    let page = fs::read_to_string(&path).expect("the page is readable");
    let fresh = refresh_blocks(&page);
    if std::env::var_os("REGENERATE").is_some() {
        return fs::write(path, fresh).expect("the page is writable");
    }
    let difference = page
        .lines()
        .zip(fresh.lines())
        .find(|(old, new)| old != new);
    assert!(
        page == fresh,
        "{name} is stale; run with REGENERATE=1: {difference:#?}"
    );
}

#[test]
fn generated_samples_are_current() {
    check("docs/recipes/simulator.md");
    check("docs/reference/scenarios.md");
}
