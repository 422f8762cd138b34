//! Real nginx, set up as docs/recipes/nginx.md describes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use rustix::process::Signal;
use support::http::Client;
use support::{Dir, Process, SetOnDrop, poll, tools};

use super::{blocks, exec_start, install, relocate, shell};
use crate::http::discovery::programs::free;

const UPSTREAM: &str = "upstream-web.conf";
/// The number of consecutive responses that show where traffic goes.
const REQUESTS: usize = 20;

pub struct Nginx {
    address: String,
    /// The watch and the master process.
    processes: [Process; 2],
    pub dir: Dir,
}

impl Nginx {
    /// Starts nginx, and a watch of the agent whose API is at `agent`.
    pub fn start(agent: &str) -> Self {
        let (dir, address) = (Dir::new(), free());
        let (prefix, program) = (dir.path(""), tools::require("nginx"));
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let paths = paths.map(|it| format!("{it}_temp_path temp;")).concat();
        // A user namespace has no other user. Without retries, nginx cannot hide a wrong server.
        dir.write(
            "main",
            &format!(
                "daemon off; user root; pid pid; error_log stderr; events {{}} \
             http {{ access_log off; proxy_next_upstream off; {paths} include *.conf; }}"
            ),
        );
        let wrapper = format!("#!/bin/sh\nexec {program:?} -e stderr -p {prefix} -c main \"$@\"\n");
        install(&dir, "nginx", &wrapper);
        let script = relocate(&blocks("nginx", "python")[0], "/etc/nginx/conf.d", &prefix);
        let script = install(&dir, "update-upstream", &script);
        let unit = relocate(
            &blocks("nginx", "ini")[0],
            "/usr/local/bin/update-upstream",
            &script,
        );
        let line = exec_start(&unit);

        // The first reload may fail, as it does when nginx starts late.
        let mut watch = shell(&dir, &format!("exec {line}"));
        let watch = Process::spawn_logged("watch", watch.env("RUMORD_HTTP", agent));
        poll("the upstream", || fs::metadata(dir.path(UPSTREAM)).ok());
        let site = relocate(
            &blocks("nginx", "nginx")[0],
            "listen 80",
            &format!("listen {address}"),
        );
        dir.write("web.conf", &site);
        let master = Process::spawn_logged("nginx", &mut shell(&dir, "exec nginx"));
        Nginx {
            address,
            processes: [watch, master],
            dir,
        }
    }

    /// The generated file.
    pub fn upstream(&self) -> String {
        fs::read_to_string(self.dir.path(UPSTREAM)).expect("the file exists")
    }

    /// The body of a successful response, or else what went wrong.
    fn request(&self) -> String {
        match Client::new(&self.address).get("/") {
            Some(answer) if answer.status == 200 => answer.body,
            Some(answer) => format!("failed with {}", answer.status),
            None => "failed without a response".into(),
        }
    }

    /// Waits until requests get exactly these responses.
    #[track_caller]
    pub fn expect(&self, responses: &[&str]) {
        let expected = BTreeSet::from_iter(responses.iter().map(|&it| it.to_owned()));
        poll(&format!("the responses {responses:?}"), || {
            (BTreeSet::from_iter((0..REQUESTS).map(|_| self.request())) == expected).then_some(())
        });
    }

    /// Sends requests without a pause during `steps`, and returns those that failed.
    pub fn failures_during(&self, steps: impl FnOnce()) -> Vec<String> {
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            let stop = SetOnDrop(&is_over);
            let load = scope.spawn(|| {
                let mut responses = Vec::new();
                while responses.len() < REQUESTS || !is_over.load(Ordering::Relaxed) {
                    responses.push(self.request());
                }
                println!("sent {} requests", responses.len());
                responses.retain(|it| it.starts_with("failed"));
                responses
            });
            steps();
            drop(stop);
            load.join().expect("the load ends")
        })
    }
}

/// SIGKILL would leave the children of both processes behind.
impl Drop for Nginx {
    fn drop(&mut self) {
        for process in &mut self.processes {
            process.signal(Signal::TERM);
            process.wait_for_end();
        }
    }
}
