//! The released versions, with their binaries and recorded data.

use std::env;

use crate::tools;

/// A released version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(missing_docs, reason = "the names are the versions")]
pub enum Release {
    V0_1 = 1,
    V0_2,
    V0_3,
    V0_4,
    V0_5,
    V0_6,
    V0_7,
    V0_8,
}

impl Release {
    /// All releases, oldest first.
    pub const ALL: [Release; 8] = [
        Release::V0_1,
        Release::V0_2,
        Release::V0_3,
        Release::V0_4,
        Release::V0_5,
        Release::V0_6,
        Release::V0_7,
        Release::V0_8,
    ];

    /// The predecessor of this version.
    pub const LATEST: Release = Release::ALL[Release::ALL.len() - 1];

    /// This release and all later ones.
    pub fn and_later(self) -> impl Iterator<Item = Release> {
        Release::ALL.into_iter().filter(move |&it| it >= self)
    }

    /// This release and all earlier ones.
    pub fn and_earlier(self) -> impl Iterator<Item = Release> {
        Release::ALL.into_iter().filter(move |&it| it <= self)
    }

    /// The path of its binary. Only a full run has those between the oldest and the latest, so a
    /// test that needs one must have the version in its name, such as `_0_2`.
    pub fn program(self) -> String {
        let variable = self.variable();
        env::var(&variable)
            .unwrap_or_else(|_| panic!("set {variable}=$(.ci/build-release 0.{})", self as u8))
    }

    /// The path of its binary, if this run includes it. Every run includes the oldest and the latest.
    pub fn selected(self) -> Option<String> {
        match self {
            Release::V0_1 | Release::LATEST => Some(self.program()),
            _ => env::var(self.variable()).ok(),
        }
    }

    fn variable(self) -> String {
        format!("RUMORD_RELEASE_0_{}_BIN", self as u8)
    }

    /// The path of a file that was recorded with this release.
    pub fn fixture(self, file: &str) -> String {
        let commit = match self {
            Release::V0_1 => "5803108",
            Release::V0_2 => "c86b679",
            Release::V0_3 => "f80374af",
            Release::V0_4 => "335f60c2",
            Release::V0_5 => "8357ec18",
            Release::V0_6 => "254489b1",
            Release::V0_7 => "c902e77f",
            Release::V0_8 => "54363947",
        };
        tools::repository(&format!("tests/fixtures/{commit}/{file}"))
    }
}
