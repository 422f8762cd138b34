//! Sends HTTP requests at a fixed rate, on connections that stay open.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use support::{Agent, BOUND};

/// Large enough for any response, including headers.
const BUFFER_BYTES: usize = 1 << 20;

/// The request path, rate and duration.
pub struct Load {
    pub path: &'static str,
    /// Requests per second over all connections.
    pub rate: u64,
    pub seconds: u64,
    pub connections: usize,
}

/// The results of a load run.
pub struct Outcome {
    path: &'static str,
    seconds: f64,
    /// Sorted latencies, measured from each request's scheduled time.
    latencies: Vec<Duration>,
    /// The size of one response body.
    bytes: usize,
    /// CPU seconds per second.
    cpu: f64,
}

impl Load {
    /// Runs the load against `agent`.
    pub fn run(&self, agent: &Agent) -> Outcome {
        let earlier_cpu_time = agent.processor_time();
        let begin = Instant::now() + Duration::from_millis(100);
        let threads: Vec<_> = (0..self.connections)
            .map(|number| {
                let client = Client::connect(&agent.http, self.path);
                let schedule = self.schedule(number);
                thread::spawn(move || client.send_all(begin, schedule))
            })
            .collect();

        let mut latencies = Vec::new();
        let mut bytes = 0;
        for thread in threads {
            let (own_latencies, body) = thread
                .join()
                .expect("a client panicked")
                .expect("a client panicked");
            latencies.extend(own_latencies);
            bytes = body;
        }

        let seconds = begin.elapsed().as_secs_f64();
        let cpu_time = agent.processor_time() - earlier_cpu_time;
        latencies.sort();
        Outcome {
            path: self.path,
            seconds,
            latencies,
            bytes,
            cpu: cpu_time.as_secs_f64() / seconds,
        }
    }

    /// The times after the start at which connection `number` sends. Connections take turns.
    fn schedule(&self, number: usize) -> Vec<Duration> {
        let all = self.rate * self.seconds;
        let own = (number as u64..all).step_by(self.connections);
        own.map(|request| Duration::from_nanos(request * 1_000_000_000 / self.rate))
            .collect()
    }
}

/// A minimal HTTP client that repeats one request on one connection.
struct Client {
    stream: TcpStream,
    request: Vec<u8>,
    buffer: Vec<u8>,
}

impl Client {
    fn connect(address: &str, path: &str) -> Self {
        let stream = TcpStream::connect(address).expect("connect to the agent");
        stream.set_nodelay(true).expect("a socket");
        stream
            .set_read_timeout(Some(BOUND))
            .expect("set the timeout");
        Client {
            stream,
            request: format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n").into(),
            buffer: vec![0; BUFFER_BYTES],
        }
    }

    /// Sends each request on schedule, or once the previous response arrives. Returns the latencies
    /// and the size of the last body.
    fn send_all(
        mut self,
        begin: Instant,
        schedule: Vec<Duration>,
    ) -> io::Result<(Vec<Duration>, usize)> {
        let mut latencies = Vec::with_capacity(schedule.len());
        let mut bytes = 0;
        for offset in schedule {
            let due = begin + offset;
            thread::sleep(due.saturating_duration_since(Instant::now()));
            self.stream.write_all(&self.request)?;
            bytes = self.read_response()?;
            latencies.push(due.elapsed());
        }
        Ok((latencies, bytes))
    }

    /// Reads one response and returns its body size.
    fn read_response(&mut self) -> io::Result<usize> {
        let mut filled = 0;
        let mut sizes = None;
        while sizes.is_none_or(|(head, body)| filled < head + body) {
            let read = self.stream.read(&mut self.buffer[filled..])?;
            if read == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            filled += read;
            sizes = sizes.or_else(|| response_sizes(&self.buffer[..filled]));
        }
        Ok(sizes.map_or(0, |(_, body)| body))
    }
}

/// The header and body lengths of a response, once its headers are complete.
fn response_sizes(bytes: &[u8]) -> Option<(usize, usize)> {
    let end = bytes.windows(4).position(|four| four == b"\r\n\r\n")?;
    let head = std::str::from_utf8(&bytes[..end]).expect("the headers are UTF-8");
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");

    let length = head.lines().find_map(|line| {
        let (name, value) = line.split_once(": ")?;
        let is_length = name.eq_ignore_ascii_case("content-length");
        is_length.then(|| value.parse().expect("Content-Length is a number"))
    });
    Some((end + 4, length.expect("the response has a Content-Length")))
}

impl Outcome {
    /// Responses per second.
    pub fn rate(&self) -> f64 {
        self.latencies.len() as f64 / self.seconds
    }

    /// The latency quantile for `share`, from 0 to 1.
    pub fn percentile(&self, share: f64) -> Duration {
        let last = self.latencies.len().saturating_sub(1);
        let index = (self.latencies.len() as f64 * share) as usize;
        self.latencies
            .get(index.min(last))
            .copied()
            .unwrap_or_default()
    }

    /// Prints a line of the table.
    pub fn print(&self) {
        let ms = |share| self.percentile(share).as_secs_f64() * 1000.0;
        println!(
            "{:<12} {:>8} {:>11.0} {:>6.2} ms {:>6.2} ms {:>6.2} ms {:>8.0} %",
            self.path,
            self.bytes,
            self.rate(),
            ms(0.5),
            ms(0.99),
            ms(1.0),
            self.cpu * 100.0
        );
    }
}
