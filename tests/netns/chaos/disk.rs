//! A small tmpfs in its own mount namespace.

use std::fs::File;
use std::io::Write;

use support::{Process, netns};

const SIZE_MIB: usize = 32;
/// Write size for filling the disk. The remainder is filled byte by byte.
const BLOCK_BYTES: usize = 64 * 1024;

/// A mounted disk, unmounted on drop.
pub struct Disk {
    holder: Process,
    directory: String,
}

impl Disk {
    /// Mounts an empty disk on the existing `directory`.
    pub fn new(directory: &str) -> Self {
        let script = format!("mount -t tmpfs -o size={SIZE_MIB}m none {directory}");
        let holder = netns::hold(&["--mount"], &script);
        let directory = directory.to_owned();
        Disk { holder, directory }
    }

    /// A command prefix that enters the disk's mount namespace.
    pub fn wrapper(&self) -> [String; 3] {
        let mount = format!("--mount=/proc/{}/ns/mnt", self.holder.id());
        ["nsenter".to_owned(), mount, "--".to_owned()]
    }

    /// Fills the disk to the last byte.
    pub fn fill(&self) {
        let mut file = File::create(self.filler()).expect("create the filler file");
        let block = vec![0; BLOCK_BYTES];
        while file.write_all(&block).is_ok() {}
        while file.write_all(&[0]).is_ok() {}
    }

    /// Deletes the filler file.
    pub fn free(&self) {
        std::fs::remove_file(self.filler()).expect("remove the filler file");
    }

    /// The path of the filler file, from outside the mount namespace.
    fn filler(&self) -> String {
        let (holder, directory) = (self.holder.id(), &self.directory);
        format!("/proc/{holder}/root{directory}/filler")
    }
}
