//! The API behind a reverse proxy.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::process::Command;

use support::{Agent, BOUND, Dir, Process, poll, tools};

#[test]
#[ignore = "needs nginx"]
fn an_event_stream_passes_through_nginx() {
    let nginx = tools::require("nginx");
    let (agent, dir) = (Agent::start("n1", &[]), Dir::new());
    let (socket, http) = (dir.path("socket"), &agent.http);
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = paths.map(|it| format!("{it}_temp_path temp;")).concat();
    let config = format!(
        "daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths} \
         server {{ listen unix:{socket}; location / {{ proxy_pass http://{http}; }} }} }}"
    );
    let (prefix, config) = (dir.path(""), dir.write("nginx.conf", &config));
    let mut command = Command::new(nginx);
    command.args(["-e", "stderr", "-p", &prefix, "-c", &config]);
    let _nginx = Process::spawn_logged("nginx", &mut command);

    let mut stream = poll("nginx", || UnixStream::connect(&socket).ok());
    stream.set_read_timeout(Some(BOUND)).unwrap();
    let request = "GET /v1/events HTTP/1.0\r\nAccept: text/event-stream\r\n\r\n";
    stream.write_all(request.as_bytes()).unwrap();
    agent.post("/v1/events", r#"{"name": "deploy"}"#).unwrap();
    let mut lines = BufReader::new(stream).lines().take(40);
    assert!(lines.any(|line| line.unwrap().contains("deploy")));
}
