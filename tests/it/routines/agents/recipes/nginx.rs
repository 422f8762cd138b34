//! Real nginx with Debian's configuration and default site, to which docs/recipes/nginx.md is applied.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use rustix::process::Signal;
use support::http::Client;
use support::{Dir, Process, Run, SetOnDrop, poll, tools};

use super::{blocks, exec_start, install, packaged, relocate, shell};
use crate::http::discovery::programs::free;

const UPSTREAM: &str = "upstream-web.conf";
/// The `server_name` of the recipe, and a name that the default site serves.
const SITE: &str = "www.example.com";
const OTHER_SITE: &str = "other.example.com";
const DEFAULT_PAGE: &str = "the default site";
/// The number of consecutive responses that show where traffic goes.
const REQUESTS: usize = 20;

pub struct Nginx {
    address: String,
    /// The master process and the watch.
    processes: Vec<Process>,
    pub dir: Dir,
}

impl Nginx {
    /// Starts nginx. While its default site has traffic, adds the recipe's site and a watch of the
    /// agent whose API is at `agent`.
    pub fn start(agent: &str) -> Self {
        // The second address stands in for IPv6.
        let (dir, address, second) = (Dir::new(), free(), free());
        let listens = [&address, &second].map(|it| format!("listen {it}"));
        let listens = [("listen 80", &*listens[0]), ("listen [::]:80", &listens[1])];
        configure(&dir, listens);
        let master = Process::spawn_logged("nginx", &mut shell(&dir, "exec nginx"));
        let mut nginx = Nginx {
            address: address.clone(),
            processes: vec![master],
            dir: dir.clone(),
        };
        poll("the default site", || {
            (request(&address, OTHER_SITE) == DEFAULT_PAGE).then_some(())
        });

        let responses = responses_during(&address, OTHER_SITE, || {
            nginx.processes.push(watch(&dir, agent));
            poll("the upstream", || fs::metadata(dir.path(UPSTREAM)).ok());
            let site = blocks("nginx", "nginx").remove(0);
            let site = listens
                .iter()
                .fold(site, |site, (from, to)| site.replace(from, to));
            fs::rename(dir.write("web.new", &site), dir.path("web.conf")).unwrap();
            tools::clean(&shell(&dir, "nginx -s reload").run());
            for address in [&address, &second] {
                poll("the recipe's site on each address", || {
                    (request(address, SITE) != DEFAULT_PAGE).then_some(())
                });
            }
        });
        assert_eq!(BTreeSet::from_iter(responses), [DEFAULT_PAGE.into()].into());
        nginx
    }

    /// The generated file.
    pub fn upstream(&self) -> String {
        fs::read_to_string(self.dir.path(UPSTREAM)).expect("the file exists")
    }

    /// Waits until requests get exactly these responses.
    #[track_caller]
    pub fn expect(&self, responses: &[&str]) {
        let expected = BTreeSet::from_iter(responses.iter().map(|&it| it.to_owned()));
        poll(&format!("the responses {responses:?}"), || {
            let responses = (0..REQUESTS).map(|_| request(&self.address, SITE));
            (BTreeSet::from_iter(responses) == expected).then_some(())
        });
    }

    /// Sends requests without a pause during `steps`, and returns those that failed.
    pub fn failures_during(&self, steps: impl FnOnce()) -> Vec<String> {
        let mut responses = responses_during(&self.address, SITE, steps);
        println!("sent {} requests", responses.len());
        responses.retain(|it| it.starts_with("failed"));
        responses
    }
}

/// Copies the packaged configuration into `dir`, and installs an `nginx` that uses it.
fn configure(dir: &Dir, [ipv4, ipv6]: [(&str, &str); 2]) {
    let prefix = dir.path("");
    let site = packaged(
        "/etc/nginx/sites-available/default",
        &[ipv4, ipv6, ("/var/www/html", &prefix)],
    );
    dir.write("index.html", DEFAULT_PAGE);

    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = paths
        .map(|it| format!("{it}_temp_path {prefix}temp;"))
        .concat();
    let main = packaged(
        "/etc/nginx/nginx.conf",
        &[
            // A user namespace has no other user.
            ("user www-data;", "user root; daemon off;"),
            ("/run/", &prefix),
            ("/var/log/nginx/error.log", "stderr"),
            ("/var/log/nginx/", &prefix),
            ("/etc/nginx/conf.d/", &prefix),
            ("/etc/nginx/sites-enabled/*", &dir.write("default", &site)),
            // Without retries, nginx cannot hide a wrong server.
            (
                "http {",
                &format!("http {{ proxy_next_upstream off; {paths}"),
            ),
        ],
    );
    let (program, main) = (tools::require("nginx"), dir.write("main", &main));
    let wrapper = format!("#!/bin/sh\nexec {program:?} -e stderr -c {main} \"$@\"\n");
    install(dir, "nginx", &wrapper);
}

/// Installs the recipe's script, and starts its unit.
fn watch(dir: &Dir, agent: &str) -> Process {
    let script = relocate(
        &blocks("nginx", "python")[0],
        "/etc/nginx/conf.d/",
        &dir.path(""),
    );
    let script = install(dir, "update-upstream", &script);
    let unit = relocate(
        &blocks("nginx", "ini")[0],
        "/usr/local/bin/update-upstream",
        &script,
    );
    let mut command = shell(dir, &format!("exec {}", exec_start(&unit)));
    Process::spawn_logged("watch", command.env("RUMORD_HTTP", agent))
}

/// The body of a successful response, or else what went wrong.
fn request(address: &str, site: &str) -> String {
    match Client::new(address).send("GET", "/", &[("Host", site)], None) {
        Some(answer) if answer.status == 200 => answer.body,
        Some(answer) => format!("failed with {}", answer.status),
        None => "failed without a response".into(),
    }
}

/// Sends requests without a pause during `steps`.
fn responses_during(address: &str, site: &str, steps: impl FnOnce()) -> Vec<String> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let stop = SetOnDrop(&is_over);
        let load = scope.spawn(|| {
            let mut responses = Vec::new();
            while responses.len() < REQUESTS || !is_over.load(Ordering::Relaxed) {
                responses.push(request(address, site));
            }
            responses
        });
        steps();
        drop(stop);
        load.join().expect("the load ends")
    })
}

/// SIGKILL would leave the children of both processes behind.
impl Drop for Nginx {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().rev() {
            process.signal(Signal::TERM);
            process.wait_for_end();
        }
    }
}
