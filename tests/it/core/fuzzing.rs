//! Runs every fuzz target briefly on its seeds and on deterministic mutations of them.
//!
//! hashicorp/memberlist#236, hashicorp/serf#339, hashicorp/memberlist#57, caio/foca#35: malformed
//! compound, compressed or empty messages crashed the process.

use std::collections::BTreeSet;

use rumord::internals::daemon::read_untrusted;
use rumord::internals::wire::{self, Carrier, HEADER_BYTES};
use rumord::protocol::{Event, Notification, WatchAction};
use support::cpu;

use crate::cases::mutation::{Rng, mutated};
use crate::cases::{cluster, frames, patches, peers, seeds, services};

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
    cpu::background();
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
#[ignore = "slow"]
fn slow_frames() {
    play(frames::frame, &seeds::frames(), 50_000);
}

#[test]
#[ignore = "slow"]
fn slow_bodies() {
    play(frames::body, &seeds::bodies(), 50_000);
}

#[test]
#[ignore = "slow"]
fn slow_streams() {
    play(crate::cases::streams::run, &seeds::streams(), 3000);
}

#[test]
#[ignore = "slow"]
fn slow_cores() {
    play(crate::cases::script::run, &seeds::scripts(), 1000);
}

#[test]
#[ignore = "slow"]
fn slow_running_clusters() {
    play(peers::run, &peers::seeds(), 1000);
}

#[test]
#[ignore = "slow"]
fn slow_metadata_patches() {
    play(patches::run, &patches::seeds(), 1500);
}

#[test]
#[ignore = "slow"]
fn slow_service_attributes() {
    let seeds = services::seeds();
    assert!(
        seeds
            .iter()
            .all(|seed| !services::decode(seed).instances().is_empty())
    );
    play(services::run, &seeds, 10_000);
}

#[test]
#[cfg(feature = "locks")]
fn lock_messages() {
    let seeds = crate::cases::locks::seeds();
    for seed in &seeds {
        let malformed = rumord::internals::daemon::check_lock_messages(seed);
        assert_eq!(malformed, 0, "{}", String::from_utf8_lossy(seed));
    }
    play(crate::cases::locks::run, &seeds, 20_000);
}

#[test]
#[ignore = "slow"]
fn slow_requests() {
    play(crate::cases::http::run, &seeds::requests(), 36_000);
}

#[test]
fn names() {
    play(crate::cases::names::run, &seeds::names(), 5000);
}

#[test]
fn settings() {
    play(crate::cases::settings::run, &seeds::settings(), 1500);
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

/// Writes the seeds of every target into `fuzz/seeds`, one file each.
#[test]
#[ignore = "writes files for cargo-fuzz"]
fn write_seeds() {
    let base = std::path::PathBuf::from(support::tools::repository("fuzz/seeds"));
    for (target, seeds) in seeds::all() {
        let dir = base.join(target);
        std::fs::create_dir_all(&dir).unwrap();
        for (number, seed) in seeds.iter().enumerate() {
            let file = dir.join(format!("{number:03}"));
            std::fs::write(file, seed).unwrap();
        }
        println!("{target}: {} seeds in {}", seeds.len(), dir.display());
    }
}

#[test]
fn seeds_cover_all_message_types() {
    let kind = |frame: &Vec<u8>| {
        wire::decode(cluster::tag(), frame, Carrier::Stream).unwrap();
        frame[HEADER_BYTES - 1]
    };
    let kinds: BTreeSet<_> = seeds::frames().iter().map(kind).collect();
    assert_eq!(Vec::from_iter(kinds), *frames::KINDS);
    let recorded: BTreeSet<_> = seeds::recorded().iter().map(kind).collect();
    assert!(recorded.len() >= 15, "recorded only {recorded:?}");
}

#[test]
fn cluster_seeds_reach_the_features_that_need_several_peers() {
    let feature = |event: &Event| match event {
        Event::CoordinateMoved(_) => Some("coordinate"),
        Event::MetadataPatched => Some("patch"),
        Event::QueryFinished { .. } => Some("query"),
        Event::Reverted(_) => Some("revert"),
        Event::SentToOtherZones(_) => Some("zone"),
        Event::Member(change) if change.address.is_some_and(|it| it.port() != 7480) => {
            Some("address")
        }
        _ => None,
    };
    let confirms =
        |it: &Notification| matches!(it, Notification::Watch(WatchAction::Confirm { .. }));

    let mut reached = BTreeSet::new();
    for seed in peers::seeds() {
        let cluster = peers::play(&seed);
        let events = cluster.hosts.iter().flat_map(|host| &host.events);
        reached.extend(events.filter_map(feature));
        reached.extend(
            cluster
                .driver
                .notifications
                .iter()
                .any(confirms)
                .then_some("watch"),
        );
    }
    assert_eq!(
        reached,
        BTreeSet::from([
            "address",
            "coordinate",
            "patch",
            "query",
            "revert",
            "watch",
            "zone"
        ])
    );
}

#[test]
fn every_body_seed_is_accepted_by_a_parser() {
    let rejections = |body: &str| read_untrusted(format!("/\n\n{body}").as_bytes()).len();
    for body in seeds::BODIES {
        assert!(rejections(body) < rejections("invalid"), "{body}");
    }
}
