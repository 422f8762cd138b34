//! Compatibility with the released versions: their data, interfaces and running agents.
//!
//! `cargo-semver-checks` covers the Rust API; see `.ci/check-api`.

#[cfg(feature = "follower")]
mod agent_client;
mod busy_cluster;
mod doctor;
mod events;
mod exits;
mod forget;
mod interfaces;
mod keyed_state;
#[cfg(feature = "locks")]
mod lock_command;
#[cfg(feature = "locks")]
mod locks;
mod mixed_cluster;
mod nearby;
mod queries;
mod restart;
mod rollback;
mod scopes;
mod service_commands;
mod services;
mod stored_data;
mod zones;

use serde_json::Value;
use support::{Agent, tools};

/// A released version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Release {
    V0_1,
    V0_2,
    V0_3,
    V0_4,
    V0_5,
    V0_6,
}

impl Release {
    const ALL: [Release; 6] = [
        Release::V0_1,
        Release::V0_2,
        Release::V0_3,
        Release::V0_4,
        Release::V0_5,
        Release::V0_6,
    ];

    /// This release and all later ones.
    fn and_later(self) -> impl Iterator<Item = Release> {
        Release::ALL.into_iter().filter(move |&it| it >= self)
    }

    /// This release and all earlier ones.
    fn and_earlier(self) -> impl Iterator<Item = Release> {
        Release::ALL.into_iter().filter(move |&it| it <= self)
    }

    /// The path of its binary, or `None` if the test is to be skipped.
    fn program(self) -> Option<String> {
        let variable = match self {
            Release::V0_1 => "RUMORD_RELEASE_0_1_BIN",
            Release::V0_2 => "RUMORD_RELEASE_0_2_BIN",
            Release::V0_3 => "RUMORD_RELEASE_0_3_BIN",
            Release::V0_4 => "RUMORD_RELEASE_0_4_BIN",
            Release::V0_5 => "RUMORD_RELEASE_0_5_BIN",
            Release::V0_6 => "RUMORD_RELEASE_0_6_BIN",
        };
        let program = std::env::var(variable).ok();
        if program.is_none() {
            tools::skip(&format!(
                "{variable} is not set (.ci/build-release builds the binary)"
            ));
        }
        program
    }

    /// The path of a file that was recorded with this release.
    fn fixture(self, file: &str) -> String {
        let commit = match self {
            Release::V0_1 => "5803108",
            Release::V0_2 => "c86b679",
            Release::V0_3 => "f80374af",
            Release::V0_4 => "335f60c2",
            Release::V0_5 => "8357ec18",
            Release::V0_6 => "254489b1",
        };
        tools::repository(&format!("tests/fixtures/{commit}/{file}"))
    }
}

/// The binaries of all releases that are not skipped.
fn released_programs() -> impl Iterator<Item = String> {
    Release::ALL.into_iter().filter_map(Release::program)
}

fn get_json(agent: &Agent, path: &str) -> Value {
    let response = agent.wait_for_status(path, 200);
    response.json()
}
