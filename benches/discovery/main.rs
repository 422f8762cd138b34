//! Measures service discovery in rumord and, if `consul` is on the PATH, in Consul.
//!
//! `cargo bench --bench discovery` runs in a private network namespace. Both programs get the same
//! requests and use their LAN defaults. Consul runs as one server with client agents.
//!
//! | Flag | Default | Meaning |
//! |---|---|---|
//! | `--agents` | 20 | Cluster size for the propagation time and the request rates |
//! | `--trials` | 20 | Failed checks to time |
//! | `--seconds` | 2 | Duration of each request rate |
//! | `--large` | 50 | Cluster size for idle traffic and memory, with 100 instances per agent |
//! | `--members` | 100 | Cluster size for rumord's request rates with as many members as instances |
//! | `--busy` | | Measures only the busy cluster, which otherwise comes last |
//! | `--busy-setup` | all | `large` hosts, the same `watched` by 20 queries each, or `small` hosts with one bare instance |
//! | `--busy-agents` | 100 | Size of the busy cluster |
//! | `--busy-instances` | 50, or 1 if `small` | Its instances per agent |
//! | `--busy-rate` | 10, or 5 if `small` | Its changes per second |
//! | `--busy-seconds` | 15 | How long checks keep failing, and then instances keep being replaced |
//! | `--giant` | | Measures only one real rumord agent among scripted members |
//! | `--giant-members` | `100,10000` | The numbers of those members |
//! | `--giant-instances` | 17 | Their instances per member |
//! | `--nearby` | | Measures only rumord's nearby and plain lookups of 300 instances in three zones, on `--members` agents |
//! | `--outages` | | Measures only frozen hosts and restarts, with HAProxy and Traefik if installed, and then bad links |
//! | `--outage-agents` | 100 | Cluster size for the time that a frozen host stays in discovery |
//! | `--outage-trials` | 9 | Hosts to freeze for that, within 25 s; up to three for the proxies |
//! | `--link-seconds` | 290 | How long a host's link stays bad |
//! | `--links-only` | | Leaves out the other outages |
//! | `--stalls` | | Measures only removals of hosts whose agents stall, and then frozen hosts, in about five minutes |
//! | `--stall-seconds` | 180 | How long four of eight agents keep stalling |
//! | `--stall-trials` | 7 | Freezes of hosts that stalled, and of steady ones |
//! | `--programs` | `rumord,consul` | What to measure; any other entry is the path of a rumord binary |

mod busy;
mod clients;
mod cluster;
mod giant;
mod instance;
mod nearby;
mod outages;
mod program;
mod stalls;
mod verdicts;

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use support::flags::Flags;
use support::usage::Usage;
use support::{BOUND, namespace, poll};

use clients::{Dns, Http};
use cluster::Cluster;
use program::Program;

/// The instances of the queried service, and the instances per agent in the large cluster.
const INSTANCES: usize = 100;
/// The number of concurrent clients that generate load.
const CLIENTS: usize = 8;
/// Time for gossip to settle before an idle measurement.
const SETTLING: Duration = Duration::from_secs(8);
/// The length of that measurement.
const IDLE: Duration = Duration::from_secs(8);

fn main() {
    let flags = Flags::given();
    // The outage scenarios run this executable as their web server too.
    if let Some(address) = flags.value(outages::backend::FLAG) {
        return outages::backend::serve(address.into());
    }

    namespace::enter(&flags);
    if flags.has("--giant") {
        return giant::run(&flags);
    }

    let programs = Program::selected(&flags);
    if flags.has("--nearby") {
        return nearby::compare(&programs, &flags);
    }
    if flags.has("--outages") {
        return outages::compare(&programs, &flags);
    }
    if flags.has("--stalls") {
        return stalls::compare(&programs, &flags);
    }
    if !flags.has("--busy") {
        quiet_clusters(&programs, &flags);
    }
    busy::compare(&programs, &flags);
}

/// Measures propagation, request rates and idle cost in clusters without other changes.
fn quiet_clusters(programs: &[Program], flags: &Flags) {
    let length = Duration::from_secs(flags.number("--seconds", 2));
    for program in programs {
        let mut cluster = Cluster::new(program);
        cluster.grow(flags.number("--agents", 20).max(2));
        println!("\n{program}, {} agents", cluster.agents.len());
        propagation(&cluster, flags.number("--trials", 20).max(1));
        request_rates(&cluster, length);

        cluster.grow(flags.number("--large", 50));
        println!("{program}, {} agents", cluster.agents.len());
        idle_cost(&cluster);
    }

    // rumord's request rates once more, by default with one instance per member.
    for program in programs
        .iter()
        .filter(|program| matches!(program, Program::Rumord(_)))
    {
        let mut cluster = Cluster::new(program);
        cluster.grow(flags.number("--members", INSTANCES).max(1));
        println!("\n{program}, {} agents", cluster.agents.len());
        request_rates(&cluster, length);
    }
}

/// Registers instances of `name` with the given numbers, each with its own address and TTL check.
fn register(http: &mut Http, name: &str, numbers: impl IntoIterator<Item = usize>) {
    for number in numbers {
        let definition = json!({
            "Name": name, "ID": format!("{name}-{number}"), "Tags": ["green", "v=2"],
            "Address": format!("127.1.{}.{}", number / 250, 1 + number % 250), "Port": 8080,
            "Check": {"TTL": "1h", "Status": "passing"},
        });
        http.put("/v1/agent/service/register", &definition.to_string());
    }
}

