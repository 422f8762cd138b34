//! Runs the steps of a case, and records what they cost the client.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::UdpSocket;
use std::thread;
use std::time::{Duration, Instant};

use domain::base::iana::{Rcode, Rtype};
use domain::base::{Message, MessageBuilder, Name};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use serde_json::Value;
use support::http::{self, JSON};
use support::{Process, binary, keygen};

use crate::fixture::Fixture;
use crate::library::Library;
use crate::usage::{self, Cost};

/// The longest time that a step may take.
pub const BOUND: Duration = Duration::from_secs(15);
/// How long an endless command must be idle before it is stopped.
const QUIET: Duration = Duration::from_millis(40);

/// An answer, or the text of a refusal.
type Reply = Result<(), String>;

pub struct Client<'a> {
    pub fixture: &'a Fixture,
    http: ureq::Agent,
    authorization: String,
    spare_key: String,
    library: Option<Library>,
    /// The fields of the responses so far.
    fields: BTreeMap<String, Value>,
    /// The total cost of the commands and library calls since this field was last reset.
    pub cost: Cost,
    /// The text of the latest refusal.
    pub refusal: String,
}

impl<'a> Client<'a> {
    pub fn new(fixture: &'a Fixture) -> Self {
        Client {
            fixture,
            http: http::config().timeout_global(Some(BOUND)).build().into(),
            #[cfg(target_os = "linux")]
            authorization: fixture.agents[0].admin_authorization(),
            #[cfg(not(target_os = "linux"))]
            authorization: String::new(),
            spare_key: keygen(),
            library: None,
            fields: BTreeMap::new(),
            cost: Cost::default(),
            refusal: String::new(),
        }
    }

    /// Panics unless the step succeeds or, if it is marked with `!`, is refused.
    pub fn run(&mut self, step: &str, repetition: usize) {
        let must_be_refused = step.starts_with('!');
        let step = self.expand(step.trim_start_matches("! "), repetition);
        let (verb, rest) = step.split_once(' ').expect("a step has two words");
        let reply = match verb {
            "rumord" => self.command(rest),
            "DNS" => self.dns(rest),
            "call" => self.call(rest, repetition),
            "sleep" => {
                thread::sleep(Duration::from_secs(rest.parse().expect("whole seconds")));
                Ok(())
            }
            method => self.request(method, rest),
        };

        match reply {
            Ok(()) => assert!(!must_be_refused, "not refused"),
            Err(refusal) if must_be_refused => self.refusal = refusal,
            Err(refusal) => panic!("{refusal}"),
        }
    }

    fn expand(&self, step: &str, repetition: usize) -> String {
        let mut step = step
            .replace("\\n", "\n")
            .replace("{i}", &format!("{repetition:02}"))
            .replace("{key}", &self.spare_key)
            .replace("{peer}", self.fixture.peer.as_deref().unwrap_or_default());
        if step.contains("{.") {
            for (name, value) in &self.fields {
                step = step.replace(&format!("{{.{name}}}"), value.to_string().trim_matches('"'));
            }
        }

        let mut parts = step.split("<<");
        let mut expanded = String::from_iter(parts.next());
        for part in parts {
            let (count, rest) = part.split_once('|').expect("a count follows `<<`");
            let (text, rest) = rest.split_once(">>").expect("`<<` is closed");
            let count = count.parse().unwrap_or(self.fixture.size);
            if text.contains('#') {
                expanded.extend((0..count).map(|n| text.replace('#', &n.to_string())));
            } else {
                expanded += &text.repeat(count);
            }
            expanded += rest;
        }
        expanded
    }

