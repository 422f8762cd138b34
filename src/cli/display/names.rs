//! Sorting, listing and abbreviating member names for display.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use crate::cli::client::requests::Member;
use crate::cli::client::{Client, member_path};
use crate::cli::output::escape;

/// Bounds the memory of a long-running command in a cluster with high turnover.
const CACHED_NAMES_MAX: usize = 4096;

/// Looks up the full names of members. A name of over 63 bytes is shortened for gossip, and many responses carry only
/// the short form.
#[derive(Default)]
pub(crate) struct FullNames(BTreeMap<String, String>);

impl FullNames {
    /// Replaces a shortened `name`. It is left as it is if the member is no longer listed.
    pub(crate) fn expand(&mut self, client: &Client, name: &mut String) {
        if !is_shortened(name) {
            return;
        }
        if let Some(full) = self.0.get(name) {
            name.clone_from(full);
        } else if let Ok(member) = member_path(name).and_then(|path| client.get::<Member>(&path)) {
            if self.0.len() >= CACHED_NAMES_MAX {
                self.0.clear();
            }
            let short = std::mem::replace(name, member.display_name().into());
            self.0.insert(short, name.clone());
        }
    }
}

/// A shortened name ends in a hyphen and 12 hexadecimal digits of a hash.
fn is_shortened(name: &str) -> bool {
    name.rsplit_once('-')
        .is_some_and(|(_, hash)| hash.len() == 12 && u64::from_str_radix(hash, 16).is_ok())
}

/// Compares runs of digits by value, so that `n2` sorts before `n10`.
pub(crate) fn natural_order(a: &str, b: &str) -> Ordering {
    // Numbers of any size compare by their length without leading zeros, and then by their digits. Text sorts
    // after every number.
    fn runs(text: &str) -> impl Iterator<Item = (usize, &[u8])> {
        let runs = text
            .as_bytes()
            .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
        runs.map(|run| {
            if !run[0].is_ascii_digit() {
                return (usize::MAX, run);
            }
            let zeros = run.iter().take_while(|&&digit| digit == b'0').count();
            (run.len() - zeros, &run[zeros..])
        })
    }
    // The plain comparison breaks ties such as `n01` and `n1`.
    runs(a).cmp(runs(b)).then_with(|| a.cmp(b))
}

/// Lists up to `limit` names in natural order and counts the rest: `n1, n2 and 3 more`.
pub(crate) fn list(names: &[String], limit: usize) -> String {
    let mut sorted: Vec<&str> = names.iter().map(String::as_str).collect();
    sorted.sort_by(|a, b| natural_order(a, b));
    sorted.truncate(limit);
    let text = escape(&sorted.join(", "));
    match names.len() - sorted.len() {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}

/// Maps each distinct name longer than `width` to a unique label of at most `width` characters.
///
/// A label normally keeps both ends of the name. Names with the same ends show the part where
/// they differ instead, and are numbered if even that is not enough. The three forms look like `web-…prod`,
/// `…-eu-1-a…` and `…-eu-1-~2`.
pub(crate) fn abbreviate<'a>(
    names: impl Iterator<Item = &'a str>,
    width: usize,
) -> BTreeMap<&'a str, String> {
    let part = |name: &str, start, count| name.chars().skip(start).take(count).collect::<String>();

    // First keep both ends of each name.
    let mut by_ends: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let long: BTreeSet<_> = names.filter(|name| name.chars().count() > width).collect();
    for name in long {
        // The head, the ellipsis and the tail add up to `width`.
        let head = width / 2;
        let tail = width.saturating_sub(1) / 2;
        let end = part(name, name.chars().count() - tail, tail);
        by_ends
            .entry(format!("{}…{end}", part(name, 0, head)))
            .or_default()
            .push(name);
    }

    // Where the ends are equal, show the first difference, with a little of the text before it.
    let mut by_label: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (ends, group) in by_ends {
        if group.len() == 1 {
            by_label.insert(ends, group);
            continue;
        }

        let shared = |name: &&str| {
            name.chars()
                .zip(group[0].chars())
                .take_while(|(a, b)| a == b)
                .count()
        };
        let common_prefix = group.iter().map(shared).min().unwrap_or(0);
        let start = common_prefix.saturating_sub(width / 3);
        for name in group {
            let label = format!("…{}…", part(name, start, width.saturating_sub(2)));
            by_label.entry(label).or_default().push(name);
        }
    }

    // Number the labels that are still equal. The number replaces the end of a label, which could make the labels of
    // two groups equal, so the count runs across all groups.
    let mut labels = BTreeMap::new();
    for (label, group) in by_label {
        for &name in &group {
            let suffix = match group.len() {
                1 => String::new(),
                _ => format!("~{}", labels.len() + 1),
            };
            labels.insert(
                name,
                part(&label, 0, width.saturating_sub(suffix.len())) + &suffix,
            );
        }
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_sort_by_value() {
        let sorted = [
            "9",
            "n",
            "n02",
            "n2",
            "n2-9",
            "n2-10",
            "n10",
            "n99999999999999999999999",
            "o1",
        ];
        let mut names = sorted;
        names.reverse();
        names.sort_by(|a, b| natural_order(a, b));
        assert_eq!(names, sorted);
    }

    #[test]
    fn abbreviations_fit_and_are_unique_wherever_names_differ() {
        let names: Vec<_> = (0..90)
            .map(|n| format!("{}y{}", "x".repeat(n), "x".repeat(90 - n)))
            .collect();
        for width in 5..=90 {
            let labels = abbreviate(names.iter().map(String::as_str), width);
            assert_eq!(labels.values().collect::<BTreeSet<_>>().len(), names.len());
            assert!(labels.values().all(|label| label.chars().count() <= width));
        }
    }
}
