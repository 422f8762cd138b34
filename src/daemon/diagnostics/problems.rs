//! The rules that decide what is wrong, for `doctor`, `top`, the page and the metrics.
//!
//! A [`planned`] absence is no problem.

pub(super) mod address;
pub(crate) mod conditions;
pub(crate) mod events;
pub(crate) mod incidents;
#[cfg(feature = "locks")]
pub(crate) mod locks;
pub(crate) mod members;
pub(crate) mod node;
pub(crate) mod planned;
pub(crate) mod services;

use crate::api::Problem;

/// Members that are named in one line; the rest are counted.
const NAMED_MAX: usize = 5;

/// Puts the most urgent problems first.
pub(crate) fn sorted(mut problems: Vec<Problem>) -> Vec<Problem> {
    // Kinds are ordered by urgency.
    problems.sort_by_cached_key(Problem::kind);
    problems
}

/// Lists the first few names and counts the rest.
pub(crate) fn named(names: &[&str]) -> String {
    let shown = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
