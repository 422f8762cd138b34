//! Resource use, read from `/proc`.

use std::fs;
use std::process::Child;
use std::time::Instant;

/// Mean resource use per agent.
pub struct Usage {
    /// CPU time.
    pub cpu_ms_per_second: f64,
    /// Resident memory at the end.
    pub resident_mib: f64,
    /// The part of that memory that is not backed by files.
    pub private_mib: f64,
    /// UDP and TCP packets.
    pub packets_per_second: f64,
    /// UDP and TCP, including headers.
    pub bytes_per_second: f64,
}

impl Usage {
    /// Observes `agents` while `work` runs. They must be the only users of the loopback interface.
    pub fn during<T>(agents: &[Child], work: impl FnOnce() -> T) -> (T, Self) {
        let count = agents.len() as f64;
        let mean = |of: fn(&Child) -> f64| agents.iter().map(of).sum::<f64>() / count;
        let (cpu, bytes, packets) = (mean(cpu_ms), loopback_bytes(), loopback_packets());
        let start = Instant::now();
        let result = work();
        let seconds = start.elapsed().as_secs_f64();
        let usage = Usage {
            bytes_per_second: (loopback_bytes() - bytes) / count / seconds,
            packets_per_second: (loopback_packets() - packets) / count / seconds,
            cpu_ms_per_second: (mean(cpu_ms) - cpu) / seconds,
            resident_mib: mean(|agent| memory_mib(agent, "VmRSS:")),
            private_mib: mean(|agent| memory_mib(agent, "RssAnon:")),
        };
        (result, usage)
    }
}

/// The CPU time that `agent` has used.
pub fn cpu_ms(agent: &Child) -> f64 {
    let path = format!("/proc/{}/stat", agent.id());
    // utime and stime, in ticks of 10 ms.
    10.0 * (field(&path, ")", 11) + field(&path, ")", 12))
}

fn memory_mib(agent: &Child, label: &str) -> f64 {
    field(&format!("/proc/{}/status", agent.id()), label, 0) / 1024.0
}

/// The sockets that this process has open.
pub fn open_sockets() -> usize {
    let open = fs::read_dir("/proc/self/fd").expect("list the open files");
    let links = open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    links
        .filter(|link| link.to_string_lossy().starts_with("socket:"))
        .count()
}

/// The UDP and TCP packets sent in this network namespace so far.
pub fn loopback_packets() -> f64 {
    field("/proc/self/net/dev", "lo:", 1)
}

/// Their size, including headers.
pub fn loopback_bytes() -> f64 {
    field("/proc/self/net/dev", "lo:", 0)
}

/// Parses word `index` after `label` in a file.
pub fn field(path: &str, label: &str, index: usize) -> f64 {
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"));
    text.rsplit_once(label)
        .and_then(|(_, rest)| rest.split_whitespace().nth(index)?.parse().ok())
        .unwrap_or_else(|| panic!("{path} has no number after {label:?}"))
}