/// Times how long it takes from reporting a TTL check as failed until no agent resolves its
/// service. Each trial has its own service, so flap damping plays no part.
fn propagation(cluster: &Cluster, trials: usize) {
    let agents = cluster.agents.len();
    let trial = |trial: usize| {
        let name = format!("trial{trial}");
        // The agents other than agent 0 take turns as the owner of the instance.
        let mut owner = Http::new(1 + trial % (agents - 1));
        register(&mut owner, &name, [0]);

        let resolvers: Vec<_> = (0..agents).map(|index| Dns::new(index, &name)).collect();
        for resolver in &resolvers {
            poll("the instance in DNS", || {
                (resolver.answers() == 1).then_some(())
            });
        }

        thread::sleep(Duration::from_millis(300));
        let start = Instant::now();
        owner.put(&format!("/v1/agent/check/fail/service:{name}-0"), "");
        for resolver in &resolvers {
            while resolver.answers() > 0 {
                assert!(start.elapsed() < BOUND, "the instance stays in DNS");
                thread::sleep(Duration::from_micros(500));
            }
        }
        let elapsed = start.elapsed();

        owner.put(&format!("/v1/agent/service/deregister/{name}-0"), "");
        elapsed
    };

    let mut times: Vec<_> = (0..trials).map(trial).collect();
    times.sort();
    let median = times[trials / 2];
    let worst = times[trials - 1];
    println!("  failed check out of DNS everywhere: median {median:.1?}, worst {worst:.1?}");
}

/// Measures HTTP and DNS lookups at agent 0. For Consul, that is the server, which needs no network
/// round trip to answer.
fn request_rates(cluster: &Cluster, length: Duration) {
    const HEALTH: &str = "/v1/health/service/web?passing";
    let agents = cluster.agents.len();
    for index in 0..agents {
        register(
            &mut Http::new(index),
            "web",
            (index..INSTANCES).step_by(agents),
        );
    }
    Http::new(0).await_list(HEALTH, INSTANCES);

    let second_path = match cluster.program {
        Program::Rumord(_) => "/v1/members",
        Program::Consul => "/v1/health/service/web?passing&cached",
    };
    for path in [HEALTH, second_path] {
        let rate = rate(
            length,
            || Http::new(0),
            |http| assert!(http.get(path).is_some()),
        );
        let bytes = Http::new(0).get(path).map_or(0, <[u8]>::len);
        println!("  {path}: {rate:.0} requests/s, {bytes} bytes each");
    }

    let rate = rate(
        length,
        || Dns::new(0, "web"),
        |dns| assert!(dns.answers() > 0),
    );
    let records = Dns::new(0, "web").answers();
    println!("  DNS A over UDP: {rate:.0} queries/s, {records} records each");

    for number in 0..INSTANCES {
        Http::new(number % agents).put(&format!("/v1/agent/service/deregister/web-{number}"), "");
    }
}

/// Requests per second of [`CLIENTS`] clients, each of which waits for its previous response.
fn rate<C>(length: Duration, connect: impl Fn() -> C + Sync, send: impl Fn(&mut C) + Sync) -> f64 {
    let start = Instant::now();
    let run = || {
        let mut client = connect();
        let mut count = 0_u32;
        while start.elapsed() < length {
            send(&mut client);
            count += 1;
        }
        count
    };

    let total: u32 = thread::scope(|scope| {
        let threads = [(); CLIENTS].map(|()| scope.spawn(run));
        threads
            .map(|thread| thread.join().expect("every request succeeds"))
            .iter()
            .sum()
    });
    f64::from(total) / start.elapsed().as_secs_f64()
}

/// Measures an idle cluster before and after every agent registers [`INSTANCES`] services.
fn idle_cost(cluster: &Cluster) {
    let agents = cluster.agents.len();
    let measure = |instances: usize| {
        thread::sleep(SETTLING);
        let ((), usage) = Usage::during(&cluster.agents, || thread::sleep(IDLE));
        println!(
            "  idle with {instances} instances, mean per agent: {:.0} B/s, {:.1} packets/s, \
             {:.1} MiB resident, {:.1} MiB private, {:.1} ms CPU/s",
            usage.bytes_per_second,
            usage.packets_per_second,
            usage.resident_mib,
            usage.private_mib,
            usage.cpu_ms_per_second
        );
    };

    measure(0);

    let start = Instant::now();
    thread::scope(|scope| {
        for index in 0..agents {
            scope.spawn(move || {
                let mut http = Http::new(index);
                (1..=INSTANCES)
                    .for_each(|number| register(&mut http, &format!("s{number}"), [index]));
            });
        }
    });

    for number in 1..=INSTANCES {
        Http::new(0).await_list(&format!("/v1/catalog/service/s{number}"), agents);
    }
    for index in 0..agents {
        Http::new(index).await_list(&format!("/v1/catalog/service/s{INSTANCES}"), agents);
    }
    println!(
        "  registered and visible everywhere after {:.1?}",
        start.elapsed()
    );

    measure(agents * INSTANCES);
}
