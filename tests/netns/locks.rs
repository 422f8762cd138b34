//! Locks under partitions, pauses, kills and a wiped voter.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fs, thread};

use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};
use support::lock_history::{Answer, Call, History, View};
use support::locks::{Api, Wrapper, await_role, voters};
use support::netns::{Lab, v4};
use support::{Cluster, poll};

/// Every host has its own loopback interface.
const HTTP: &str = "127.0.0.1:7481";
const ISOLATE: &str = "iifname != \"lo\" drop";
const LOCK: &str = "/v1/locks/job";

/// The voters `n1` to `n3` and the ordinary agent `n4`.
struct Setup {
    lab: Lab,
    cluster: Cluster,
}

impl Setup {
    fn new() -> Self {
        let mut setup = Setup {
            lab: Lab::new(4),
            cluster: Cluster::new(&["--profile=lan"]).voters(3).encrypted(),
        };
        (0..4).rev().for_each(|index| setup.start(index));
        setup.lab.hosts[3].ask(|agent| voters(agent, &["init", "n1", "n2", "n3"]));
        setup
    }

    fn start(&mut self, index: usize) {
        let (bind, seed) = (v4(index + 1).to_string(), v4(4).to_string());
        let mut flags = vec!["--bind", &bind, "--http", HTTP];
        if index < 3 {
            flags.extend(["--join", &seed]);
        }
        self.lab.hosts[index].launch(&self.cluster, index, &flags);
    }

    fn with_role(&self, role: &str) -> usize {
        self.lab.hosts[3].ask(|agent| await_role(agent, role))
    }

    fn lock(&self, index: usize, name: &str, script: &str) -> Wrapper {
        let script = format!("cd '{}'; {script}", self.cluster.dir.path(""));
        self.lab.hosts[index].inside(|| Wrapper::start(HTTP, &[name, "--ttl", "12s"], &script))
    }
}

fn view(lock: &Value) -> Option<View> {
    Some(View {
        holder: lock["value"].as_str()?.parse().ok()?,
        token: lock["token"].as_u64()?,
        revision: lock["revision"].as_u64()?,
    })
}

fn execute(api: &Api, history: &History, call: Call) -> Answer {
    let (sent, id) = (history.now(), |holder| format!("{holder:016}"));
    let response = match call {
        // No lease expires within the test, so the clients see every change.
        Call::Acquire { holder } => api.try_send(
            "POST",
            LOCK,
            &json!({"holder": id(holder), "value": id(holder), "ttl": "5m"}),
        ),
        Call::Renew { holder, token } => {
            api.try_send("PUT", LOCK, &json!({"holder": id(holder), "token": token}))
        }
        Call::Release { holder, token } => api.try_send(
            "DELETE",
            &format!("{LOCK}?holder={}&token={token}", id(holder)),
            &Value::Null,
        ),
        _ => api.try_send("GET", LOCK, &Value::Null),
    };
    let answer = match response {
        Some((200, lock)) if call == Call::Read => Answer::Saw(view(&lock)),
        Some((200, lock)) => Answer::Granted(view(&lock).unwrap()),
        Some((204, _)) => Answer::Done,
        Some((409, _)) => Answer::Refused,
        Some(other) => panic!("{call:?}: {other:?}"),
        None => Answer::Unknown,
    };
    history.record("job", sent, call, answer);
    answer
}

/// Competes until `grants` is dropped. A client also releases the locks of others, so that one on
/// a failed host does not block the test.
fn compete(history: &History, grants: &Weak<AtomicU64>) {
    let api = Api::new(HTTP);
    while grants.strong_count() > 0 {
        let holder = history.now().unsigned_abs();
        let answer = match execute(&api, history, Call::Read) {
            Answer::Saw(Some(View { holder, token, .. })) => {
                execute(&api, history, Call::Renew { holder, token });
                execute(&api, history, Call::Release { holder, token })
            }
            Answer::Saw(None) => execute(&api, history, Call::Acquire { holder }),
            other => other,
        };
        if let (Answer::Granted(_), Some(grants)) = (answer, grants.upgrade()) {
            grants.fetch_add(1, Ordering::Relaxed);
        }
        thread::sleep(Duration::from_millis(if answer == Answer::Unknown {
            500
        } else {
            20
        }));
    }
}

