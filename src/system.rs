//! The calls that differ between operating systems, with one module for each subject.
//!
//! `docs/reference/platforms.md` lists the differences that users can notice.

pub(crate) mod clock;
pub(crate) mod host;
pub(crate) mod packet_info;
pub(crate) mod sockets;
