//! Compares the rates of plain lookups and of nearby ones, which prefer the agent's own zone.

use std::time::Duration;

use serde_json::json;
use support::flags::Flags;
use support::http::Client;
use support::poll;

use crate::clients::{Dns, HTTP_PORT, Http, address};
use crate::cluster::Cluster;
use crate::program::Program;
use crate::{rate, register};

const INSTANCES: usize = 300;
const ZONES: [&str; 3] = ["a", "b", "c"];
/// The two lookups take turns this often, so that other load on the machine affects both alike.
const ROUNDS: u32 = 10;
const PATHS: Lookups = Lookups {
    plain: "/v1/services?service=web&passing",
    nearby: "/v1/services?service=web&nearby",
};
const NAMES: Lookups = Lookups {
    plain: "web.service.consul",
    nearby: "web.nearby.consul",
};

/// The two ways to look the service up over one interface.
struct Lookups {
    plain: &'static str,
    nearby: &'static str,
}

/// Measures each rumord binary among `programs`.
pub fn compare(programs: &[Program], flags: &Flags) {
    let length = Duration::from_secs(flags.number("--seconds", 2)) / ROUNDS;
    let agents = flags.number("--members", 100).max(ZONES.len());
    for program in programs
        .iter()
        .filter(|program| matches!(program, Program::Rumord(_)))
    {
        let mut cluster = Cluster::new(program);
        cluster.grow(agents);
        for index in 0..agents {
            set_zone(index, ZONES[index % ZONES.len()]);
            register(
                &mut Http::new(index),
                "web",
                (index..INSTANCES).step_by(agents),
            );
        }
        Http::new(0).await_list("/v1/health/service/web?passing", INSTANCES);

        println!("\n{program}, {agents} agents, {INSTANCES} instances in three zones");
        let in_first_zone =
            (0..INSTANCES).filter(|number| (number % agents).is_multiple_of(ZONES.len()));
        measure(in_first_zone.count(), length);

        // The worst case is a lookup that finds nothing in its zone and then returns everything, so take
        // agent 0 out of its zone.
        set_zone(0, "");
        measure(INSTANCES, length);
    }
}

fn set_zone(index: usize, zone: &str) {
    let tags = json!({"region": "eu", "zone": zone}).to_string();
    let answer = Client::new(&address(HTTP_PORT + index)).put("/v1/self/tags", &tags);
    assert_eq!(answer.map(|answer| answer.status), Some(200));
}

/// Measures agent 0, once it finds this many instances nearby.
fn measure(nearby: usize, length: Duration) {
    poll("the nearby instances", || {
        let list = Client::new(&address(HTTP_PORT)).json(PATHS.nearby)?;
        (list["instances"].as_array()?.len() == nearby).then_some(())
    });

    println!("  {nearby} instances nearby");
    report("HTTP", PATHS, |path| {
        rate(
            length,
            || Http::new(0),
            |http| assert!(http.get(path).is_some()),
        )
    });
    report("DNS A over UDP", NAMES, |name| {
        rate(
            length,
            || Dns::for_name(0, name),
            |dns| assert!(dns.answers() > 0),
        )
    });
}

fn report(interface: &str, lookups: Lookups, rate: impl Fn(&str) -> f64) {
    let mut plain = 0.0;
    let mut nearby = 0.0;
    for _ in 0..ROUNDS {
        plain += rate(lookups.plain) / f64::from(ROUNDS);
        nearby += rate(lookups.nearby) / f64::from(ROUNDS);
    }

    let ratio = nearby / plain;
    println!("    {interface}: plain {plain:.0}/s, nearby {nearby:.0}/s, ratio {ratio:.2}");
}
