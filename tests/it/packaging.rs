//! Files shipped with the program: manual, manifests and the systemd unit.

#[cfg(target_os = "linux")]
mod containers;
mod files;
mod startup;
#[cfg(target_os = "linux")]
mod systemd;