    fn request(&mut self, method: &str, path_and_body: &str) -> Reply {
        let (path, body) = path_and_body.split_once(' ').unwrap_or((path_and_body, ""));
        let request = ureq::http::Request::builder()
            .method(method)
            .uri(format!("http://{}{path}", self.fixture.agents[0].http))
            .header(JSON.0, JSON.1)
            .header("Authorization", &self.authorization);
        let response = match body {
            "" => self.http.run(request.body(()).expect("a valid request")),
            _ => self.http.run(request.body(body).expect("a valid request")),
        };
        let mut response = response.expect("a response");
        let body = response
            .body_mut()
            .with_config()
            .read_to_vec()
            .expect("a whole response");

        if !response.status().is_success() {
            let problem: Value = serde_json::from_slice(&body).unwrap_or_default();
            let detail = problem["detail"].as_str().unwrap_or_default();
            return Err(format!("{} {detail}", response.status().as_u16()));
        }
        if method == "POST" {
            self.fields
                .append(&mut serde_json::from_slice(&body).unwrap_or_default());
        }
        Ok(())
    }

    fn dns(&self, question: &str) -> Reply {
        let (kind, name) = question.split_once(' ').expect("a type and a name");
        let kind: Rtype = kind.parse().expect("a record type");
        let mut query = MessageBuilder::new_vec().question();
        query
            .push((Name::vec_from_str(name).expect("a valid name"), kind))
            .expect("it fits");

        let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        socket
            .set_read_timeout(Some(BOUND))
            .expect("a valid timeout");
        socket
            .send_to(&query.finish(), &self.fixture.agents[0].dns)
            .expect("send the query");
        let mut buffer = [0; 512];
        let length = socket.recv(&mut buffer).expect("an answer");
        match Message::from_slice(&buffer[..length])
            .expect("a message")
            .header()
            .rcode()
        {
            Rcode::NOERROR => Ok(()),
            code => Err(code.to_string()),
        }
    }

    fn call(&mut self, name: &str, repetition: usize) -> Reply {
        let library = self
            .library
            .get_or_insert_with(|| Library::new(self.fixture));
        let before = usage::thread_cpu_ms();
        library.call(name, repetition);
        self.cost.cpu_ms += usage::thread_cpu_ms() - before;
        Ok(())
    }

    fn command(&mut self, line: &str) -> Reply {
        let Fixture { agents, dir, .. } = self.fixture;
        let (line, text) = line.split_once(" < ").unwrap_or((line, ""));
        let argument = |word: &str| match word.strip_prefix('@') {
            Some(file) => dir.write(file, text),
            None => word.to_owned(),
        };
        let create = |name| File::create(dir.path(name)).expect("create a file");
        let mut command = binary::command();
        command.args(line.trim_end_matches(" &").split(' ').map(argument));
        command.envs([("RUMORD_HTTP", agents[0].http.as_str()), binary::INSECURE]);
        command.stdout(create("stdout")).stderr(create("stderr"));

        // The process is reaped only afterwards, because its CPU clock ends with it.
        let mut process = Process::spawn(&mut command);
        let has_exited = self.follow(&process, line.ends_with(" &"));
        if has_exited && !process.wait_for_end().success() {
            return Err(fs::read_to_string(dir.path("stderr")).expect("read the error"));
        }
        Ok(())
    }

    /// Records the cost of a command until it exits, or until an endless one is idle. Returns whether it has exited.
    fn follow(&mut self, process: &Process, is_endless: bool) -> bool {
        let start = Instant::now();
        let mut last_active = start;
        let mut cost = Cost::default();
        loop {
            thread::sleep(Duration::from_micros(300));
            let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
            let exit = waitid(WaitId::Pid(Pid::from_child(process)), options);
            let has_exited = exit.expect("query the command").is_some();

            // Only the last reading counts, because the first can still be that of this process.
            let peak = usage::memory_mib(process.id(), "VmHWM:");
            if peak > 0.0 {
                cost.peak_mib = peak;
            }

            let current = usage::cpu_ms(process.id());
            if current > cost.cpu_ms {
                cost.cpu_ms = current;
                last_active = Instant::now();
            }
            if has_exited || (is_endless && last_active.elapsed() > QUIET) {
                self.cost.cpu_ms += cost.cpu_ms;
                self.cost.peak_mib = self.cost.peak_mib.max(cost.peak_mib);
                return has_exited;
            }
            assert!(start.elapsed() < BOUND, "timed out");
        }
    }
}
