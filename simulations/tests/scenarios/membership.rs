//! Suspicion, failure verdicts and recovery.

mod calibration;
mod crashes;
mod eviction;
mod evidence;
mod exits;
mod link;
mod nat;
mod networks;
mod partition_recovery;
mod partitions;
mod pauses;
mod retention;
mod sites;
mod stalls;
mod suspicions;
mod tcp_only;
mod tombstones;
