//! Real agents on separate hosts. Each test builds its own Linux network namespaces, with
//! addresses, filters and name servers confined to them, and removes them afterwards. Each file in
//! `scenarios/` is one more test.
//!
//! The tests run as root, or else in a user namespace of their own. They need `ip` (Debian package
//! iproute2) and `nft` (nftables). Run them with `--ignored`.

#![cfg(test)]

// With an explicit path, the suite's modules are the files beside it.
#[cfg(target_os = "linux")]
#[path = "suite.rs"]
mod suite;

#[cfg(target_os = "linux")]
use suite::*;

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("skipped: network namespaces need Linux");
}
