//! The parts of the fixtures that depend on the operating system.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::LazyLock;

use rustix::process::Pid;

use crate::{Run, tools};

/// Whether every address in 127.0.0.0/8 can be bound. macOS has only 127.0.0.1.
pub(crate) fn has_loopback_network() -> bool {
    static HAS: LazyLock<bool> = LazyLock::new(|| UdpSocket::bind("127.64.0.1:0").is_ok());
    *HAS
}

/// Whether a process exists and is not a zombie. It need not be a child.
pub fn is_running(pid: &Pid) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"));
    stat.is_ok_and(|stat| !stat.contains(") Z "))
}

/// Whether all threads of a process are stopped or have ended.
pub fn is_stopped(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        let state = tools::run("ps", &["-o", "state=", "-p", &pid.to_string()], "");
        return tools::clean(&state).trim_start().starts_with(['T', 'Z']);
    };
    threads
        .flatten()
        .filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok())
        .all(|stat| stat.contains(") T ") || stat.contains(") Z "))
}

/// Lowers the priority of the calling thread. Other systems would lower that of all tests.
pub(crate) fn set_thread_niceness(niceness: i32) {
    if cfg!(target_os = "linux") {
        // This fails only if the priority is lower already.
        let _ = rustix::process::setpriority_process(None, niceness);
    }
}

/// Creates a private named pipe. rustix has no call for that on macOS.
pub fn make_fifo(path: impl AsRef<Path>) {
    let mut command = tools::command("mkfifo");
    tools::clean(&command.args(["-m", "600"]).arg(path.as_ref()).run());
}

/// Sets the size limit for the files that a running process writes. Needs Linux.
pub fn limit_file_size(pid: u32, bytes: Option<u64>) {
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{Pid, Resource, Rlimit, prlimit};

        let pid = Pid::from_raw(pid.cast_signed());
        let limit = Rlimit {
            current: bytes,
            maximum: None,
        };
        prlimit(pid, Resource::Fsize, limit).expect("set the limit");
    }
    #[cfg(not(target_os = "linux"))]
    panic!("only Linux can limit process {pid} to {bytes:?} bytes");
}
