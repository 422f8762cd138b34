//! A disk that is slow, hangs, fails or skips `fsync` on demand.

use crate::{Agent, Dir, Starting, tools};

/// A library for `LD_PRELOAD`. Besides the faults of [`faulty`], it has these variables:
///
/// - `SKIP_FSYNC`: `fsync` does nothing.
/// - `FAIL_READS=TEXT`: reading a file fails if its path contains `TEXT`. With `FAIL_READS_FROM=OFFSET`, the
///   bytes before `OFFSET` stay readable, and with `FAIL_READS_TO=OFFSET` those from there on.
/// - `FAIL_LAST_REWRITE`: overwriting the end of a write-ahead log fails.
/// - `FAIL_SHARED_MAPPINGS`: a file cannot be mapped into shared memory, as on some network file systems.
/// - `STOP_AT_CHECKPOINT`: if `FILE.stop` exists, the process stops before its next write to `FILE`, and again
///   after the `fsync` that follows.
const FAULTY_DISK: &str = r#"
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
static __thread int stopping_fd = -1;
static char *path_of(int fd, char *path) {
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, 4096) > 0 ? path : strcpy(path, "unknown");
}
static int is_named(int fd, const char *name) { return strstr(path_of(fd, (char[4200]){0}), name) != NULL; }
int fsync(int fd) {
    if (access(getenv("HANGING"), F_OK) == 0) close(creat(getenv("HUNG"), 0600));
    while (access(getenv("HANGING"), F_OK) == 0) usleep(10000);
    if (access(getenv("SLOW_KEYRING"), F_OK) == 0 && is_named(fd, "keyring.json")) sleep(6);
    if (access(getenv("FULL"), F_OK) == 0) return errno = ENOSPC, -1;
    if (getenv("SKIP_FSYNC")) return 0;
    int result = syscall(SYS_fsync, fd);
    if (fd == stopping_fd) stopping_fd = -1, raise(SIGSTOP);
    return result;
}
int fdatasync(int fd) { return fsync(fd); }
static int is_unreadable(int fd, off_t offset, size_t count) {
    const char *name = getenv("FAIL_READS"), *from = getenv("FAIL_READS_FROM"), *to = getenv("FAIL_READS_TO");
    off_t first = from ? atol(from) : 0;
    struct stat file;
    if (to && offset >= atol(to)) return 0;
    return name && is_named(fd, name) && offset + count > first && !fstat(fd, &file) && file.st_size > first;
}
ssize_t pread64(int fd, void *bytes, size_t count, off_t offset) {
    if (is_unreadable(fd, offset, count)) return errno = EIO, -1;
    return syscall(SYS_pread64, fd, bytes, count, offset);
}
ssize_t read(int fd, void *bytes, size_t count) {
    if (getenv("FAIL_READS") && is_unreadable(fd, lseek(fd, 0, SEEK_CUR), count)) return errno = EIO, -1;
    return syscall(SYS_read, fd, bytes, count);
}
void *mmap64(void *at, size_t count, int access, int flags, int fd, off_t offset) {
    if (flags & MAP_SHARED && getenv("FAIL_SHARED_MAPPINGS")) return errno = ENODEV, MAP_FAILED;
    return (void *)syscall(SYS_mmap, at, count, access, flags, fd, offset);
}
ssize_t pwrite64(int fd, const void *bytes, size_t count, off_t offset) {
    struct stat file;
    if (getenv("FAIL_LAST_REWRITE") && is_named(fd, "-wal") && !fstat(fd, &file) && offset + count == file.st_size)
        return errno = ENOSPC, -1;
    if (getenv("STOP_AT_CHECKPOINT") && !unlink(strcat(path_of(fd, (char[4200]){0}), ".stop")))
        stopping_fd = fd, raise(SIGSTOP);
    return syscall(SYS_pwrite64, fd, bytes, count, offset);
}
"#;

/// A directory for an agent whose disk hangs or is full while it has a file `hanging` or `full`.
/// A write that hangs creates the file `hung`. With a file `slow-keyring`, each write of the keyring takes
/// six seconds.
pub fn faulty() -> Dir {
    let dir = Dir::new();
    let compile = ["-shared", "-fPIC", "-xc", "-", "-o", &dir.path("fsync.so")];
    tools::clean(&tools::run("cc", &compile, FAULTY_DISK));
    dir
}

/// Starts n1 with its data in `dir`, which comes from [`faulty`]. It logs to the file `log`.
pub fn start_on(dir: &Dir, flags: &[&str]) -> Agent {
    let wrapper = [
        "sh".into(),
        "-c".into(),
        r#"exec env "$@" 2>>"$0""#.into(),
        dir.path("log"),
        format!("LD_PRELOAD={}", dir.path("fsync.so")),
        format!("HANGING={}", dir.path("hanging")),
        format!("HUNG={}", dir.path("hung")),
        format!("SLOW_KEYRING={}", dir.path("slow-keyring")),
        format!("FULL={}", dir.path("full")),
    ];
    let data = dir.path("data");
    let flags = [flags, &["--data-dir", &data]].concat();
    Starting::spawn_by(&wrapper.each_ref().map(String::as_str), "n1", &flags).ready()
}
