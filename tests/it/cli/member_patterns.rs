//! Regular expressions in `rumord members`.

use support::Agent;
use support::tools::clean;

#[test]
fn patterns_match_whole_values_and_plain_tags_stay_exact() {
    let agent = Agent::start("web-12", &["--tag=zone=east-1", "--tag=home=~c++"]);
    for (filter, is_listed) in [
        (r"--name=WEB-\d+", true),
        ("--name=web|12", false),
        ("--tag=zone~west|east-.", true),
        ("--tag=zone~east", false),
        ("--tag=zone~EAST-1", false),
        ("--tag=rack~.*", false),
        ("--tag=zone=east-.", false),
        ("--tag=home=~c++", true),
    ] {
        let table = clean(&agent.command(&["members", filter]));
        assert_eq!(table.contains("web-12"), is_listed, "{filter}");
    }
    for filter in ["--name=*-12", "--tag=zone~a)(b", "--tag=~a"] {
        let output = agent.command(&["members", filter]);
        assert_eq!(output.status.code(), Some(2), "{filter}");
        assert_eq!(String::from_utf8_lossy(&output.stderr).lines().count(), 1);
    }
}
