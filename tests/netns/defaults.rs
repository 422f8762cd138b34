//! The security of a cluster with default settings.

use std::fs;
use std::path::Path;
use std::process::Command;

use support::http::Client;
use support::netns::{Lab, v4};
use support::recipes::relocate;
use support::tools::{self, clean, failed, repository};
use support::{Dir, Process, Run, binary, count, poll};

/// The shell commands of the README's section on three hosts.
fn readme_commands() -> Vec<String> {
    let readme = fs::read_to_string(repository("README.md")).unwrap();
    let (_, rest) = readme.split_once("## Three hosts").unwrap();
    let (section, _) = rest.split_once("\n## ").unwrap();
    let blocks = section
        .split("```")
        .filter_map(|block| block.strip_prefix("sh\n"));
    blocks.flat_map(str::lines).map(String::from).collect()
}

/// Runs `line` on a machine called `name`, whose home directory is `home`.
fn shell(name: &str, home: &Dir, line: &str) -> Command {
    let programs = Path::new(binary::path()).parent().unwrap().display();
    let mut command = tools::command("unshare");
    command.args(["--uts", "sh", "-c", &format!("hostname {name}; {line}")]);
    command.env("PATH", format!("{programs}:/usr/bin:/bin"));
    command
        .env("HOME", home.path(""))
        .env_remove("XDG_STATE_HOME")
        .env_remove(binary::IN_MEMORY.0);
    command.current_dir(home.path(""));
    command
}

pub fn the_readme_forms_a_cluster_that_a_host_without_the_key_cannot_join() {
    let [keygen, agent] = <[String; 2]>::try_from(readme_commands()).unwrap();
    let agent = format!("exec {}", relocate(&agent, "10.0.0.1", &v4(1).to_string()));
    let lab = Lab::new(4);
    let homes = [(); 4].map(|()| Dir::new());
    let start = |index: usize, line: &str| {
        let mut command = shell(&format!("n{}", index + 1), &homes[index], line);
        lab.hosts[index].inside(|| Process::spawn_logged("agent", &mut command))
    };
    let read =
        |index: usize, path| lab.hosts[index].inside(|| Client::new("127.0.0.1:7481").json(path));

    clean(&shell("n1", &homes[0], &keygen).run());
    for home in &homes[1..3] {
        fs::copy(homes[0].path("rumord.key"), home.path("rumord.key")).unwrap();
    }
    let [third, seed, second] = [2, 0, 1].map(|index| start(index, &agent));
    for index in 0..3 {
        poll("three members", || {
            (count(&read(index, "/v1/members")?, "alive") == 3).then_some(())
        });
    }

    let join = format!("exec rumord agent --join {}", v4(1));
    let refused = lab.hosts[3].inside(|| shell("n4", &homes[3], &join).run());
    assert_eq!(refused.status.code(), Some(78), "{refused:?}");

    let _stranger = start(3, &format!("{join} --insecure"));
    poll("the stranger's rejection", || {
        let strangers = read(0, "/v1/self")?["sealing"]["strangers"].to_string();
        strangers.contains(&v4(4).to_string()).then_some(())
    });
    assert_eq!(count(&read(0, "/v1/members").unwrap(), "alive"), 3);
    assert_eq!(count(&read(3, "/v1/members").unwrap(), "alive"), 1);

    // The other hosts find each other without their seed, through the members in their default directories.
    drop([seed, second, third]);
    let _agents = [1, 2].map(|index| start(index, &agent));
    poll("two members", || {
        (count(&read(1, "/v1/members")?, "alive") == 2).then_some(())
    });
}

pub fn another_host_reads_no_events_without_a_credential() {
    const SECRET: &str = "s3cret";
    let mut lab = Lab::new(2);
    let dir = Dir::new();
    let handler = "[[handler]]\nname = 'echo'\nkinds = 'user'\nattempts = 1\n\
                   command = ['sh', '-c', 'cat >&2; exit 1']\n\
                   [[service]]\nname = 'web'\nport = 80\n\
                   checks = [{ command = ['sh', '-c', 'echo $0; exit 2', 'http://db/s3cret-path'], interval = '1s' }]";
    let config = dir.write("rumord.toml", handler);
    let tokens = dir.secret("tokens", "a:0123456789abcdef read\n");
    let outside = format!("{}:7481", v4(1));

    for (flags, anonymous) in [
        (vec![], 403),
        (vec!["--http-token-file", &tokens], 401),
        (vec!["--http-reads", "open"], 200),
    ] {
        let common = [
            "--config",
            &config,
            "--http",
            "[::]:7481",
            "--http-write-from",
            "self",
        ];
        lab.hosts[0].kill();
        lab.hosts[0].start("n1", &[&common, &flags[..]].concat());
        let [host, neighbour] = [&lab.hosts[0], &lab.hosts[1]];
        let local = Client::new("127.0.0.1:7481");
        let remote = Client::new(&outside);

        clean(&host.inside(|| binary::run(&["event", "deploy", SECRET], &[])));
        poll("the handler's output", || {
            let outbox = host.inside(|| local.get("/v1/outbox"))?.body;
            outbox.contains(SECRET).then_some(())
        });

        let events = host.inside(|| local.json("/v1/events?kind=user")).unwrap();
        let event = format!("/v1/events/{}", events["events"][0]["id"]);
        for path in ["/v1/events", &event, "/v1/history", "/v1/outbox"] {
            let status = |client: &Client| client.get(path).unwrap().status;
            assert_eq!(neighbour.inside(|| status(&remote)), anonymous, "{path}");
            assert_eq!(host.inside(|| status(&local)), 200, "{path}");
        }
        for path in [
            "/v1/members",
            "/v1/services",
            "/v1/problems",
            "/v1/catalog/nodes",
            "/metrics",
            "/readyz",
        ] {
            let answer = neighbour.inside(|| remote.get(path)).unwrap();
            assert!(
                answer.status == 200 && !answer.body.contains(SECRET),
                "{path}: {answer:?}"
            );
        }

        for path in [
            "/v1/self/checks",
            "/v1/agent/checks",
            "/v1/agent/health/service/id/web",
            "/v1/agent/health/service/name/web",
        ] {
            let own = poll(path, || {
                Some(host.inside(|| local.get(path))?.body)
                    .filter(|body| body.contains("http://db"))
            });
            assert_eq!(own.contains(SECRET), anonymous == 200, "{path}: {own}");
            let body = neighbour.inside(|| remote.get(path)).unwrap().body;
            assert!(body.contains("http://db"), "{path}: {body}");
            assert_eq!(body.contains(SECRET), anonymous == 200, "{path}: {body}");
        }

        // The agent's user needs no token on any of the host's addresses.
        let history = ["history", "--http", &outside];
        assert!(clean(&host.inside(|| binary::run(&history, &[]))).contains(SECRET));
        let with_token = [&history[..], &["--token-file", &tokens]].concat();
        let from_neighbour = neighbour.inside(|| binary::run(&with_token, &[]));
        match anonymous {
            403 => assert!(failed(&from_neighbour, 1).contains("http_reads")),
            _ => assert!(clean(&from_neighbour).contains(SECRET)),
        }
    }
}
