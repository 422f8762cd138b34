//! Generations, statuses, and the precedence of claims about a member.
//!
//! Members gossip *claims* about each other's status, and every node keeps the highest. A member that hears itself
//! called suspect or dead *refutes* that by sending a higher claim.

use std::cmp::Ordering;
use std::fmt;

/// Maximum accepted increase of an incarnation within a generation. It is far above the refutations that a node can
/// miss, and far below the range of the counter.
const INCARNATION_JUMP_MAX: u32 = 1 << 16;

/// A number that is fixed for one run of a member and increases with each restart.
///
/// It is the larger of the stored generation plus one and the Unix time in seconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Generation(pub u64);

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A counter within a generation. Only the member itself raises it, to refute a suspicion.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Incarnation(pub u32);

impl Incarnation {
    /// The incarnation that refutes a suspicion of this one. Saturates.
    #[must_use]
    pub const fn past(self) -> Incarnation {
        Incarnation(self.0.saturating_add(1))
    }

    /// Whether `next` is plausible in the same generation. A real counter grows slowly, because each refutation takes
    /// seconds. A false claim far ahead could leave the member no higher value to refute it with.
    #[must_use]
    pub const fn accepts(self, next: Incarnation) -> bool {
        next.0 <= self.0.saturating_add(INCARNATION_JUMP_MAX)
    }

    /// Maximum incarnation accepted in the first claim about a generation. It allows for one refutation a second over
    /// half a year.
    pub const FIRST_MAX: Incarnation = Incarnation(1 << 24);
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Counter of heartbeats within a generation: grows every probe period and with every change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Version(pub u64);

/// 64 random bits that distinguish a restarted node from another node using the same name.
///
/// Persisted beside the generation; random per process where nothing is persisted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeId(pub u64);

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A member's status, ordered by precedence at equal incarnation (SWIM section 4.2). `Left` is
/// highest: a member that has left cannot return in the same generation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(
    feature = "serde-config",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "lowercase")
)]
pub enum Status {
    /// Responding, or not yet suspected.
    Alive,
    /// Silent for longer than loss explains; it may refute.
    Suspect,
    /// Silent beyond the pause tolerance.
    Dead,
    /// Left gracefully.
    Left,
}

impl Status {
    /// All statuses, in order of precedence.
    pub const ALL: [Status; 4] = [Status::Alive, Status::Suspect, Status::Dead, Status::Left];

    /// The lower-case name used in all interfaces.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Status::Alive => "alive",
            Status::Suspect => "suspect",
            Status::Dead => "dead",
            Status::Left => "left",
        }
    }

    /// Whether a member of this status still takes part: it is probed and gossiped to.
    #[must_use]
    pub const fn is_active(self) -> bool {
        matches!(self, Status::Alive | Status::Suspect)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A claim about a member's state, ordered by precedence.
///
/// The greater claim wins. Claims compare by these parts, in this order:
///
/// 1. The generation, so that a restart overrides everything about the previous run.
/// 2. `forgotten`, which therefore cannot be refuted.
/// 3. `strikes`. An *eviction* declares a member dead for heavy packet loss, and raises this count. A higher
///    incarnation cannot refute that, so the member stays dead until it adopts the raised count itself.
/// 4. The node id, which separates two processes with the same generation.
/// 5. Whether the member has left, so that no incarnation undoes a leave.
/// 6. The incarnation.
/// 7. The status.
///
/// ```
/// use rumord::internals::member::{Generation, Incarnation, Status, StatusClaim};
/// let alive = StatusClaim::alive(Generation(7), Default::default());
/// let suspect = StatusClaim { status: Status::Suspect, ..alive };
/// let refuted = StatusClaim { incarnation: Incarnation(1), ..alive };
/// assert!(suspect > alive && refuted > suspect);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct StatusClaim {
    /// The member's generation, which increases with each restart.
    pub generation: Generation,
    /// Whether an operator removed the member permanently. Its status is then `Left`.
    pub forgotten: bool,
    /// The number of evictions for packet loss in this generation.
    pub strikes: u16,
    /// The id of the node that owns the name.
    pub node_id: NodeId,
    /// The owner's refutation counter.
    pub incarnation: Incarnation,
    /// The claimed status.
    pub status: Status,
}

