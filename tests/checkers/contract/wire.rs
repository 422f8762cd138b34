//! A raw HTTP client, because a library would correct deliberately invalid requests.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::Value;
use support::BOUND;

/// A request.
#[derive(Debug, Clone)]
pub struct Request {
    /// In capitals.
    pub method: &'static str,
    path: String,
    headers: Vec<(String, String)>,
    body: Option<String>,
}

/// An answer.
pub struct Answer {
    pub status: u16,
    pub content_type: Option<String>,
    /// Empty for a streaming response.
    pub body: String,
}

impl Request {
    pub fn new(method: &str, path: &str) -> Self {
        let known = ["GET", "PUT", "POST", "DELETE"];
        let method = known.into_iter().find(|known| *known == method);
        Request {
            method: method.unwrap(),
            path: path.to_owned(),
            headers: Vec::new(),
            body: None,
        }
    }

    /// Sets a header, replacing any of the same name.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.retain(|(held, _)| held != name);
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    pub fn json(self, body: &str) -> Self {
        let request = self.header("Content-Type", "application/json");
        Request {
            body: Some(body.to_owned()),
            ..request
        }
    }

    pub fn text(self, body: &str) -> Self {
        self.json(body).header("Content-Type", "text/plain")
    }

    /// Copies the body of `other`, if it has one.
    pub fn body_of(self, other: &Request) -> Self {
        match &other.body {
            Some(body) => self.json(body),
            None => self,
        }
    }

    /// Sends the request to `address`.
    pub fn send(&self, address: &str) -> Answer {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(BOUND)).unwrap();
        let mut text = format!(
            "{} {} HTTP/1.1\r\nConnection: close\r\n",
            self.method, self.path
        );
        if self.headers.iter().all(|(name, _)| name != "Host") {
            text += &format!("Host: {address}\r\n");
        }
        for (name, value) in &self.headers {
            text += &format!("{name}: {value}\r\n");
        }
        let body = self.body.as_deref().unwrap_or_default();
        text += &format!("Content-Length: {}\r\n\r\n", body.len());
        // The server may reject the body without reading it.
        let _ = stream.write_all(text.as_bytes());
        let _ = stream.write_all(body.as_bytes());
        read(stream)
    }
}

fn read(stream: TcpStream) -> Answer {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line).unwrap();
    let status = line.split(' ').nth(1).and_then(|word| word.parse().ok());
    let status = status.unwrap_or_else(|| panic!("no status in {line:?}"));
    let mut content_type = None;
    let mut length = None;
    let mut is_chunked = false;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        let Some((name, value)) = line.trim_end().split_once(": ") else {
            break;
        };
        match name.to_ascii_lowercase().as_str() {
            "content-type" => content_type = Some(value.to_owned()),
            "transfer-encoding" => is_chunked = true,
            "content-length" => length = value.parse().ok(),
            _ => {}
        }
    }
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body).unwrap();
    // An event stream is chunked too, but never ends.
    if is_chunked && content_type.as_deref() == Some("application/json") {
        body = read_chunks(reader);
    }
    Answer {
        status,
        content_type,
        body: String::from_utf8(body).unwrap(),
    }
}

fn read_chunks(mut reader: impl BufRead) -> Vec<u8> {
    let mut body = Vec::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        let length = usize::from_str_radix(line.trim(), 16).unwrap();
        if length == 0 {
            return body;
        }
        let mut chunk = vec![0; length + "\r\n".len()];
        reader.read_exact(&mut chunk).unwrap();
        body.extend(&chunk[..length]);
    }
}

impl Answer {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {}", self.body))
    }
}
