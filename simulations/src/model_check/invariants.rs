//! The list of invariants that the model checker enforces, and the functions and types that check
//! them.

pub use super::cluster::check_step as check;
pub use super::snapshot::{NodeSnapshot, Own, OwnerVersions, rank};
pub use super::transitions::check_sent;
pub use super::violation::Violation;

/// The names and descriptions of all invariants.
pub const INVARIANTS: [(&str, &str); 14] = [
    (
        "claims-only-rise",
        "a member's state never moves backwards in precedence",
    ),
    ("nobody-is-lost", "a node keeps every record"),
    (
        "only-the-owner-refutes",
        "no record has an incarnation or generation that its member has not reached",
    ),
    (
        "the-dead-return-by-a-larger-number",
        "a dead member returns only with a higher generation or incarnation",
    ),
    (
        "who-left-stays-left",
        "a member that left returns only as a later generation or another process",
    ),
    (
        "a-removal-stands",
        "a forgotten member returns only with a later generation",
    ),
    (
        "refutation-is-one-jump",
        "a node raises its incarnation only just past a received suspicion",
    ),
    (
        "the-accused-refutes",
        "a live node refutes a suspicion immediately",
    ),
    (
        "nothing-is-adopted-about-oneself",
        "gossip never changes a node's own generation, address or metadata",
    ),
    (
        "heartbeats-only-rise",
        "heartbeats never decrease or exceed the member's own counter",
    ),
    (
        "equal-fingerprints-mean-equal-tables",
        "two nodes with one fingerprint hold one table, suspect counted as alive",
    ),
    (
        "nobody-accuses-itself",
        "no node reports itself as suspect or dead",
    ),
    (
        "what-is-sent-can-be-read",
        "every message decodes and fits when encrypted; deadlines advance",
    ),
    (
        "healing-ends-in-the-truth",
        "without faults, live nodes converge on a correct table",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// [`rank`] and the core implement precedence independently.
    #[test]
    fn rank_orders_claims_as_the_core_does() {
        let claims = super::super::merge::claims();
        for one in &claims {
            for other in &claims {
                assert_eq!(
                    rank(one).cmp(&rank(other)),
                    one.cmp(other),
                    "{one:?} {other:?}"
                );
            }
        }
    }
}
