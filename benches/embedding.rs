//! Measures the clean release build time of a program that embeds a node.
//!
//! `cargo bench --bench embedding` builds the tutorial's first program and, as a baseline, one that
//! depends only on tokio.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const TUTORIAL: &str = include_str!("../src/embedding.md");
const REPOSITORY: &str = env!("CARGO_MANIFEST_DIR");
const TOKIO_ALONE: &str = r#"
#[tokio::main]
async fn main() {
    println!("ready");
}
"#;

fn main() {
    let dependencies = code_block("toml").replace("../rumord", REPOSITORY);
    let is_not_rumord = |line: &&str| !line.starts_with("rumord");
    let tokio_alone: Vec<&str> = dependencies.lines().filter(is_not_rumord).collect();

    let baseline = build("tokio-alone", &tokio_alone.join("\n"), TOKIO_ALONE);
    let embedding = build("embedding", &dependencies, code_block("rust,no_run"));

    println!("clean release build, seconds");
    println!(
        "  tokio alone                    {:5.1}",
        baseline.as_secs_f64()
    );
    println!(
        "  the tutorial's first program   {:5.1}",
        embedding.as_secs_f64()
    );
}

/// The first block in `language` of the tutorial.
fn code_block(language: &str) -> &'static str {
    let fence = format!("```{language}\n");
    let (_, rest) = TUTORIAL
        .split_once(&fence)
        .expect("the tutorial has a code block");
    rest.split_once("```").expect("the code block is closed").0
}

/// Times the build of a new package, using this repository's lockfile.
fn build(name: &str, dependencies: &str, program: &str) -> Duration {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    // An earlier run may have left the directory behind.
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(dir.join("src")).expect("write the package");
    let manifest = format!(
        "[package]\nname = {name:?}\nversion = \"0.0.0\"\nedition = \"2024\"\n[workspace]\n{dependencies}"
    );
    fs::write(dir.join("Cargo.toml"), manifest).expect("write the package");
    fs::write(dir.join("src/main.rs"), program).expect("write the package");
    fs::copy(
        Path::new(REPOSITORY).join("Cargo.lock"),
        dir.join("Cargo.lock"),
    )
    .expect("copy the lockfile");

    // Fetch first, so that downloads are not timed.
    cargo(&dir, &["fetch"]);
    let started = Instant::now();
    // A separate target directory ensures that nothing is cached.
    cargo(&dir, &["build", "--release", "--target-dir", "target"]);
    let took = started.elapsed();

    fs::remove_dir_all(&dir).expect("remove the package");
    took
}

fn cargo(dir: &Path, arguments: &[&str]) {
    let mut command = Command::new(env!("CARGO"));
    let command = command.args(arguments).arg("--quiet").current_dir(dir);
    let status = command.status().expect("cargo runs");
    assert!(status.success(), "cargo {} failed", arguments.join(" "));
}
