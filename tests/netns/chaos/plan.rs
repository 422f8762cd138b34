//! Generates a scenario from a seed: rounds of overlapping faults, each followed by a quiet period
//! in which the cluster must converge.

use std::collections::BTreeSet;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use rumord_scenario::Input;

/// Lengths of a round and of the quiet period. No fault outlasts its round.
const ROUND: f64 = 25.0;
const CALM: f64 = 5.0;
/// Keys are rotated in one of this many quiet periods.
const ROTATED_EVERY: u32 = 3;
/// Number of non-fatal faults that last most of a round.
const BACKGROUND: usize = 3;
/// Enough nodes for each to have at most one fault per round.
pub const NODES_MIN: usize = 7;
/// Nodes with small disks of their own.
const DISKS: [usize; 2] = [2, 3];
/// Pauses and cuts that are shorter than the pause tolerance.
const SHORT: std::ops::Range<f64> = 1.0..4.2;
/// Cuts and absences that outlast it.
const LONG: std::ops::Range<f64> = 8.0..14.0;

/// The fault generator.
struct Draw {
    rng: Xoshiro256PlusPlus,
    nodes: usize,
    /// The start and the TOML keys of each fault.
    faults: Vec<(f64, String)>,
    /// The time at which the last fault ends.
    end: f64,
    /// Nodes that already have a fault in this round.
    taken: Vec<usize>,
}

/// Generates a scenario file of about `minutes`, deterministically from the seed.
pub fn draw(rng_seed: u64, minutes: f64, nodes: usize) -> Input {
    assert!(nodes >= NODES_MIN, "at least {NODES_MIN} nodes");
    let mut draw = Draw {
        rng: Xoshiro256PlusPlus::seed_from_u64(rng_seed),
        nodes,
        faults: Vec::new(),
        end: 0.0,
        taken: Vec::new(),
    };
    let rounds = (minutes * 60.0 / (ROUND + CALM)).round().max(1.0) as u32;
    let (mut checks, mut commands) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        let begin = f64::from(round) * (ROUND + CALM);
        draw.round(round, begin);
        checks.push(format!(
            "at = {:.1}, within = {CALM}, check = 'agreement'",
            draw.end
        ));
        if round % ROTATED_EVERY == 1 {
            commands.extend(rotation(
                round / ROTATED_EVERY + 1,
                begin + ROUND + CALM / 2.0,
            ));
        }
    }
    draw.faults.sort_by(|a, b| a.0.total_cmp(&b.0));
    let name = format!("seed {rng_seed}");
    let lines = [
        format!("about = 'drawn from {name}'"),
        format!("nodes = {nodes}"),
        format!("memory = ['n{nodes}']"),
        format!("disks = {:?}", DISKS.map(|number| format!("n{number}"))),
        "events_per_second = 12".to_owned(),
        format!(
            "faults = {}",
            tables(draw.faults.into_iter().map(|it| it.1))
        ),
        format!("commands = {}", tables(commands)),
        format!("checks = {}", tables(checks)),
    ];
    let text = lines.join("\n");
    Input { name, text }
}

impl Draw {
    /// Adds one round of background faults and outages.
    fn round(&mut self, round: u32, begin: f64) {
        self.taken.clear();
        for n in 0..BACKGROUND {
            // Cycle through all kinds.
            self.background(round as usize * BACKGROUND + n, begin);
        }
        match round % 4 {
            0 => self.absence(begin),
            1 => self.partition(begin),
            2 => self.pauses(begin),
            _ => self.blocks(begin),
        }
        // The round with long absences gets a crash loop that overlaps them.
        self.quick_restarts(begin, if round.is_multiple_of(4) { 6 } else { 1 });
    }

    fn background(&mut self, turn: usize, begin: f64) {
        let kind = match turn % 9 {
            0 => format!("'loss', percent = {}", self.rng.random_range(5..=20_u8)),
            1 => format!(
                "'slow_clients', nodes = '{}', clients = {}",
                self.free_node(),
                self.rng.random_range(20..100_usize)
            ),
            2 => self.disk_full(),
            3 => format!(
                "'delay', ms = {}, jitter_ms = {}",
                self.rng.random_range(5..60_u64),
                self.rng.random_range(0..60_u64)
            ),
            4 => format!("'no_ports', nodes = '{}'", self.free_node()),
            5 => "'twice', percent = 20".to_owned(),
            6 => "'flip', percent = 5".to_owned(),
            7 => format!("'no_files', nodes = '{}'", self.free_node()),
            _ => format!(
                "'block', from = '{}', to = '{}'{}",
                self.free_node(),
                self.free_node(),
                ["", ", only = 'udp'", ", only = 'tcp'"][self.rng.random_range(0..3)]
            ),
        };
        let at = begin + self.rng.random_range(0.0..4.0);
        let length = self.rng.random_range(12.0..18.0);
        self.add(at, length, &kind);
    }

