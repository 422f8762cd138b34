//! The process's limit on open files.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Enough for all HTTP connections, checks and gossip. The agent asks for no more, because its
/// children inherit the limit and some programs loop over every possible descriptor.
const WANTED: u64 = 16_384;

/// Raises the soft limit, which is often 1,024, as far as the hard limit allows.
pub(in crate::daemon) fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(WANTED, |maximum| maximum.min(WANTED));
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!(%error, "cannot raise the limit on open files; use `ulimit -n`");
        }
    }
}
