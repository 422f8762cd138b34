//! `rumord doctor` with older agents. Those before 0.4.0 have no list of problems, so the command makes it.

use support::{Cluster, binary, poll};

use super::Release;

#[test]
#[ignore = "needs released binaries"]
fn doctor_finds_a_dead_member_through_a_released_agent() {
    for program in [Release::V0_1]
        .into_iter()
        .chain(Release::V0_3.and_later())
        .filter_map(Release::selected)
    {
        let [n1, _n2, n3] = Cluster::new(&["--profile", "local"])
            .program(&program)
            .start();
        drop(n3);
        poll("the death", || {
            let output = binary::run(&["doctor", "--http", &n1.http], &[]);
            let text = String::from_utf8_lossy(&output.stdout);
            text.lines()
                .find(|it| it.starts_with("FAIL") && it.contains("dead since"))
                .map(drop)
        });
    }
}

#[test]
#[ignore = "needs released binaries"]
fn doctor_gives_the_remedy_for_a_wrong_key_through_0_8() {
    if let Some(program) = Release::V0_8.selected() {
        crate::cli::doctor::correct_a_wrong_key(&program);
    }
}