    /// Fills the disk of a node that does not restart in this round.
    fn disk_full(&mut self) -> String {
        let free = DISKS
            .into_iter()
            .find(|number| !self.taken.contains(number));
        let Some(number) = free else {
            return "'loss', percent = 10".to_owned();
        };
        self.taken.push(number);
        format!("'disk_full', nodes = 'n{number}'")
    }

    /// One node leaves and one is killed, each for longer than the pause tolerance.
    fn absence(&mut self, begin: f64) {
        let at = begin + self.rng.random_range(1.0..4.0);
        let (leaves, dies) = (self.free_node(), self.free_node());
        let length = self.long();
        self.add(at, length, &format!("'leave', nodes = '{leaves}'"));
        let length = self.long();
        let clock = match self.rng.random_bool(0.5) {
            true => ", uptime_ahead = 864000",
            false => "",
        };
        self.add(
            at + 2.0,
            length,
            &format!("'kill', nodes = '{dies}'{clock}"),
        );
    }

    /// A long partition of a few nodes.
    fn partition(&mut self, begin: f64) {
        let at = begin + self.rng.random_range(1.0..4.0);
        let size = self.rng.random_range(1..=self.nodes / 2);
        let mut side = BTreeSet::new();
        while side.len() < size {
            side.insert(format!("n{}", self.rng.random_range(1..=self.nodes)));
        }
        let length = self.long();
        self.add(
            at,
            length,
            &format!("'partition', side = {:?}", Vec::from_iter(side)),
        );
    }

    /// Pauses several nodes in turn.
    fn pauses(&mut self, begin: f64) {
        for pause in 0..3 {
            let at = begin + 1.0 + 6.0 * f64::from(pause) + self.rng.random_range(0.0..1.0);
            let length = self.rng.random_range(SHORT);
            let stop = format!("'stop', nodes = '{}'", self.free_node());
            self.add(at, length, &stop);
        }
    }

    /// Briefly blocks all input to one node, and blocks UDP from another.
    fn blocks(&mut self, begin: f64) {
        let at = begin + self.rng.random_range(1.0..4.0);
        let length = self.rng.random_range(SHORT);
        let inbound = format!("'block', to = '{}'", self.free_node());
        self.add(at, length, &inbound);
        let length = self.long();
        let outbound = format!("'block', from = '{}', only = 'udp'", self.free_node());
        self.add(at + 6.0, length, &outbound);
    }

    /// Kills a node `times` times, restarting it at once.
    fn quick_restarts(&mut self, begin: f64, times: u32) {
        let at = begin + self.rng.random_range(18.0..20.0);
        let length = self.rng.random_range(0.0..0.5);
        let kill = format!("'kill', nodes = '{}'", self.free_node());
        for earlier in 0..times {
            self.add(at - 2.5 * f64::from(earlier), length, &kill);
        }
    }

    fn long(&mut self) -> f64 {
        self.rng.random_range(LONG)
    }

    /// Picks a node without a fault in this round, if there is one.
    fn free_node(&mut self) -> String {
        loop {
            let number = self.rng.random_range(1..=self.nodes);
            if self.taken.len() >= self.nodes || !self.taken.contains(&number) {
                self.taken.push(number);
                return format!("n{number}");
            }
        }
    }

    /// Adds a fault, with times rounded to 0.1 s.
    fn add(&mut self, at: f64, length: f64, kind: &str) {
        let [at, length] = [at, length].map(|seconds| (seconds * 10.0).round() / 10.0);
        self.faults
            .push((at, format!("at = {at}, for = {length}, fault = {kind}")));
        self.end = self.end.max(at + length);
    }
}

/// The commands of one key rotation, run on three nodes. It also updates the key files.
fn rotation(turn: u32, at: f64) -> [String; 3] {
    let (old, new) = (format!("k{turn}"), format!("k{}", turn + 1));
    let step = |number: u8, operation: &str, key: &str| {
        let (at, on) = (at + 0.7 * f64::from(number), number + 1);
        format!(
            "at = {at:.1}, within = {CALM}, on = 'n{on}', run = ['keys', '{operation}', '{key}']"
        )
    };
    [
        step(0, "install", &new),
        format!("{}, key_files = ['{new}']", step(1, "use", &new)),
        step(2, "remove", &old),
    ]
}

/// A TOML array with one inline table on each line.
fn tables(entries: impl IntoIterator<Item = String>) -> String {
    let lines = entries
        .into_iter()
        .map(|entry| format!("    {{ {entry} }},\n"));
    format!("[\n{}]", Vec::from_iter(lines).concat())
}
