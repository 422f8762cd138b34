//! A minimal keep-alive HTTP/1.1 client, so that the load generator uses little CPU.

use std::io;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Limits on the length and number of response header lines.
const LINE_BYTES_MAX: u64 = 8 * 1024;
const LINES_MAX: usize = 100;
/// Largest body, in bytes.
const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The parts of an `http://` base URL.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) address: String,
    prefix: String,
}

impl Endpoint {
    pub(super) fn parse(base: &str) -> Option<Self> {
        let uri = base
            .parse::<http::Uri>()
            .ok()
            .filter(|uri| uri.scheme_str() == Some("http"))?;
        Some(Endpoint {
            address: format!("{}:{}", uri.host()?, uri.port_u16().unwrap_or(80)),
            prefix: uri.path().trim_end_matches('/').into(),
        })
    }

    /// The request line and the `Host` header.
    pub(super) fn request_head(&self, method: &str, path: &str) -> String {
        let Endpoint { address, prefix } = self;
        format!("{method} {prefix}{path} HTTP/1.1\r\nHost: {address}\r\n")
    }
}

/// One connection to an agent.
pub(super) struct Connection {
    stream: BufReader<TcpStream>,
    line: String,
}

/// A status and a body.
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) body: Vec<u8>,
}

impl Connection {
    pub(super) async fn open(endpoint: &Endpoint) -> io::Result<Self> {
        let stream = TcpStream::connect(&endpoint.address).await?;
        stream.set_nodelay(true)?;
        Ok(Connection {
            stream: BufReader::new(stream),
            line: String::new(),
        })
    }

    /// Sends a request, and reads its answer.
    pub(super) async fn send(&mut self, request: &[u8]) -> io::Result<Answer> {
        self.stream.get_mut().write_all(request).await?;
        let status = self.next_line().await?;
        let status = status.split(' ').nth(1).and_then(|word| word.parse().ok());
        let status = status.ok_or_else(|| invalid("no status"))?;
        let mut length = 0;
        for _ in 0..LINES_MAX {
            let line = self.next_line().await?;
            if line.is_empty() {
                return Ok(Answer {
                    status,
                    body: self.body(length).await?,
                });
            }
            let (name, value) = line.split_once(':').unwrap_or((line, ""));
            if name.eq_ignore_ascii_case("content-length") {
                length = value
                    .trim()
                    .parse()
                    .map_err(|_| invalid("invalid Content-Length"))?;
            }
        }
        Err(invalid("too many headers"))
    }

    async fn next_line(&mut self) -> io::Result<&str> {
        self.line.clear();
        let mut limited = (&mut self.stream).take(LINE_BYTES_MAX);
        limited.read_line(&mut self.line).await?;
        match self.line.strip_suffix("\r\n") {
            Some(line) => Ok(line),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    async fn body(&mut self, length: usize) -> io::Result<Vec<u8>> {
        if length > BODY_BYTES_MAX {
            return Err(invalid("response body too large"));
        }
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body).await?;
        Ok(body)
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