impl StatusClaim {
    /// Maximum eviction count accepted for a previously unknown member. This generous bound keeps a false claim from
    /// exhausting the counter.
    pub const STRIKES_FIRST_MAX: u16 = 1024;
    /// Maximum accepted increase of the eviction count. A member stays out for a while after each eviction, so a
    /// node would have to miss hours of gossip to fall this far behind.
    const STRIKES_MISSED_MAX: u16 = 16;

    /// Whether the eviction count of `claim`, about the same process, is plausible.
    #[must_use]
    pub const fn accepts_strikes(&self, claim: StatusClaim) -> bool {
        claim.strikes <= self.strikes.saturating_add(Self::STRIKES_MISSED_MAX)
    }

    /// The initial state of a process.
    #[must_use]
    pub const fn alive(generation: Generation, node_id: NodeId) -> Self {
        StatusClaim {
            generation,
            forgotten: false,
            strikes: 0,
            node_id,
            incarnation: Incarnation(0),
            status: Status::Alive,
        }
    }

    /// A copy with a different status.
    #[must_use]
    pub const fn with_status(self, status: Status) -> Self {
        StatusClaim { status, ..self }
    }

    /// A copy marked as permanently removed.
    #[must_use]
    pub const fn forgotten(self) -> Self {
        StatusClaim {
            forgotten: true,
            status: Status::Left,
            ..self
        }
    }

    /// The sort key, most significant part first.
    const fn precedence(&self) -> (Generation, bool, u16, NodeId, bool, Incarnation, Status) {
        (
            self.generation,
            self.forgotten,
            self.strikes,
            self.node_id,
            matches!(self.status, Status::Left),
            self.incarnation,
            self.status,
        )
    }

    /// The generation and node id that this claim refers to.
    #[must_use]
    pub const fn process(&self) -> (Generation, NodeId) {
        (self.generation, self.node_id)
    }
}

impl Ord for StatusClaim {
    fn cmp(&self, other: &Self) -> Ordering {
        self.precedence().cmp(&other.precedence())
    }
}

impl PartialOrd for StatusClaim {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(generation: u64, incarnation: u32, status: Status) -> StatusClaim {
        StatusClaim {
            incarnation: Incarnation(incarnation),
            status,
            ..StatusClaim::alive(Generation(generation), NodeId(9))
        }
    }

    /// uber-node/ringpop-node PR#15: at one incarnation the order of alive and faulty was open.
    #[test]
    fn precedence_is_the_documented_table() {
        use Status::{Alive, Dead, Left, Suspect};
        let ascending = [
            claim(1, 0, Alive),
            claim(1, 0, Suspect),
            claim(1, 0, Dead),
            claim(1, 1, Alive),
            claim(1, 1, Suspect),
            claim(1, 2, Alive),
            // A member that has left never refutes.
            claim(1, 0, Left),
            claim(1, 1, Left),
            StatusClaim {
                node_id: NodeId(10),
                ..claim(1, 0, Alive)
            },
            StatusClaim {
                strikes: 1,
                ..claim(1, 0, Alive)
            },
            StatusClaim {
                strikes: 1,
                ..claim(1, 0, Left)
            },
            claim(1, 0, Alive).forgotten(),
            claim(2, 0, Alive),
        ];
        for pair in ascending.windows(2) {
            assert!(
                pair[0] < pair[1],
                "{:?} must lose to {:?}",
                pair[0],
                pair[1]
            );
        }
    }

    #[test]
    fn an_implausible_incarnation_is_rejected() {
        let held = Incarnation(7);
        assert!(held.accepts(Incarnation(0)) && held.accepts(Incarnation(7 + (1 << 16))));
        assert!(!held.accepts(Incarnation(8 + (1 << 16))));
        assert!(!held.accepts(Incarnation(u32::MAX)));
        assert!(Incarnation(u32::MAX - 1).accepts(Incarnation(u32::MAX)));
    }

    #[test]
    fn an_implausible_eviction_count_is_rejected() {
        let held = claim(1, 0, Status::Alive);
        let claimed = |strikes| StatusClaim { strikes, ..held };
        assert!(held.accepts_strikes(claimed(0)) && held.accepts_strikes(claimed(16)));
        assert!(!held.accepts_strikes(claimed(17)));
        assert!(claimed(u16::MAX).accepts_strikes(claimed(u16::MAX)));
    }

    #[test]
    fn refuting_the_largest_incarnation_does_not_wrap() {
        assert_eq!(Incarnation(u32::MAX).past(), Incarnation(u32::MAX));
    }
}
