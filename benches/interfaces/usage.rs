//! The CPU time and the memory of processes.

use std::fs;
use std::time::Duration;

use nix::time::ClockId;

#[derive(Clone, Copy, Default)]
pub struct Cost {
    pub cpu_ms: f64,
    pub peak_mib: f64,
}

/// The CPU time of a process. Unlike the files in `/proc`, its clock is exact and includes threads that have ended.
pub fn cpu_ms(pid: u32) -> f64 {
    // The id that `clock_getcpuclockid` returns on Linux.
    read_ms(ClockId::from_raw(((!(pid as i32) << 3) | 2) as _))
}

pub fn thread_cpu_ms() -> f64 {
    read_ms(ClockId::CLOCK_THREAD_CPUTIME_ID)
}

fn read_ms(clock: ClockId) -> f64 {
    Duration::from(clock.now().expect("read a CPU clock")).as_secs_f64() * 1e3
}

/// A field of `/proc/PID/status`, or 0 once the process has exited.
pub fn memory_mib(pid: u32, label: &str) -> f64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let kib = status
        .split_once(label)
        .and_then(|(_, rest)| rest.split_whitespace().next()?.parse().ok());
    kib.unwrap_or(0.0) / 1024.0
}

/// Makes the current resident memory of a process its peak.
pub fn reset_peak(pid: u32) {
    fs::write(format!("/proc/{pid}/clear_refs"), "5").expect("reset the peak memory");
}
