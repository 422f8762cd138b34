//! Reads lines from pipes, which have no timeouts of their own.

use std::io::{self, BufRead, BufReader, Read};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use crate::BOUND;

/// The lines of a pipe. A wait that times out fails the test.
pub struct Lines {
    /// Moves to another thread for each read. Nothing reads ahead, so a drop closes the pipe.
    reader: Option<io::Lines<BufReader<Box<dyn Read + Send + Sync>>>>,
    timeout: Duration,
}

impl Lines {
    /// Takes a piped stream of a child process. Each wait may take [`BOUND`].
    pub fn of(stream: &mut Option<impl Read + Send + Sync + 'static>) -> Self {
        let pipe = Box::new(stream.take().expect("the stream is piped"));
        Lines {
            reader: Some(BufReader::new(pipe as Box<dyn Read + Send + Sync>).lines()),
            timeout: BOUND,
        }
    }

    /// Sets the time that each wait may take.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Lines { timeout, ..self }
    }

    /// Waits for the next line that `wanted` accepts.
    #[track_caller]
    pub fn wait_for(&mut self, what: &str, wanted: impl Fn(&str) -> bool) -> String {
        let deadline = Instant::now() + self.timeout;
        let mut skipped = Vec::new();
        while Instant::now() < deadline
            && let Ok(line) = self.read(deadline)
        {
            match line {
                Some(line) if wanted(&line) => return line,
                Some(line) => skipped.push(line),
                None => panic!("the output ended before: {what}; skipped {skipped:#?}"),
            }
        }
        panic!("timed out waiting for: {what}; skipped {skipped:#?}");
    }

    fn read(&mut self, deadline: Instant) -> Result<Option<String>, mpsc::RecvTimeoutError> {
        let mut reader = self.reader.take().expect("no read has timed out");
        let (sender, result) = mpsc::channel();
        thread::spawn(move || drop(sender.send((reader.next(), reader))));
        let (line, reader) =
            result.recv_timeout(deadline.saturating_duration_since(Instant::now()))?;
        self.reader = Some(reader);
        Ok(line.transpose().expect("read a line"))
    }
}

impl Iterator for Lines {
    type Item = String;

    #[track_caller]
    fn next(&mut self) -> Option<String> {
        self.read(Instant::now() + self.timeout)
            .expect("wait for a line of output")
    }
}
