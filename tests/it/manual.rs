//! Runs the `console` examples of the task pages, and compares their output with the manual's.

use std::fs;
use std::path::Path;

use support::tools::{self, repository};
use support::{Dir, Run, binary, namespace};

const SEPARATOR: &str = "@@\n";

/// Each command in the text of a page, with its output.
pub fn examples(manual: &str) -> Vec<(String, String)> {
    let blocks = manual.split("```console\n").skip(1);
    let mut examples: Vec<(String, String)> = Vec::new();
    for line in blocks.flat_map(|block| block.lines().take_while(|line| *line != "```")) {
        match (line.strip_prefix("$ "), examples.last_mut()) {
            (Some(command), _) => examples.push((command.into(), String::new())),
            (None, Some((_, output))) => *output += &format!("{line}\n"),
            (None, None) => panic!("output without a command: {line}"),
        }
    }
    examples
}

/// Omits what differs between runs: numbers, IDs, times, the lock group's leader, the order of the
/// lines, and warnings.
fn shape(output: &str) -> Vec<String> {
    fn mask(word: &str) -> &str {
        let has_digit = word.contains(|it: char| it.is_ascii_digit());
        let is_number =
            word.starts_with(|it: char| it.is_ascii_digit()) || (has_digit && word.len() >= 16);
        match word {
            "-" | "leader" | "follower" => "#",
            _ if is_number && !word.starts_with("127.") => "#",
            _ => word,
        }
    }
    let lines = output.lines().filter(|line| !line.starts_with("rumord: "));
    let shaped = |line: &str| {
        let words = line.split([' ', '"', ':', ',']).filter(|it| !it.is_empty());
        Vec::from_iter(words.map(mask)).join(" ")
    };
    let mut lines = Vec::from_iter(lines.map(shaped));
    lines.sort();
    lines
}

fn check(folder: &str, page: &str) {
    for program in ["curl", "jq", "dig", "python3"] {
        tools::require(program);
    }

    namespace::isolate(|| {
        let manual = fs::read_to_string(repository(&format!("docs/{folder}/{page}.md"))).unwrap();
        let (examples, dir) = (examples(&manual), Dir::new());
        assert!(!examples.is_empty(), "{page} has no examples");
        let programs = Path::new(binary::path()).parent().unwrap().display();
        let mut script = format!(
            "export no_proxy='*' PATH='{programs}':$PATH\npage={page}\n. '{}'\n",
            repository("tests/fixtures/manual.sh")
        );
        for (command, _) in &examples {
            let quoted = command.replace('\'', r"'\''");
            script +=
                &format!("echo -n '{SEPARATOR}'\n{{ {command}\n}} 2>&1 || echo \"exit code $?\"\n");
            script += &format!("settle '{quoted}'\n");
        }
        let mut bash = tools::command("bash");
        let output = bash.args(["-c", &script]).current_dir(&dir).run();
        let printed = tools::clean(&output);
        let outputs = Vec::from_iter(printed.split(SEPARATOR).skip(1));
        assert_eq!(outputs.len(), examples.len(), "{printed}");
        for ((command, expected), actual) in examples.iter().zip(outputs) {
            assert_eq!(shape(actual), shape(expected), "{command}\n{actual}");
        }
    });
}

/// A second run would otherwise find the members and events of the first.
#[test]
fn the_quick_start_keeps_its_data_in_a_new_directory() {
    let page = fs::read_to_string(repository("docs/guide/quick-start.md")).unwrap();
    let (preparation, _) = page.split_once("```console").unwrap();
    assert!(preparation.contains("cd \"$(mktemp -d)\""));

    let commands = examples(&page).into_iter().map(|(command, _)| command);
    let starts = Vec::from_iter(commands.filter(|command| command.starts_with("rumord agent ")));
    assert_eq!(starts.len(), 3);
    for (start, name) in starts.iter().zip(["n1", "n2", "n3"]) {
        assert!(start.contains(&format!(" --data-dir {name} ")), "{start}");
    }
}

macro_rules! pages {
    ($($(#[$condition:meta])? $folder:ident / $page:ident,)*) => {$(
        $(#[$condition])?
        #[test]
        #[ignore = "needs curl, jq, dig, python3 and namespaces"]
        fn $page() {
            check(stringify!($folder), &stringify!($page).replace('_', "-"));
        }
    )*};
}

pages! {
    reference/coordinates,
    guide/discovery,
    recipes/encryption,
    guide/events,
    reference/handlers,
    reference/idempotency,
    #[cfg(feature = "locks")]
    recipes/leader_election,
    #[cfg(feature = "locks")]
    recipes/lock_command,
    #[cfg(feature = "locks")]
    reference/locks,
    guide/members,
    guide/monitoring,
    reference/network,
    reference/problems,
    reference/queries,
    reference/restarts,
    guide/services,
    reference/settings,
    recipes/sites,
    reference/tags,
    recipes/troubleshooting,
}
