//! Man pages, shell completions and manifests.

use std::fs;

use support::tools::{clean, repository, require, run};
use support::{Dir, binary};

const MANIFESTS: [&str; 3] = ["statefulset.yaml", "daemonset.yaml", "sweep-job.yaml"];

fn manifest(name: &str) -> String {
    repository(&format!("config/kubernetes/{name}"))
}

#[test]
fn there_is_a_manual_page_for_every_command() {
    let dir = Dir::new();
    let pages = dir.path("man");
    let refused = binary::run(&["man", "--dir", &pages], &[]);
    assert_eq!(refused.status.code(), Some(1));
    let output = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(output.contains("--dir"), "{output}");
    fs::create_dir(&pages).unwrap();
    clean(&binary::run(&["man", "--dir", &pages], &[]));
    for name in [
        "rumord",
        "rumord-agent",
        "rumord-keys",
        "rumord-keys-install",
    ] {
        let page = fs::read_to_string(format!("{pages}/{name}.1")).unwrap();
        assert!(page.contains(&format!(".TH {name} ")), "{page}");
        assert!(page.contains(".SH NAME"), "{page}");
    }
    let all = String::from_utf8_lossy(&binary::run(&["man"], &[]).stdout).into_owned();
    let files = fs::read_dir(&pages).unwrap().count();
    assert_eq!(
        all.matches("\n.TH ").count(),
        files,
        "expected one file per page"
    );
}

#[test]
fn generated_files_are_where_the_package_looks_for_them() {
    let dir = Dir::new();
    let target = dir.path("package");
    let script = repository("config/debian/generate");
    clean(&run(&script, &[binary::path(), &target], ""));
    for file in [
        "man/rumord.1",
        "completions/rumord.bash",
        "completions/rumord.zsh",
        "completions/rumord.fish",
    ] {
        let text = fs::read_to_string(format!("{target}/{file}")).expect(file);
        assert!(text.contains("rumord"), "{file}");
    }
}

#[test]
fn manifests_use_valid_flags_and_probes() {
    let dir = Dir::new();
    for name in &MANIFESTS[..2] {
        let data = dir.path(name);
        let text = fs::read_to_string(manifest(name)).unwrap();
        let arguments: Vec<String> = text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("- --"))
            .map(|argument| {
                let argument = argument.replace("$(POD_IP)", "192.0.2.7");
                let argument = argument.replace("$(HOST_IP)", "192.0.2.7");
                let argument = argument.replace("/var/lib/rumord", &data);
                format!("--{}", argument.replace("$(", "").replace(')', ""))
            })
            .collect();
        assert!(arguments.len() >= 6, "{arguments:?}");
        // All flags are parsed before the missing key file is noticed.
        let mut all = vec!["agent"];
        all.extend(arguments.iter().map(String::as_str));
        let refused = binary::run(&all, &[]);
        let output = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert_eq!(refused.status.code(), Some(78), "{name}: {output}");
        assert!(output.contains("/etc/rumord-keys/keys"), "{name}: {output}");
        let grace = "terminationGracePeriodSeconds: 20";
        assert!(
            text.contains(grace),
            "{name} leaves too little time to leave"
        );
        for probe in ["path: /livez", "path: /readyz"] {
            assert!(text.contains(probe), "{name} lacks {probe}");
        }
    }
}

#[test]
#[ignore = "needs kubernetes-validate"]
fn manifests_match_the_kubernetes_schemas() {
    require("kubernetes-validate");
    for name in MANIFESTS {
        clean(&run(
            "kubernetes-validate",
            &["--strict", &manifest(name)],
            "",
        ));
    }
}
