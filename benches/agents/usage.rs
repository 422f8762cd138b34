//! Resource use, read from `/proc`.

use std::process::Child;
use std::time::Duration;
use std::{fs, thread};

/// Mean resource use per agent.
pub struct Usage {
    pub cpu_ms_per_second: f64,
    pub resident_mib: f64,
    /// UDP and TCP, including headers.
    pub bytes_per_second: f64,
}

impl Usage {
    /// Observes `agents` for `length`. They must be the only users of the loopback interface.
    pub fn measure(agents: &[Child], length: Duration) -> Self {
        let count = agents.len() as f64;
        let mean = |of: fn(&Child) -> f64| agents.iter().map(of).sum::<f64>() / count;
        let (cpu, bytes) = (mean(cpu_ms), loopback_bytes());
        thread::sleep(length);
        Usage {
            cpu_ms_per_second: (mean(cpu_ms) - cpu) / length.as_secs_f64(),
            bytes_per_second: (loopback_bytes() - bytes) / count / length.as_secs_f64(),
            resident_mib: mean(resident_mib),
        }
    }
}

fn cpu_ms(agent: &Child) -> f64 {
    let path = format!("/proc/{}/stat", agent.id());
    // utime and stime, in ticks of 10 ms.
    10.0 * (field(&path, ")", 11) + field(&path, ")", 12))
}

fn resident_mib(agent: &Child) -> f64 {
    field(&format!("/proc/{}/status", agent.id()), "VmRSS:", 0) / 1024.0
}

fn loopback_bytes() -> f64 {
    field("/proc/self/net/dev", "lo:", 0)
}

/// Parses word `index` after `label` in a file.
fn field(path: &str, label: &str, index: usize) -> f64 {
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"));
    text.rsplit_once(label)
        .and_then(|(_, rest)| rest.split_whitespace().nth(index)?.parse().ok())
        .unwrap_or_else(|| panic!("{path} has no number after {label:?}"))
}
