//! Runs the examples in `docs/reference/http-api.md` and compares their output.

use support::Agent;
use support::tools::{clean, repository, require, run};

use crate::manual::examples;

#[test]
#[ignore = "needs curl and jq"]
fn the_curl_examples_print_what_the_manual_shows() {
    require("curl");
    require("jq");
    let n1 = Agent::start("n1", &["--tag", "zone=a"]);
    let n2 = Agent::start("n2", &["--tag", "zone=b"]);
    let manual = std::fs::read_to_string(repository("docs/reference/http-api.md"))
        .unwrap()
        .replace("127.0.0.1:7480", &n1.gossip)
        .replace("127.0.0.1:7481", &n1.http)
        .replace("127.0.0.1:7490", &n2.gossip)
        .replace("127.0.0.1:7491", &n2.http);
    let examples = examples(&manual);
    let mut script = vec!["export no_proxy='*'"];
    script.extend(examples.iter().map(|(command, _)| command.as_str()));
    let expected = Vec::from_iter(examples.iter().flat_map(|(_, output)| output.lines()));
    assert!(script.len() > 15, "the examples were not found");
    let output = clean(&run("sh", &["-c", &script.join("\n")], ""));
    assert_eq!(output.lines().collect::<Vec<_>>(), expected);
}
