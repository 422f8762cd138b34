//! Relative links in Markdown files point to existing files and headings.

use std::path::Path;

use support::Dir;
use support::tools::{clean, repository, run};

use super::{Files, read_files, read_files_in, tutorial};

/// Describes each link to a missing file or heading.
fn dead_links(documents: &Files, exists: impl Fn(&str) -> bool) -> Vec<String> {
    let mut offences = Vec::new();
    for (path, text) in documents {
        for (line, link) in links(text).filter(|(_, link)| !link.contains("://")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = resolve(path, file);
            if !exists(&target) {
                offences.push(format!("{path}:{line}: {link}: there is no {target}"));
            } else if !heading.is_empty() && !has_heading(documents.get(&target), heading) {
                offences.push(format!(
                    "{path}:{line}: {link}: {target} has no such heading"
                ));
            }
        }
    }
    offences
}

/// The link targets in `text`, with their line numbers.
fn links(text: &str) -> impl Iterator<Item = (usize, &str)> {
    prose(text).flat_map(|(number, line)| {
        // Every second part stands between backticks.
        let parts = line.split('`').step_by(2);
        let targets = parts.flat_map(|part| part.split("](").skip(1));
        targets.filter_map(move |rest| Some((number, rest.split_once(')')?.0)))
    })
}

/// The lines of `text` outside blocks of code, counted from 1.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_code = false;
    let numbered = text.lines().enumerate();
    numbered.filter_map(move |(i, line)| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        (!in_code && !is_fence).then_some((i + 1, line))
    })
}

/// The path that `link` means in the document at `from`; that document itself if it is empty.
fn resolve(from: &str, link: &str) -> String {
    if link.is_empty() {
        return from.to_owned();
    }
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

fn has_heading(document: Option<&String>, anchor: &str) -> bool {
    document.is_some_and(|text| {
        let headings = prose(text).filter(|(_, line)| line.starts_with('#'));
        let mut anchors = headings.map(|(_, line)| anchor_of(line.trim_start_matches('#').trim()));
        anchors.any(|it| it == anchor)
    })
}

/// The anchor that GitHub generates for a heading.
fn anchor_of(heading: &str) -> String {
    let kept = heading.chars().filter_map(|c| match c {
        ' ' => Some('-'),
        '-' | '_' => Some(c),
        _ => c.is_alphanumeric().then_some(c),
    });
    kept.collect::<String>().to_lowercase()
}

#[test]
fn every_link_leads_somewhere() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut documents = read_files("", ".md");
    assert!(documents.contains_key("README.md"), "{documents:?}");

    // Only rustdoc can follow the links in the tutorial's source, so no page may send a reader there.
    documents.remove(tutorial::SOURCE);
    let offences = dead_links(&documents, |path| {
        path != tutorial::SOURCE && root.join(path).exists()
    });
    assert!(offences.is_empty(), "\n{}\n", offences.join("\n"));
}

#[test]
fn every_link_of_the_packaged_manual_stays_in_the_package() {
    let dir = Dir::new();
    let copy = dir.path("doc");
    clean(&run(&repository("config/debian/copy-manual"), &[&copy], ""));
    let root = Path::new(&copy);
    let documents = read_files_in(root, "", ".md");
    assert!(documents.contains_key("docs/guide/quick-start.md"));
    let offences = dead_links(&documents, |path| root.join(path).exists());
    assert!(offences.is_empty(), "\n{}\n", offences.join("\n"));
}

#[test]
fn the_contents_list_every_page() {
    let (mut pages, contents) = (read_files("docs/", ".md"), "docs/README.md");
    for (_, link) in links(&pages.remove(contents).unwrap()) {
        pages.remove(&resolve(contents, link));
    }
    assert!(pages.is_empty(), "{:?}", pages.keys());
}

#[test]
fn the_pages_that_messages_comments_and_shipped_files_name_exist() {
    let pages = read_files("docs/", ".md");
    let sources = [("", ".rs"), ("src/", ".md"), ("config/", "")];
    for (path, text) in sources
        .into_iter()
        .flat_map(|(dir, suffix)| read_files(dir, suffix))
    {
        let words = text.split(|it: char| !it.is_alphanumeric() && !"/.-".contains(it));
        for word in words.map(|it| it.trim_end_matches('.')) {
            let is_page = word.starts_with("docs/") && word.ends_with(".md");
            assert!(!is_page || pages.contains_key(word), "{path}: {word}");
        }
    }
}

#[test]
fn links_to_nowhere_are_found() {
    let from = "\
# It's `a` page: one

[two](b/two.md), [`two`](./b/two.md#deep-down), [here](#its-a-page-one), `[no](link)`
[gone](two.md) and [gone](b/two.md#deep)
```
[no](link)
# No heading
```
[web](https://example.org/x), [item](node::Node), [gone](#no-heading)
";
    let to = "## Deep down\n[up](../one.md) ![gone](one.svg)\n";
    let documents = Files::from([
        ("one.md".to_owned(), from.to_owned()),
        ("b/two.md".to_owned(), to.to_owned()),
    ]);
    let found = dead_links(&documents, |path| documents.contains_key(path));
    let expected = [
        "b/two.md:2: one.svg: there is no b/one.svg",
        "one.md:4: two.md: there is no two.md",
        "one.md:4: b/two.md#deep: b/two.md has no such heading",
        "one.md:9: node::Node: there is no node::Node",
        "one.md:9: #no-heading: one.md has no such heading",
    ];
    assert_eq!(found, expected);
}
