//! A soak test: real agents in network namespaces under random faults.
//!
//! `cargo bench --bench soak -- --minutes 10 --seed 7 --nodes 7` generates a scenario, prints it
//! for replay with `--file FILE`, runs it and reports each node's resource use. It exits with 1 if
//! the nodes fail to converge after a round, a healthy member is declared dead, a removed member
//! reappears, an accepted event is lost or duplicated, or resource use exceeds its bounds.
//!
//! It needs root or user namespaces, and `ip`, `nft`, `unshare`, `nsenter` and `mount`. Pass
//! `--profile dev` before `--` to skip the release build.

#[cfg(target_os = "linux")]
mod chaos;

#[cfg(target_os = "linux")]
fn main() {
    support::netns::prepare().expect("the soak test needs network namespaces");
    let scenario = scenario().unwrap_or_else(|error| {
        eprintln!("{error}");
        std::process::exit(2);
    });
    println!("{}\n", scenario.about);
    let outcome = chaos::play::play(&scenario);
    println!("\n{outcome}");
    std::process::exit(i32::from(!outcome.passed()));
}

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("the soak test needs Linux network namespaces");
    std::process::exit(1);
}

/// The scenario selected on the command line.
#[cfg(target_os = "linux")]
fn scenario() -> Result<chaos::scenario::Scenario, String> {
    let flags = support::flags::Flags::given();
    if let Some(file) = flags.value("--file") {
        return chaos::scenario::Scenario::read(std::path::Path::new(file));
    }
    let rng_seed = flags.number("--seed", 1);
    let minutes = flags.number("--minutes", 10.0);
    let nodes = flags.number("--nodes", chaos::plan::NODES_MIN);
    let input = chaos::plan::draw(rng_seed, minutes, nodes);
    println!("{}\n", input.text);
    chaos::scenario::Scenario::parse(&input)
}
