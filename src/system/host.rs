//! The names, limits and conventions of the host.

#[cfg(feature = "metrics")]
mod process;

pub(crate) use self::platform::*;
#[cfg(feature = "metrics")]
pub(crate) use self::process::Process;

/// Whether the system's name servers are those of `/etc/resolv.conf`, or a local one by default.
#[cfg(feature = "srv")]
pub(crate) const USES_RESOLV_CONF: bool = cfg!(unix);

/// The program that opens an address in the user's browser, and the package that has it.
#[cfg(feature = "daemon")]
pub(crate) const OPENER: (&str, &str) = if cfg!(target_os = "macos") {
    ("open", "macOS")
} else {
    ("xdg-open", "xdg-utils")
};

/// Bytes that stay the same until the host reboots, if the system has any.
#[cfg(feature = "store")]
pub(crate) fn boot_id() -> Option<Vec<u8>> {
    if cfg!(target_os = "macos") {
        let mut sysctl = std::process::Command::new("/usr/sbin/sysctl");
        let output = sysctl.args(["-n", "kern.bootsessionuuid"]).output().ok()?;
        return (!output.stdout.trim_ascii().is_empty()).then_some(output.stdout);
    }
    std::fs::read("/proc/sys/kernel/random/boot_id").ok()
}

/// The clock ticks from the boot to the start of process 1, on Linux. Each start of a container has a new process 1.
#[cfg(feature = "daemon")]
pub(crate) fn init_started() -> Option<u64> {
    Some(Process::read(1)?.start_ticks)
}

/// The home directory that the user database lists for a user id.
#[cfg(all(feature = "daemon", unix))]
pub(crate) fn home_of(user: u32) -> Option<std::path::PathBuf> {
    Some(nix::unistd::User::from_uid(user.into()).ok()??.dir)
}

#[cfg(unix)]
mod platform {
    pub(crate) fn host_name() -> String {
        nix::sys::utsname::uname()
            .map(|system| system.nodename().to_string_lossy().into_owned())
            .unwrap_or_default()
    }

    pub(crate) fn interface_index(name: &str) -> Option<u32> {
        nix::net::if_::if_nametoindex(name).ok()
    }

    /// `None` if there is no limit.
    #[cfg(feature = "metrics")]
    pub(crate) fn open_files_max() -> Option<u64> {
        rustix::process::getrlimit(rustix::process::Resource::Nofile).current
    }
}

#[cfg(not(unix))]
mod platform {
    pub(crate) fn host_name() -> String {
        std::env::var("COMPUTERNAME").unwrap_or_default()
    }

    pub(crate) fn interface_index(name: &str) -> Option<u32> {
        let all = if_addrs::get_if_addrs().ok()?;
        all.into_iter()
            .find(|interface| interface.name == name)?
            .index
    }

    #[cfg(feature = "metrics")]
    pub(crate) fn open_files_max() -> Option<u64> {
        None
    }
}
