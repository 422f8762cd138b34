//! Compares the settings that should be equal on all members.

use super::check::Check;
use super::facts::Facts;
use super::fault::{Fault, Role, Subject};
use crate::api::Path;
use crate::cli::output::count;

/// Reports each member's differences from this node, and the members that could not be compared.
pub(super) fn checks(facts: &Facts) -> Vec<Check> {
    let own = &facts.paths.settings;
    let paths = facts.paths.paths.iter();
    let (unknown, known): (Vec<&Path>, Vec<&Path>) =
        paths.partition(|path| path.settings.is_empty());
    let mut all = Vec::new();
    for (name, own) in own {
        for path in &known {
            let theirs = path.settings.get(name).filter(|theirs| *theirs != own);
            all.extend(theirs.map(|theirs| difference(name, theirs, own).about(&path.member)));
        }
    }
    if all.is_empty() && !known.is_empty() {
        let members = count(known.len(), "other member");
        all.push(Check::ok(
            "settings",
            format!("cluster-wide settings match those of {members}"),
        ));
    }
    if !unknown.is_empty() {
        let members = count(unknown.len(), "member");
        let detail = format!("unknown for {members}: not reached over TCP");
        // The role hides this note if other failures already explain why each of these members is silent.
        let silent = unknown.iter().map(|path| Subject::member(&path.member));
        all.push(
            Check::note("settings", detail, "").with_role(Role::new(Fault::Silence).on(silent)),
        );
    }
    all
}

fn difference(name: &str, theirs: &str, own: &str) -> Check {
    let effect = match name {
        "pause_tolerance" => ", and the shortest can decide when a member is dead",
        "dead_retention" => ", and the longest applies",
        _ => "",
    };
    let detail = format!("{name} is {theirs} there but {own} on this node{effect}");
    let remedy = format!("set the same {name} on all members, and restart those that change");
    Check::fail("settings", "settings", &detail, &remedy).grouped(detail, remedy)
}
