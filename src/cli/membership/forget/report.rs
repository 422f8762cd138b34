//! Prints the selected members and what became of each.

use serde_json::json;

use super::Arguments;
use super::batch::{Batch, Removal, Stage};
use crate::cli::Failure;
use crate::cli::display::names::natural_order;
use crate::cli::display::table::align;
use crate::cli::output::{count, escape, or_dash, show};

/// Prints `batch` in the requested format.
///
/// # Errors
/// The output cannot be written.
pub(super) fn print(batch: &Batch, arguments: &Arguments) -> Result<(), Failure> {
    let mut removals: Vec<_> = batch.removals.iter().collect();
    removals.sort_by(|a, b| natural_order(a.member.display_name(), b.member.display_name()));
    let members = removals.iter().map(|Removal { member, stage }| {
        json!({
            "name": member.name,
            "address": member.address,
            "status": member.status,
            "since": member.since,
            "result": result(*stage),
            "confirmed": *stage == Stage::Confirmed,
        })
    });
    let body = json!({"dry_run": arguments.dry_run, "members": Vec::from_iter(members)});
    show(arguments.format, &body, |_| {
        if removals.is_empty() {
            "no member matches\n".into()
        } else {
            table(&removals) + &summary(&removals, arguments) + "\n"
        }
    })
}

const fn result(stage: Stage) -> &'static str {
    match stage {
        Stage::Selected => "selected",
        Stage::Probing => "probing",
        Stage::Forgotten | Stage::Confirmed => "forgotten",
        Stage::Kept => "kept",
    }
}

fn table(removals: &[&Removal]) -> String {
    let mut rows = vec![["NAME", "ADDRESS", "STATUS", "SINCE", "RESULT"].map(String::from)];
    rows.extend(removals.iter().map(|Removal { member, stage }| {
        [
            escape(member.display_name()),
            or_dash(member.address),
            escape(&member.status),
            escape(&member.since),
            result(*stage).into(),
        ]
    }));
    align(&rows)
}

fn summary(removals: &[&Removal], arguments: &Arguments) -> String {
    if arguments.dry_run {
        let selected = count(removals.len(), "member");
        return format!("dry run: {selected} selected, none removed");
    }
    let at = |stage| {
        removals
            .iter()
            .filter(|removal| removal.stage == stage)
            .count()
    };
    let unconfirmed = at(Stage::Forgotten);
    let confirmed = at(Stage::Confirmed);
    let mut text = count(unconfirmed + confirmed, "member") + " forgotten";
    if arguments.wait && confirmed > 0 && unconfirmed == 0 {
        text += "; confirmed by all alive members";
    }
    match at(Stage::Kept) {
        0 => text,
        kept => format!("{text}; {kept} came back and stayed"),
    }
}
