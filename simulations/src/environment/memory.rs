//! Estimates the memory that a run needs, to limit parallel runs and to refuse one that cannot fit.

use std::fs::read_to_string;
use std::path::Path;

/// Bytes per table entry. Members that start with full tables share their records.
const ENTRY_BYTES: u64 = 64;
/// Additional bytes per table entry if members have zones.
const ZONE_ENTRY_BYTES: u64 = 100;
/// Bytes per member for everything but its table.
const MEMBER_BYTES: u64 = 64 << 10;
/// Bytes that every member needs for each member that changes: a private copy of the changed record,
/// and the events about it.
const CHANGE_BYTES: u64 = 512;
const GIBIBYTE: f64 = (1_u64 << 30) as f64;

/// The size of one run.
#[derive(Clone, Copy, Default)]
pub struct Footprint {
    pub nodes: usize,
    /// The number of members that change status.
    pub changing: usize,
    /// The mean size of a member's metadata.
    pub metadata_bytes: usize,
    pub has_zone_tags: bool,
}

impl Footprint {
    /// The number of such runs that fit at once. Unlimited where the free memory is unknown.
    pub fn concurrency(self) -> Result<usize, String> {
        available().map_or(Ok(usize::MAX), |bytes| self.concurrency_in(bytes))
    }

    fn concurrency_in(self, available: u64) -> Result<usize, String> {
        let nodes = self.nodes as u64;
        let change_bytes =
            nodes.min(self.changing as u64) * (CHANGE_BYTES + self.metadata_bytes as u64);
        let entry_bytes = ENTRY_BYTES + u64::from(self.has_zone_tags) * ZONE_ENTRY_BYTES;
        let need = nodes * (nodes * entry_bytes + MEMBER_BYTES + change_bytes);

        if need > available {
            return Err(format!(
                "{nodes} members need about {:.1} GiB of memory, but {:.1} GiB is available; give \
                 fewer --nodes (half as many need a quarter)",
                need as f64 / GIBIBYTE,
                available as f64 / GIBIBYTE
            ));
        }
        Ok(usize::try_from(available / need.max(1)).unwrap_or(usize::MAX))
    }
}

/// The lowest of the free memory, the control group limits and the address space limit.
fn available() -> Option<u64> {
    // With cgroup v2, the limits of the process's group and of all its ancestors apply.
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    let group = groups
        .lines()
        .find_map(|line| line.strip_prefix("0::/"))
        .unwrap_or_default();
    let root = Path::new("/sys/fs/cgroup");
    let limits = Path::new(group)
        .ancestors()
        .map(|group| number(root.join(group).join("memory.max"), ""));

    let others = [
        // The limit of cgroup v1.
        number(root.join("memory/memory.limit_in_bytes"), ""),
        number("/proc/meminfo", "MemAvailable:").map(|kib| kib * 1024),
        number("/proc/self/limits", "Max address space"),
    ];
    limits.chain(others).flatten().min()
}

/// Reads the number that follows `label` at the start of a line.
pub fn number(path: impl AsRef<Path>, label: &str) -> Option<u64> {
    let text = read_to_string(path).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(label))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrency_shrinks_before_a_run_is_refused() {
        let run = Footprint {
            nodes: 16_384,
            ..Footprint::default()
        };
        assert_eq!(run.concurrency_in(40 << 30), Ok(2));
        assert_eq!(run.concurrency_in(20 << 30), Ok(1));
        let error = run.concurrency_in(8 << 30).unwrap_err();
        assert!(error.contains("17.0 GiB of memory, but 8.0 GiB"), "{error}");
    }
}
