//! A non-blocking log writer. Lines are queued for a thread, and dropped and counted on overflow.
//!
//! The reader of stderr may stall, and a blocking write would then stop the protocol.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::time::{Duration, Instant};
use std::{io, thread};

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// Lines that may wait to be written.
const LINES_MAX: usize = 8192;
/// How long the end of the process may wait for the last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
/// Pause before a full queue is tried again while flushing.
const FLUSH_PAUSE: Duration = Duration::from_millis(5);

/// A message to the writer thread.
enum Message {
    Line(Vec<u8>),
    /// Answer when everything before this is written.
    Flush(Sender<()>),
}

/// Hands whole lines to a writing thread.
#[derive(Clone)]
pub(super) struct LineWriter {
    messages: SyncSender<Message>,
    /// The lines that did not fit into the queue, and that the thread has not reported yet.
    dropped: Arc<AtomicU64>,
    /// Whether the lines go to the systemd journal.
    journal: bool,
}

/// One line being formatted; it is handed over when dropped.
pub(super) struct Line<'a> {
    bytes: Vec<u8>,
    writer: &'a LineWriter,
}

impl LineWriter {
    /// Starts the thread that writes to `sink`. Lines for the `journal` start with their priority.
    ///
    /// # Errors
    /// Fails if the thread cannot be created.
    pub(crate) fn start(sink: impl Write + Send + 'static, journal: bool) -> io::Result<Self> {
        Self::with_capacity(sink, journal, LINES_MAX)
    }

    fn with_capacity(
        sink: impl Write + Send + 'static,
        journal: bool,
        capacity: usize,
    ) -> io::Result<Self> {
        let (messages, queue) = sync_channel(capacity);
        let dropped = Arc::new(AtomicU64::new(0));
        let count = dropped.clone();
        thread::Builder::new()
            .name("log".into())
            .spawn(move || write(queue, sink, journal, &count))?;
        Ok(LineWriter {
            messages,
            dropped,
            journal,
        })
    }

    /// Waits, briefly, until the lines so far are written.
    pub(super) fn flush(&self) {
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        let (done, written) = channel();
        while self
            .messages
            .try_send(Message::Flush(done.clone()))
            .is_err()
        {
            if Instant::now() >= deadline {
                return;
            }
            thread::sleep(FLUSH_PAUSE);
        }
        let _ = written.recv_timeout(deadline.saturating_duration_since(Instant::now()));
    }
}

/// The syslog priority that the systemd journal reads from the start of a line, and removes.
fn prefix(journal: bool, level: Level) -> &'static str {
    match level {
        _ if !journal => "",
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}

/// Writes queued lines until all senders are dropped, ignoring write errors.
fn write(queue: Receiver<Message>, mut sink: impl Write, journal: bool, dropped: &AtomicU64) {
    for message in queue {
        let _ = match message {
            Message::Line(line) => sink.write_all(&line),
            Message::Flush(done) => {
                let _ = done.send(());
                Ok(())
            }
        };
        let lost = dropped.swap(0, Ordering::Relaxed);
        if lost > 0 {
            let prefix = prefix(journal, Level::WARN);
            let _ = writeln!(
                sink,
                "{prefix}{{\"level\":\"WARN\",\"log_lines_dropped\":{lost}}}"
            );
        }
    }
}

impl<'a> MakeWriter<'a> for LineWriter {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line {
            bytes: Vec::with_capacity(256),
            writer: self,
        }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Line<'a> {
        let mut line = self.make_writer();
        let prefix = prefix(self.journal, *event.level());
        line.bytes.extend_from_slice(prefix.as_bytes());
        line
    }
}

impl Write for Line<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Line<'_> {
    fn drop(&mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        if !bytes.is_empty() && self.writer.messages.try_send(Message::Line(bytes)).is_err() {
            self.writer.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use super::*;

    /// Blocks each write until a token arrives, then reports the written text.
    struct Gate {
        tokens: Receiver<()>,
        written: Sender<String>,
    }

    impl Write for Gate {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.tokens.recv().map_err(io::Error::other)?;
            let text = String::from_utf8_lossy(bytes).into_owned();
            self.written.send(text).map_err(io::Error::other)?;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn stalled_reader_drops_lines_without_blocking() {
        let (open, tokens) = channel();
        let (written, seen) = channel();
        let writer = LineWriter::with_capacity(Gate { tokens, written }, false, 2).expect("thread");
        for n in 0..50 {
            writer
                .make_writer()
                .write_all(format!("line {n}\n").as_bytes())
                .expect("queued");
        }
        for _ in 0..8 {
            open.send(()).expect("writer runs");
        }
        drop(open);
        drop(writer);
        let lines: Vec<String> = seen.iter().collect();
        assert_eq!(lines[0], "line 0\n");
        assert!(
            lines.iter().any(|line| line.contains("log_lines_dropped")),
            "{lines:?}"
        );
    }
}
