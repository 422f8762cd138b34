//! Table layout and the member table.

use unicode_width::UnicodeWidthStr;

use super::colours::Colour;
use super::names::natural_order;
use crate::cli::client::requests::{Member, Table};
use crate::cli::output::{escape, or_dash};
use crate::member::{Attribute, SharedTags};

/// Maximum width of the TAGS column. Tags that do not fit are counted.
const TAGS_WIDTH_MAX: usize = 120;

/// Formats `rows` with each column padded to its widest cell.
pub(crate) fn align<const N: usize>(rows: &[[String; N]]) -> String {
    let mut widths = [0; N];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.width());
        }
    }
    let mut text = String::new();
    for row in rows {
        let cells: Vec<String> = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell}{}", " ".repeat(width - cell.width())))
            .collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    text
}

/// Formats the member table, sorted by name.
pub(crate) fn members(table: &Table, coloured: bool) -> String {
    let mut members: Vec<&Member> = table.members.iter().collect();
    members.sort_by(|a, b| natural_order(a.display_name(), b.display_name()));
    members_in_order(members, coloured)
}

/// Formats the member table. Scripts rely on the column order, so add new columns at the end.
pub(crate) fn members_in_order<'a>(
    members: impl IntoIterator<Item = &'a Member>,
    coloured: bool,
) -> String {
    let heading = [
        "NAME",
        "ADDRESS",
        "STATUS",
        "GENERATION",
        "INCARNATION",
        "PHI",
        "RTT",
        "SINCE",
        "TAGS",
        // `maintenance_column` fills in this heading if a member needs the column.
        "",
    ];
    let mut rows = vec![heading.map(str::to_owned)];
    rows.extend(members.into_iter().map(row));
    maintenance_column(&mut rows);
    let text = align(&rows);
    if coloured {
        with_coloured_statuses(&text)
    } else {
        text
    }
}

/// The member's cell in the MAINTENANCE column, or an empty string.
pub(crate) fn maintenance(member: &Member) -> String {
    let window = member.maintenance.as_ref();
    window.map_or_else(String::new, |window| {
        format!("until {}", escape(&window.until))
    })
}

/// Gives the last column its heading and dashes if any row is in maintenance. Otherwise all its cells stay empty, so
/// the column does not show.
pub(crate) fn maintenance_column<const N: usize>(rows: &mut [[String; N]]) {
    if rows.iter().any(|row| !row[N - 1].is_empty()) {
        rows[0][N - 1] = "MAINTENANCE".into();
        for row in rows.iter_mut().filter(|row| row[N - 1].is_empty()) {
            row[N - 1] = "-".into();
        }
    }
}

/// Formats all tags except those that rumord uses internally. A value that could be mistaken for several is quoted.
pub(crate) fn tag_labels(tags: &SharedTags) -> impl Iterator<Item = String> {
    let tags = tags.iter().filter(|(key, _)| !Attribute::is_reserved(key));
    tags.map(|(key, value)| {
        if value.contains([',', ' ', '"']) {
            escape(&format!("{key}={value:?}"))
        } else {
            escape(&format!("{key}={value}"))
        }
    })
}

/// Colours the STATUS column of an aligned table.
fn with_coloured_statuses(text: &str) -> String {
    // The columns before this one are ASCII, so the heading's byte offset applies to every row.
    let offset = text.find("STATUS").unwrap_or(0);
    let painted = |line: &str| {
        let (before, rest) = line.split_at_checked(offset)?;
        let status = rest.split(' ').next()?;
        let colour = Colour::of_status(status)?;
        Some(format!(
            "{before}{}{}",
            colour.paint(status),
            &rest[status.len()..]
        ))
    };
    text.lines()
        .map(|line| painted(line).unwrap_or_else(|| line.to_owned()) + "\n")
        .collect()
}

