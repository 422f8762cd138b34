//! Number ranges for log ids and table indexes.
//!
//! Clients resume from a plain integer, possibly on another node behind a load balancer. Each node
//! therefore counts in a range of its own, derived from its name. A foreign cursor falls outside
//! that range and is recognised instead of being mistaken for a local position.

use super::log::IDS_PER_GENERATION;
use crate::member::{Generation, NodeName};

/// The number after which `node` starts counting in `generation`. It grows with the generation and
/// stays below 2^53, the integer limit of JavaScript, until the year 2106.
pub(crate) fn base(node: &NodeName, generation: Generation) -> u64 {
    // 32 bits of the name's hash and a generation below 2^32 add up to 33 bits. A block of ids takes the other 20.
    let offset = u64::from_be_bytes(node.hash().to_wire()) >> 32;
    let block = generation.0.saturating_add(offset);
    block.saturating_mul(IDS_PER_GENERATION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_started_together_count_in_distant_ranges() {
        let generation = Generation(u32::MAX.into());
        let name = |n| format!("n{n}").parse().expect("valid");
        let mut bases: Vec<u64> = (0..100).map(|n| base(&name(n), generation)).collect();
        bases.sort_unstable();
        assert!(bases.windows(2).all(|pair| pair[1] - pair[0] > 1 << 28));
        assert!(bases[0] >= generation.0 * IDS_PER_GENERATION && bases[99] < 1 << 53);
        assert!(base(&name(1), Generation(8)) > base(&name(1), Generation(7)));
    }
}
