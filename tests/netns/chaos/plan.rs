//! Generates a scenario from a seed: rounds of overlapping faults, each followed by a quiet period
//! in which the cluster must converge.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::scenario::{Bounds, Check, Command, Expected, Fault, Kind, Scenario, Transport};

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
    faults: Vec<Fault>,
    /// Nodes that already have a fault in this round.
    taken: Vec<usize>,
}

/// Generates a scenario of about `minutes`, deterministically from the seed.
pub fn draw(rng_seed: u64, minutes: f64, nodes: usize) -> Scenario {
    assert!(nodes >= NODES_MIN, "at least {NODES_MIN} nodes");
    let mut draw = Draw {
        rng: Xoshiro256PlusPlus::seed_from_u64(rng_seed),
        nodes,
        faults: Vec::new(),
        taken: Vec::new(),
    };
    let rounds = (minutes * 60.0 / (ROUND + CALM)).round().max(1.0) as u32;
    let (mut checks, mut commands) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        let begin = f64::from(round) * (ROUND + CALM);
        draw.round(round, begin);
        let ends = draw
            .faults
            .iter()
            .filter_map(|fault| Some(fault.at + fault.length?));
        checks.push(Check {
            // Check once the round's last fault has ended.
            at: ends.fold(begin, f64::max),
            within: CALM,
            what: Expected::Agreement,
        });
        if round % ROTATED_EVERY == 1 {
            commands.extend(rotation(
                round / ROTATED_EVERY + 1,
                begin + ROUND + CALM / 2.0,
            ));
        }
    }
    draw.faults
        .sort_by(|one, other| one.at.total_cmp(&other.at));
    Scenario {
        about: format!("drawn from seed {rng_seed}"),
        nodes,
        flags: Vec::new(),
        memory: vec![format!("n{nodes}")],
        disks: DISKS.map(|number| format!("n{number}")).to_vec(),
        events_per_second: 12.0,
        keys: vec!["k1".to_owned()],
        faults: draw.faults,
        commands,
        checks,
        bounds: Bounds::default(),
    }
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
        let nodes = Vec::new();
        let kind = match turn % 9 {
            0 => Kind::Loss {
                percent: self.rng.random_range(5..=20),
                nodes,
            },
            1 => Kind::SlowClients {
                nodes: vec![self.free_node()],
                clients: self.rng.random_range(20..100),
            },
            2 => self.disk_full(),
            3 => Kind::Delay {
                ms: self.rng.random_range(5..60),
                jitter_ms: self.rng.random_range(0..60),
                nodes,
            },
            4 => Kind::NoPorts {
                nodes: vec![self.free_node()],
            },
            5 => Kind::Twice { percent: 20, nodes },
            6 => Kind::Flip { percent: 5, nodes },
            7 => Kind::NoFiles {
                nodes: vec![self.free_node()],
            },
            _ => Kind::Block {
                from: vec![self.free_node()],
                to: vec![self.free_node()],
                only: [None, Some(Transport::Udp), Some(Transport::Tcp)]
                    [self.rng.random_range(0..3)],
            },
        };
        let at = begin + self.rng.random_range(0.0..4.0);
        let length = self.rng.random_range(12.0..18.0);
        self.add(at, length, kind);
    }

    /// Fills the disk of a node that does not restart in this round.
    fn disk_full(&mut self) -> Kind {
        let free = DISKS
            .into_iter()
            .find(|number| !self.taken.contains(number));
        let Some(number) = free else {
            let nodes = Vec::new();
            return Kind::Loss { percent: 10, nodes };
        };
        self.taken.push(number);
        Kind::DiskFull {
            nodes: vec![format!("n{number}")],
        }
    }

    /// One node leaves and one is killed, each for longer than the pause tolerance.
    fn absence(&mut self, begin: f64) {
        let at = begin + self.rng.random_range(1.0..4.0);
        let (leaves, dies) = (self.free_node(), self.free_node());
        let length = self.long();
        self.add(
            at,
            length,
            Kind::Leave {
                nodes: vec![leaves],
            },
        );
        let length = self.long();
        let uptime_ahead = self.rng.random_bool(0.5).then_some(864_000);
        let nodes = vec![dies];
        self.add(at + 2.0, length, killed(nodes, uptime_ahead));
    }

    /// A long partition of a few nodes.
    fn partition(&mut self, begin: f64) {
        let at = begin + self.rng.random_range(1.0..4.0);
        let size = self.rng.random_range(1..=self.nodes / 2);
        let mut side: Vec<String> = Vec::new();
        while side.len() < size {
            let name = format!("n{}", self.rng.random_range(1..=self.nodes));
            if !side.contains(&name) {
                side.push(name);
            }
        }
        let length = self.long();
        self.add(at, length, Kind::Partition { side });
    }

    /// Pauses several nodes in turn.
    fn pauses(&mut self, begin: f64) {
        for pause in 0..3 {
            let at = begin + 1.0 + 6.0 * f64::from(pause) + self.rng.random_range(0.0..1.0);
            let length = self.rng.random_range(SHORT);
            let nodes = vec![self.free_node()];
            self.add(at, length, Kind::Stop { nodes });
        }
    }

    /// Briefly blocks all input to one node, and blocks UDP from another.
    fn blocks(&mut self, begin: f64) {
        let at = begin + self.rng.random_range(1.0..4.0);
        let length = self.rng.random_range(SHORT);
        let deaf = Kind::Block {
            from: Vec::new(),
            to: vec![self.free_node()],
            only: None,
        };
        self.add(at, length, deaf);
        let length = self.long();
        let unheard = Kind::Block {
            from: vec![self.free_node()],
            to: Vec::new(),
            only: Some(Transport::Udp),
        };
        self.add(at + 6.0, length, unheard);
    }

    /// Kills a node `times` times, restarting it at once.
    fn quick_restarts(&mut self, begin: f64, times: u32) {
        let at = begin + self.rng.random_range(18.0..20.0);
        let length = self.rng.random_range(0.0..0.5);
        let nodes = vec![self.free_node()];
        for earlier in 0..times {
            self.add(
                at - 2.5 * f64::from(earlier),
                length,
                killed(nodes.clone(), None),
            );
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
    fn add(&mut self, at: f64, length: f64, kind: Kind) {
        let tenths = |seconds: f64| (seconds * 10.0).round() / 10.0;
        self.faults.push(Fault {
            at: tenths(at),
            length: Some(tenths(length)),
            kind,
        });
    }
}

/// The commands of one key rotation, run on three nodes. It also updates the key files.
fn rotation(turn: u32, at: f64) -> [Command; 3] {
    let (old, new) = (format!("k{turn}"), format!("k{}", turn + 1));
    let step = |number: u8, op: &str, key: &str| Command {
        at: at + 0.7 * f64::from(number),
        within: CALM,
        on: format!("n{}", number + 1),
        run: ["keys", op, key].map(str::to_owned).to_vec(),
        exit: 0,
        says: None,
        key_files: Vec::new(),
    };
    let mut steps = [
        step(0, "install", &new),
        step(1, "use", &new),
        step(2, "remove", &old),
    ];
    steps[1].key_files = vec![new];
    steps
}

fn killed(nodes: Vec<String>, uptime_ahead: Option<u64>) -> Kind {
    Kind::Kill {
        nodes,
        uptime_ahead,
        keys: Vec::new(),
        outcast: false,
    }
}
