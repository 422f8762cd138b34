//! Reads `cases.txt`, and checks that it covers every route and command.

use std::fs;

use support::tools::{clean, repository};
use support::{Agent, Dir, binary};

#[derive(Clone, Copy, PartialEq)]
pub enum Target {
    /// The answer has the same size in a larger cluster.
    Fixed,
    /// The answer or the input grows with the dimension.
    Listing,
    /// The input is past a limit.
    Refusal,
}

pub struct Case {
    pub target: Target,
    pub dimensions: Vec<String>,
    pub is_repeatable: bool,
    pub setup: Option<String>,
    pub steps: Vec<String>,
}

pub struct Table {
    pub cases: Vec<Case>,
    /// The routes and commands that are left out for a stated reason.
    omitted: Vec<String>,
}

impl Table {
    pub fn read() -> Self {
        let text = fs::read_to_string(repository("benches/interfaces/cases.txt"));
        let mut cases = Vec::new();
        let mut omitted = Vec::new();
        for line in text.expect("read the cases").lines() {
            if let Some(omission) = line.strip_prefix("omit ") {
                let (interface, _reason) = omission.split_once(": ").expect(line);
                omitted.push(interface.to_owned());
            } else if !line.is_empty() && !line.starts_with('#') {
                cases.push(Case::parse(line).expect(line));
            }
        }
        Table { cases, omitted }
    }

    /// Panics if the binary has a route or a command that is neither measured nor omitted.
    pub fn assert_complete(&self) {
        let steps = self.cases.iter().flat_map(|case| &case.steps);
        let mentioned: Vec<_> = steps.chain(&self.omitted).collect();

        let mut missing = [routes(), commands()].concat();
        missing.retain(|interface| !mentioned.iter().any(|step| uses(step, interface)));
        assert!(
            missing.is_empty(),
            "benches/interfaces/cases.txt needs a case or an `omit` line for {missing:#?}"
        );
    }
}

impl Case {
    fn parse(line: &str) -> Option<Self> {
        let (target, rest) = line.split_once(' ')?;
        let target = match target {
            "fixed" => Target::Fixed,
            "listing" => Target::Listing,
            "refusal" => Target::Refusal,
            _ => return None,
        };
        let (dimensions, rest) = rest.trim_start().split_once(' ')?;
        let rest = rest.trim_start();
        let once = rest.strip_prefix("once ");
        let rest = once.unwrap_or(rest);
        let setup = rest.split_once(" => ");
        let steps = setup.map_or(rest, |(_, steps)| steps);

        Some(Case {
            target,
            dimensions: dimensions.split(',').map(String::from).collect(),
            is_repeatable: once.is_none(),
            setup: setup.map(|(setup, _)| setup.to_owned()),
            steps: steps.split(" ; ").map(String::from).collect(),
        })
    }
}

/// Whether `step` calls `interface`, such as `GET /v1/members/{name}` or `rumord tags set`.
fn uses(step: &str, interface: &str) -> bool {
    let step = step.trim_start_matches("! ");
    if interface.starts_with("rumord ") {
        return format!("{step} ").starts_with(&format!("{interface} "));
    }

    let method_and_path: Vec<_> = step.split([' ', '?']).take(2).collect();
    let request = method_and_path.join(" ");
    let mut segments = request.split('/').zip(interface.split('/'));
    request.matches('/').count() == interface.matches('/').count()
        && segments.all(|(given, wanted)| given == wanted || wanted.starts_with('{'))
}

/// The operations in an agent's OpenAPI document.
fn routes() -> Vec<String> {
    let document = Agent::start("n1", &[]).json("/openapi.json");
    let mut routes = Vec::new();
    for (path, item) in document["paths"].as_object().expect("it has paths") {
        let methods = item.as_object().expect("a path has methods").keys();
        routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    routes
}

/// The commands that clap knows. It writes a man page for each.
fn commands() -> Vec<String> {
    let dir = Dir::new();
    clean(&binary::run(&["man", "--dir", &dir.path("")], &[]));
    let pages = fs::read_dir(&dir).expect("list the pages").flatten();
    let command = |page: fs::DirEntry| {
        let name = page.file_name().into_string().ok()?;
        let words = name.strip_prefix("rumord-")?.strip_suffix(".1")?;
        Some(format!("rumord {}", words.replace('-', " ")))
    };

    let commands: Vec<_> = pages.filter_map(command).collect();
    assert!(!commands.is_empty(), "`rumord man` wrote no pages");
    commands
}
