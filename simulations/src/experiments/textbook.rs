//! Textbook push gossip: in every round, each informed member tells one random other member.
//!
//! The informed members double per round while they are few, which takes log2 N rounds. Once most
//! are informed, each of the rest is missed with probability 1/e per round, which takes ln N more.
//! The mean is their sum plus a constant. Rounds are synchronous, and no message is lost.

use rand::RngExt;

use crate::rng::{Consumer, fork};

/// log2 N + ln N.
pub fn predicted_rounds(nodes: usize) -> f64 {
    libm::log2(nodes as f64) + libm::log(nodes as f64)
}

/// Spreads one change, and returns the number of informed members at the start and after each round.
pub fn informed_per_round(nodes: usize, seed: u64) -> Vec<usize> {
    // Mixing in the size gives each cluster size its own random stream.
    let mut rng = fork(seed ^ (nodes as u64).rotate_left(32), Consumer::Scenario);
    let mut is_informed = vec![false; nodes];
    is_informed[0] = true;
    let mut informed = vec![0];

    let mut counts = vec![1];
    while informed.len() < nodes {
        // The range is fixed here, so members informed in this round send only in the next.
        for sender in 0..informed.len() {
            let peer = (informed[sender] + rng.random_range(1..nodes)) % nodes;
            if !is_informed[peer] {
                is_informed[peer] = true;
                informed.push(peer);
            }
        }
        counts.push(informed.len());
    }
    counts
}