/// Formats as many tags as fit in the TAGS column.
fn tags(tags: &SharedTags) -> String {
    let tags: Vec<String> = tag_labels(tags).collect();
    let mut text = String::new();
    for (number, shown) in tags.iter().enumerate() {
        let comma = if number > 0 { "," } else { "" };
        if text.chars().count() + shown.chars().count() > TAGS_WIDTH_MAX {
            return format!("{text}{comma}..{} more", tags.len() - number);
        }
        text.push_str(comma);
        text.push_str(shown);
    }
    if text.is_empty() { "-".into() } else { text }
}

fn row(member: &Member) -> [String; 10] {
    [
        escape(member.display_name()),
        or_dash(member.address),
        escape(&member.status),
        member.generation.to_string(),
        member.incarnation.to_string(),
        format!("{:.1}", member.phi),
        member
            .rtt_ms
            .map_or("-".into(), |rtt| format!("{rtt:.1}ms")),
        escape(&member.since),
        tags(&member.tags),
        maintenance(member),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn wide_characters_take_two_columns() {
        let rows = [["東京", "1"], ["paris", "2"]].map(|row| row.map(String::from));
        assert_eq!(align(&rows), "東京   1\nparis  2\n");
    }

    #[test]
    fn ambiguous_values_are_quoted_and_reserved_tags_hidden() {
        let all = [
            ("a", "1,b=2"),
            ("c", "x y"),
            (Attribute::FullName.key(), "long"),
        ];
        let all = all.map(|(key, value)| (key.into(), value.into()));
        assert_eq!(tags(&SharedTags::from_iter(all)), r#"a="1,b=2",c="x y""#);
    }

    #[test]
    fn many_tags_are_cut_and_counted() {
        let pair = |n: usize| (format!("k{n}"), "v".repeat(40));
        let many: SharedTags = (0..9).map(pair).collect();
        let text = tags(&many);
        assert!(
            text.starts_with("k0=vvv") && text.ends_with(",..7 more"),
            "{text}"
        );
        let large = SharedTags::from_iter([("k".to_owned(), "v".repeat(65_000))]);
        assert_eq!(tags(&large), "..1 more");
        assert_eq!(tags(&SharedTags::default()), "-");
    }

    #[test]
    fn columns_are_aligned_and_gaps_are_dashes() {
        let table: Table = serde_json::from_value(json!({
            "cluster": "lab", "local": "a", "index": 1, "fingerprint": "0",
            "members": [
                {"name": "a", "address": "127.0.0.1:7480", "status": "alive", "generation": 7,
                 "incarnation": 0, "phi": 0.04, "rtt_ms": null, "services": [],
                 "since": "2026-01-01T00:00:00.000Z", "tags": {"rack": "1", "zone": "a"}},
                {"name": "long-name", "address": null, "status": "suspect", "generation": 7,
                 "incarnation": 2, "phi": 5.25, "rtt_ms": 0.31, "services": [],
                 "since": "2026-01-01T00:00:00.000Z", "tags": {}},
            ],
        }))
        .expect("a table");
        let text = members(&table, false);
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[0].starts_with("NAME       ADDRESS         STATUS   GENERATION"),
            "{text}"
        );
        assert!(
            lines[1].ends_with("0.0  -      2026-01-01T00:00:00.000Z  rack=1,zone=a"),
            "{text}"
        );
        assert!(
            lines[2].starts_with("long-name  -               suspect  7"),
            "{text}"
        );
        let coloured = members(&table, true);
        let status = "127.0.0.1:7480  \u{1b}[32malive\u{1b}[0m    7";
        assert!(coloured.contains(status), "{coloured}");
        let status = "-               \u{1b}[33msuspect\u{1b}[0m  7";
        assert!(coloured.contains(status), "{coloured}");
        assert_eq!(
            coloured
                .replace("\u{1b}[32m", "")
                .replace("\u{1b}[33m", "")
                .replace("\u{1b}[0m", ""),
            text
        );
        assert!(
            lines[2].ends_with("5.2  0.3ms  2026-01-01T00:00:00.000Z  -"),
            "{text}"
        );
    }
}
