//! Service instances: those of this node, with their health checks, and those of the whole cluster.

pub(super) mod checks;
pub(super) mod cluster_catalog;
pub(super) mod local_registry;
