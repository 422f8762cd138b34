//! The calls that differ between operating systems, with one module for each subject.
//!
//! `embedding.md` lists the differences that users can notice.

pub(crate) mod clock;
pub(crate) mod host;
pub(crate) mod packet_info;
pub(crate) mod sockets;
