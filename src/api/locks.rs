//! `GET /v1/locks`. The lock service defines the rows, which it also replicates.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The held locks, by name.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct LockList<L> {
    pub(crate) locks: Vec<L>,
}
