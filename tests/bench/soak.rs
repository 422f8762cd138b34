//! Real agents under faults of every kind for as long as one likes, in a network of namespaces.
//!
//! `cargo bench --bench soak -- --minutes 10 --seed 7 --nodes 7` draws faults from the seed, prints
//! them as a scenario that can be played again (`--file FILE`), plays them, and prints what every
//! node used and counted. It ends with exit code 1 if anything did not hold: agreement after each
//! round of faults, nobody held dead without a reason, no ghost, every event that was answered on
//! every node once, and neither memory nor descriptors, threads or logs growing beyond bounds.
//!
//! Runs as root or inside a user namespace of its own, with `ip`, `nft`, `unshare`, `nsenter` and
//! `mount`; it says what is missing. `--profile dev` before `--` saves the release build.

#[cfg(target_os = "linux")]
#[path = "../support/agent.rs"]
#[allow(dead_code, reason = "shared with the tests, which use more of it")]
mod agent;
#[cfg(target_os = "linux")]
#[path = "../netns/chaos/chaos.rs"]
mod chaos;
#[cfg(target_os = "linux")]
#[path = "../netns/dir.rs"]
mod dir;
#[cfg(target_os = "linux")]
#[path = "../support/flags.rs"]
#[allow(dead_code, reason = "each benchmark uses some of it")]
mod flags;
#[cfg(target_os = "linux")]
#[path = "../netns/host.rs"]
#[allow(dead_code, reason = "shared with the tests, which use more of it")]
mod host;
#[cfg(target_os = "linux")]
#[path = "../netns/lab.rs"]
#[allow(dead_code, reason = "shared with the tests, which use more of it")]
mod lab;
#[cfg(target_os = "linux")]
#[path = "../netns/tools.rs"]
mod tools;

#[cfg(target_os = "linux")]
fn main() {
    tools::prepare().expect("the soak test needs network namespaces");
    let scenario = scenario();
    println!("{scenario}\n");
    let outcome = chaos::play::play(&scenario);
    println!("\n{outcome}");
    std::process::exit(i32::from(!outcome.passed()));
}

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("the soak cannot run here: it needs the network namespaces of Linux");
    std::process::exit(1);
}

/// What the command line asks for.
#[cfg(target_os = "linux")]
fn scenario() -> chaos::scenario::Scenario {
    let flags = flags::Flags::given();
    if let Some(file) = flags.value("--file") {
        return chaos::scenario::Scenario::read(std::path::Path::new(file));
    }
    let rng_seed = flags.number("--seed", 1);
    let minutes = flags.number("--minutes", 10.0);
    let nodes = flags.number("--nodes", chaos::plan::NODES_MIN);
    chaos::plan::draw(rng_seed, minutes, nodes)
}
