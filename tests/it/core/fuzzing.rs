//! Runs every fuzz target briefly on its seeds and on deterministic mutations of them.
//!
//! hashicorp/memberlist#236, hashicorp/serf#339, hashicorp/memberlist#57, caio/foca#35: malformed
//! compound, compressed or empty messages crashed the process.

use crate::cases::mutation::{Rng, mutated};
use crate::cases::seeds;

/// The bytes under test, shown when the test fails with them.
struct Shown<'a>(&'a [u8]);

impl Drop for Shown<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let hex: String = self.0.iter().map(|byte| format!("{byte:02x}")).collect();
            eprintln!("with the bytes {hex}");
        }
    }
}

fn play(run: fn(&[u8]), seeds: &[Vec<u8>], mutations: usize) {
    assert!(seeds.len() > 4, "{} seeds", seeds.len());
    for seed in seeds {
        let shown = Shown(seed);
        run(shown.0);
    }
    let mut rng = Rng::seeded(1);
    for number in 0..mutations {
        let seed = &seeds[number % seeds.len()];
        let other = &seeds[rng.below(seeds.len())];
        let bytes = mutated(seed, other, &mut rng);
        let shown = Shown(&bytes);
        run(shown.0);
    }
}

#[test]
fn frames() {
    play(crate::cases::frames::frame, &seeds::frames(), 50_000);
}

#[test]
fn bodies() {
    play(crate::cases::frames::body, &seeds::bodies(), 50_000);
}

#[test]
fn streams() {
    play(crate::cases::streams::run, &seeds::streams(), 3000);
}

#[test]
fn cores() {
    play(crate::cases::script::run, &seeds::scripts(), 1000);
}

#[test]
fn requests() {
    play(crate::cases::http::run, &seeds::requests(), 20_000);
}

#[test]
fn names() {
    play(crate::cases::names::run, &seeds::names(), 20_000);
}

#[test]
fn settings() {
    play(crate::cases::settings::run, &seeds::settings(), 3000);
}

#[test]
fn keys() {
    play(crate::cases::keys::run, &seeds::keys(), 3000);
}

#[test]
fn credentials() {
    play(crate::cases::credentials::run, &seeds::credentials(), 3000);
}

#[test]
fn stores() {
    play(crate::cases::store::run, &seeds::stores(), 60);
}

/// Writes the seeds of every target into `fuzz/seeds`, a file for each, for a fuzzer to begin with.
#[test]
#[ignore = "writes files for cargo-fuzz"]
fn write_seeds() {
    let base = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/seeds");
    for (target, seeds) in seeds::all() {
        let dir = base.join(target);
        std::fs::create_dir_all(&dir).expect("the repository can be written");
        for (number, seed) in seeds.iter().enumerate() {
            let file = dir.join(format!("{number:03}"));
            std::fs::write(file, seed).expect("it can");
        }
        println!("{target}: {} seeds in {}", seeds.len(), dir.display());
    }
}

/// The seeds cover every message kind, and most of them decode.
#[test]
fn seeds_hold_every_kind_of_message() {
    use rumord::wire::{self, Carrier, MessageKind};
    let decode = |frame: &Vec<u8>| {
        let message = wire::decode(crate::cases::cluster::tag(), frame, Carrier::Stream);
        message.expect("a good frame").kind()
    };
    let kinds: std::collections::BTreeSet<_> = seeds::frames().iter().map(decode).collect();
    assert_eq!(kinds.len(), MessageKind::ALL.len());
    let heard = seeds::heard();
    let heard: std::collections::BTreeSet<_> = heard.iter().map(decode).collect();
    assert!(heard.len() >= 12, "cores said only {heard:?}");
}