pub fn histories_under_faults_are_linearizable() {
    let mut setup = Setup::new();
    let (history, grants) = (Arc::new(History::default()), Arc::new(AtomicU64::new(0)));
    // A thread stays in the namespace in which it was started.
    let clients = setup.lab.on_all(|host| {
        let (history, grants) = (Arc::clone(&history), Arc::downgrade(&grants));
        host.inside(|| thread::spawn(move || compete(&history, &grants)))
    });
    let progress = || {
        let goal = grants.load(Ordering::Relaxed) + 20;
        poll("more grants", || {
            (grants.load(Ordering::Relaxed) >= goal).then_some(())
        });
    };
    progress();
    let leader = &setup.lab.hosts[setup.with_role("leader")];
    leader.filter(ISOLATE);
    progress();
    leader.clear_filter();
    progress();
    let leader = &setup.lab.hosts[setup.with_role("leader")];
    leader.ask(|agent| agent.signal(Signal::STOP));
    progress();
    leader.ask(|agent| agent.signal(Signal::CONT));
    progress();

    let leader = setup.with_role("leader");
    let name = format!("n{}", leader + 1);
    setup.lab.hosts[leader].kill();
    progress();
    fs::remove_file(setup.cluster.dir.path(&format!("{name}/locks.db"))).unwrap();
    setup.start(leader);
    assert_eq!(setup.with_role("spare"), leader);
    setup.lab.hosts[3].ask(|agent| voters(agent, &["replace", &name, &name]));
    progress();
    (0..3).for_each(|index| setup.lab.hosts[index].kill());
    setup.start(leader);
    setup.start((leader + 1) % 3);
    progress();

    drop(grants);
    for client in clients {
        client.join().unwrap();
    }
    assert!(history.is_linearizable(), "{history:?}");
}

pub fn commands_never_overlap_and_a_frozen_holder_is_fenced() {
    let setup = Setup::new();
    thread::scope(|scope| {
        scope.spawn(|| fence_a_frozen_holder(&setup));
        hand_over(&setup);
    });
}

/// Each command logs its token until it is killed, so an overlap would leave the log unsorted.
fn hand_over(setup: &Setup) {
    let script = "trap '' TERM; log() { echo $RUMORD_LOCK_TOKEN >>log; }; log; echo $$; \
                  for i in $(seq 3000); do log; sleep 0.05; done";
    let leader = setup.with_role("leader");
    let succeed = |previous: &str| {
        let mut next = setup.lock(3, "job", script);
        let pid = next.line();
        assert!(
            fs::metadata(format!("/proc/{previous}")).is_err(),
            "two commands are running"
        );
        (next, pid)
    };
    let mut first = setup.lock(leader, "job", script);
    let pid = first.line();
    setup.lab.hosts[leader].filter(ISOLATE);
    let (second, pid) = succeed(&pid);
    assert_eq!(first.exit_code(), Some(69));
    second.signal(Signal::STOP);
    let (mut third, _) = succeed(&pid);
    third.signal(Signal::USR1);
    third.exit_code();

    let log = fs::read_to_string(setup.cluster.dir.path("log")).unwrap();
    let mut tokens: Vec<&str> = log.lines().collect();
    tokens.dedup();
    assert!(tokens.len() == 3 && tokens.is_sorted(), "{tokens:?}");
}

/// The file `fence` stands for a resource that rejects tokens below the largest one it has seen.
fn fence_a_frozen_holder(setup: &Setup) {
    let script = "echo $PPID; while read _; do \
                  if [ $RUMORD_LOCK_TOKEN -lt $(cat fence) ]; then echo rejected; \
                  else echo $RUMORD_LOCK_TOKEN >fence; echo accepted; fi; done";
    fs::write(setup.cluster.dir.path("fence"), "0").unwrap();
    let write = |holder: &mut Wrapper| {
        holder.write_line("");
        holder.line()
    };
    let mut frozen = setup.lock(3, "counter", script);
    let guard = frozen.pids()[0];
    assert_eq!(write(&mut frozen), "accepted");
    frozen.signal(Signal::STOP);
    kill_process(guard, Signal::STOP).unwrap();
    let mut next = setup.lock(3, "counter", script);
    next.line();
    assert_eq!(
        [write(&mut next), write(&mut frozen)],
        ["accepted", "rejected"]
    );
    kill_process(guard, Signal::CONT).unwrap();
    frozen.signal(Signal::CONT);
    assert_eq!(frozen.exit_code(), Some(69));
}

pub fn a_job_outlasts_a_leader_that_cannot_be_reached() {
    let setup = Setup::new();
    let (index, agent) = (setup.with_role("leader"), &setup.lab.hosts[3]);
    let leader = &setup.lab.hosts[index];
    let mut job = agent.inside(|| Wrapper::start(HTTP, &["job"], "echo started; read _"));
    job.line();
    let await_renewals = || {
        agent.inside(|| {
            let revision = || Api::new(HTTP).get(LOCK)["revision"].as_u64().unwrap();
            for _ in 0..2 {
                let last = revision();
                poll("a renewal", || (revision() > last).then_some(()));
            }
        });
    };
    leader.filter(&format!("ip saddr {} meta l4proto tcp drop", v4(4)));
    await_renewals();
    let port = leader.ask(|it| it.gossip.rsplit(':').next().unwrap().to_owned());
    leader.filter(&format!("tcp dport {port} drop"));
    await_renewals();
    assert_ne!(setup.with_role("leader"), index);
    job.write_line("");
    assert_eq!(job.exit_code(), Some(0));
}
