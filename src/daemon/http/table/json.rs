//! The JSON representation of the member table.

use serde::Serialize;
use utoipa::ToSchema;

use crate::daemon::json::MemberJson;
use crate::member::Status;
use crate::node::{MemberView, Snapshot};

/// The member table, with any filter applied.
#[derive(Serialize, ToSchema)]
#[schema(as = Table)]
pub(crate) struct TableJson<'a> {
    cluster: &'a str,
    /// This node's name.
    local: &'a str,
    /// Increases with every change to a name, address, status, generation, incarnation, tag,
    /// service or maintenance window.
    index: u64,
    /// A hash of the table. Nodes with the same table have the same fingerprint.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    fingerprint: String,
    /// Counts for the whole table, ignoring the filter.
    counts: CountsJson,
    members: Vec<MemberJson<'a>>,
}

/// The number of members with each status.
#[derive(Serialize, ToSchema)]
#[schema(as = Counts)]
pub(crate) struct CountsJson {
    alive: usize,
    suspect: usize,
    dead: usize,
    left: usize,
}

impl<'a> TableJson<'a> {
    /// The members in `kept`, with the counts of the whole table.
    pub(crate) fn new(snapshot: &'a Snapshot, kept: impl Iterator<Item = &'a MemberView>) -> Self {
        TableJson {
            cluster: &snapshot.cluster,
            local: snapshot.local.as_str(),
            index: snapshot.index,
            fingerprint: fingerprint(snapshot),
            counts: CountsJson::new(snapshot),
            members: kept.map(MemberJson::new).collect(),
        }
    }
}

impl CountsJson {
    pub(crate) fn new(snapshot: &Snapshot) -> Self {
        CountsJson {
            alive: snapshot.count(Status::Alive),
            suspect: snapshot.count(Status::Suspect),
            dead: snapshot.count(Status::Dead),
            left: snapshot.count(Status::Left),
        }
    }
}

/// The table's fingerprint as 16 hex digits.
pub(crate) fn fingerprint(snapshot: &Snapshot) -> String {
    format!("{:016x}", snapshot.fingerprint)
}
