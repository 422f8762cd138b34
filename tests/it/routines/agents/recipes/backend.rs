//! A web server that stands in for an instance.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, thread};

/// The duration of a request, so that a careless restart interrupts some.
const WORK: Duration = Duration::from_millis(10);

/// Answers with the content of a file. While that is missing, it drops its connections.
pub struct Backend {
    pub address: SocketAddr,
    /// The server runs for as long as this exists.
    file: Option<Arc<String>>,
}

impl Backend {
    /// Listens on the IP address of the agent whose API is at `agent`.
    pub fn start(agent: &str, port: u16, file: String) -> Self {
        let agent: SocketAddr = agent.parse().expect("an address");
        let address = SocketAddr::new(agent.ip(), port);
        let (listener, file) = (
            TcpListener::bind(address).expect("a free port"),
            Arc::new(file),
        );
        let shared = Arc::downgrade(&file);
        thread::spawn(move || {
            while let (Ok((stream, _)), Some(file)) = (listener.accept(), shared.upgrade()) {
                let file = String::clone(&file);
                thread::spawn(move || respond(stream, &file));
            }
        });
        Backend {
            address,
            file: Some(file),
        }
    }
}

fn respond(mut stream: TcpStream, file: &str) -> std::io::Result<()> {
    BufReader::new(&stream)
        .lines()
        .map_while(Result::ok)
        .find(String::is_empty);
    thread::sleep(WORK);
    let body = fs::read_to_string(file)?;
    let response = format!(
        "HTTP/1.0 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes())
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.file = None;
        // This wakes the server's thread.
        let _ = TcpStream::connect(self.address);
    }
}
