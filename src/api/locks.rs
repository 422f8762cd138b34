//! The response of `GET /v1/locks`. It is generic over the type of a lock, because the lock service defines that type
//! and also replicates it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The held locks, by name.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct LockList<L> {
    pub(crate) locks: Vec<L>,
}
