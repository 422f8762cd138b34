//! Resource usage and counters of a node.

use std::time::Duration;

use support::sum_metric;

/// One sample of a process's resource usage.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    /// Resident memory.
    pub resident_kib: u64,
    /// Open descriptors.
    pub files: u64,
    /// Threads.
    pub threads: u64,
    /// Processor time since its start, in hundredths of a second.
    pub ticks: u64,
}

impl Usage {
    /// Returns `None` if the process has exited.
    pub fn of(pid: u32) -> Option<Self> {
        if pid == 0 {
            return None;
        }
        let read = |file: &str| std::fs::read_to_string(format!("/proc/{pid}/{file}")).ok();
        let (status, stat) = (read("status")?, read("stat")?);
        let number = |key: &str| -> Option<u64> {
            let line = status.lines().find_map(|line| line.strip_prefix(key))?;
            line.split_whitespace().next()?.parse().ok()
        };
        // utime and stime are fields 14 and 15 of stat: 11 and 12 after the name.
        let after_name: Vec<&str> = stat.rsplit(')').next()?.split_whitespace().collect();
        let ticks = |place: usize| after_name.get(place)?.parse::<u64>().ok();
        Some(Usage {
            resident_kib: number("VmRSS:")?,
            files: std::fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count() as u64,
            threads: number("Threads:")?,
            ticks: ticks(11)? + ticks(12)?,
        })
    }
}

/// A node's counters, summed across restarts.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    /// Probes with any outcome.
    pub probes: u64,
    /// Suspicions that it raised.
    pub suspicions: u64,
    /// Members declared dead that returned in the same generation.
    pub false_deaths: u64,
    /// Packets that it refused.
    pub rejected: u64,
}

impl Counts {
    /// Parses the output of `/metrics`.
    pub fn from_metrics(text: &str) -> Self {
        let sum = |name: &str, label: &str| sum_metric(text, name, &[label]) as u64;
        Counts {
            probes: sum("rumord_probes_total", ""),
            suspicions: sum("rumord_suspicions_total", "outcome=\"raised\""),
            false_deaths: sum("rumord_false_deaths_total", ""),
            rejected: sum("rumord_rejected_total", ""),
        }
    }

    fn plus(self, other: Self) -> Self {
        Counts {
            probes: self.probes + other.probes,
            suspicions: self.suspicions + other.suspicions,
            false_deaths: self.false_deaths + other.false_deaths,
            rejected: self.rejected + other.rejected,
        }
    }
}

/// All samples of a node.
#[derive(Default)]
pub struct Samples {
    /// Number of starts.
    pub lives: u32,
    /// The sample at the start of the run.
    pub start: Option<Usage>,
    /// The latest.
    pub last: Option<Usage>,
    /// Peak memory.
    pub resident_kib_max: u64,
    /// Peak number of descriptors.
    pub files_max: u64,
    /// Response times of `/livez`.
    latencies: Vec<Duration>,
    /// Hundredths of a second of processor time between two samples, which are a second apart.
    ticks: Vec<u64>,
    earlier_lives: Counts,
    this_life: Counts,
}

impl Samples {
    /// A new process has been started.
    pub fn begin_life(&mut self) {
        self.lives += 1;
        self.earlier_lives = self.earlier_lives.plus(self.this_life);
        self.this_life = Counts::default();
    }

    /// Takes the current usage as the baseline.
    pub fn begin_run(&mut self) {
        self.start = self.last;
    }

    /// Notes a sample, and how long `/livez` took if it was answered.
    pub fn take(&mut self, usage: Usage, latency: Option<Duration>) {
        let before = self.last.filter(|last| last.ticks <= usage.ticks);
        self.ticks
            .extend(before.map(|before| usage.ticks - before.ticks));
        self.last = Some(usage);
        self.resident_kib_max = self.resident_kib_max.max(usage.resident_kib);
        self.files_max = self.files_max.max(usage.files);
        self.latencies.extend(latency);
    }

    /// Records the counters of the current process.
    pub fn count(&mut self, counts: Counts) {
        self.this_life = counts;
    }

    /// The counters summed across restarts.
    pub fn counts(&self) -> Counts {
        self.earlier_lives.plus(self.this_life)
    }

    /// Mean CPU usage.
    pub fn processor_percent(&self) -> f64 {
        self.ticks.iter().sum::<u64>() as f64 / self.ticks.len().max(1) as f64
    }

    /// Response times of `/livez`.
    pub fn latencies(&self) -> &[Duration] {
        &self.latencies
    }
}
