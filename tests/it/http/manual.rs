//! Runs the examples in `docs/http-api.md` and compares their output.

use support::Agent;
use support::tools::{clean, has, repository, run};

#[test]
fn the_curl_examples_print_what_the_manual_shows() {
    if !has("curl", "curl") || !has("jq", "jq") {
        return;
    }
    let n1 = Agent::start("n1", &["--tag", "zone=a"]);
    let n2 = Agent::start("n2", &["--tag", "zone=b"]);
    let manual = std::fs::read_to_string(repository("docs/http-api.md"))
        .unwrap()
        .replace("127.0.0.1:7480", &n1.gossip)
        .replace("127.0.0.1:7481", &n1.http)
        .replace("127.0.0.1:7490", &n2.gossip)
        .replace("127.0.0.1:7491", &n2.http);
    let blocks = manual.split("```console\n").skip(1);
    let mut script = vec!["export no_proxy='*'"];
    let mut expected = Vec::new();
    for line in blocks.flat_map(|block| block.lines().take_while(|line| *line != "```")) {
        match line.strip_prefix("$ ") {
            Some(command) => script.push(command),
            None => expected.push(line),
        }
    }
    assert!(script.len() > 15, "the examples were not found");
    let output = clean(&run("sh", &["-c", &script.join("\n")], ""));
    assert_eq!(output.lines().collect::<Vec<_>>(), expected);
}
