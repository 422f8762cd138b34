//! A filesystem whose power can be cut, and whose underlying storage can run out of space.
//!
//! It lives in a sparse image on a small tmpfs, in a mount namespace of its own. A copy of the image holds
//! only what has reached the loop device.

use support::{Dir, Process, netns, tools};

/// The size of the tmpfs, which holds the used blocks of the image and of its copy.
const STORAGE: &str = "400m";

#[derive(Clone, Copy)]
pub enum Filesystem {
    Ext4,
    Xfs,
}

pub struct Volume {
    holder: Process,
    dir: Dir,
    mount_options: &'static str,
}

impl Volume {
    pub fn new(filesystem: Filesystem) -> Self {
        // These options keep the kernel from writing data unasked.
        let (size, format, mount_options) = match filesystem {
            Filesystem::Ext4 => (
                "64m",
                "mkfs.ext4 -q -b 4096 -E nodiscard,lazy_itable_init=0",
                "loop,commit=600,noauto_da_alloc",
            ),
            Filesystem::Xfs => ("300m", "mkfs.xfs -q", "loop,nouuid"),
        };
        let dir = Dir::new();
        let mount = format!("mount -t tmpfs -o size={STORAGE} none {}", dir.path(""));
        let volume = Volume {
            holder: netns::hold(&["--mount"], &mount),
            dir,
            mount_options,
        };
        volume.run(&format!(
            "truncate -s {size} image; {format} image; mkdir disk; mount -o {mount_options} image disk"
        ));
        volume
    }

    /// The path of `name` on the filesystem, for a process under the [`wrapper`](Self::wrapper).
    pub fn path(&self, name: &str) -> String {
        self.dir.path(&format!("disk/{name}"))
    }

    /// A command prefix that enters the mount namespace.
    pub fn wrapper(&self) -> [String; 2] {
        [
            "nsenter".into(),
            format!("--mount=/proc/{}/ns/mnt", self.holder.id()),
        ]
    }

    /// Runs a script beside the mount point `disk`. Its function `device` prints the loop device's directory
    /// in sysfs.
    #[track_caller]
    pub fn run(&self, script: &str) -> String {
        let [program, namespace] = self.wrapper();
        let prelude = r#"PATH=$PATH:/usr/sbin; cd "$0"; device() { echo /sys/dev/block/$(mountpoint -d disk); }"#;
        let script = format!("{prelude}\n{script}");
        tools::clean(&tools::run(
            &program,
            &[&namespace, "sh", "-ec", &script, &self.dir.path("")],
            "",
        ))
    }

    /// Discards everything that has not been synced. No process may be using the filesystem.
    pub fn cut_power(&self) {
        self.run(&format!(
            r#"rm -f disk/unsynced; echo text >disk/unsynced
            until before=$(cat $(device)/stat); cp --sparse=always image copy; [ "$before" = "$(cat $(device)/stat)" ]
            do :; done
            umount disk; mv copy image; mount -o {} image disk
            [ ! -s disk/unsynced ]"#,
            self.mount_options
        ));
    }

    /// Makes writes to the free blocks of an ext4 filesystem fail, until the result is dropped.
    pub fn exhaust_storage(&self) -> Exhausted<'_> {
        let exhausted = Exhausted {
            volume: self,
            request_kib: self.run("cat $(device)/queue/max_sectors_kb"),
        };

        // The filesystem's own structures stay writable. With larger requests, the loop device would report
        // a partial write as a success.
        self.run(
            r#"fsfreeze -f disk; fallocate -l $(stat -c %s image) image
            for range in $(dumpe2fs image 2>&1 | sed -n 's/^  Free blocks://p' | tr , ' '); do
                first=${range%-*} last=${range#*-}
                fallocate --punch-hole -o $((first * 4096)) -l $(((last - first + 1) * 4096)) image
            done
            echo 4 >$(device)/queue/max_sectors_kb
            mount -o remount,size=$(($(df -k --output=used . | tail -1)))k "$PWD"
            fsfreeze -u disk"#,
        );
        exhausted
    }
}

pub struct Exhausted<'a> {
    volume: &'a Volume,
    request_kib: String,
}

impl Drop for Exhausted<'_> {
    fn drop(&mut self) {
        self.volume.run(&format!(
            r#"fsfreeze -u disk 2>/dev/null || :
            echo {} >$(device)/queue/max_sectors_kb; mount -o remount,size={STORAGE} "$PWD""#,
            self.request_kib.trim()
        ));
    }
}
