//! The recorded data of every release, and the binary of the last one.

use std::env;

use crate::tools;

/// The path of the last release's binary. Mark the test with `#[ignore = "needs the last release"]`.
pub fn last_program() -> String {
    let last = Release::ALL[Release::ALL.len() - 1];
    let variable = format!("RUMORD_RELEASE_0_{}_BIN", last as u8);
    env::var(&variable).unwrap_or_else(|_| panic!("set {variable}=$(.ci/build-release)"))
}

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
    V0_9,
    V0_10,
}

impl Release {
    /// All releases, oldest first.
    pub const ALL: [Release; 10] = [
        Release::V0_1,
        Release::V0_2,
        Release::V0_3,
        Release::V0_4,
        Release::V0_5,
        Release::V0_6,
        Release::V0_7,
        Release::V0_8,
        Release::V0_9,
        Release::V0_10,
    ];

    /// This release and all later ones.
    pub fn and_later(self) -> impl Iterator<Item = Release> {
        Release::ALL.into_iter().filter(move |&it| it >= self)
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
            Release::V0_9 => "ab5f985f",
            Release::V0_10 => "121b4434",
        };
        tools::repository(&format!("tests/fixtures/{commit}/{file}"))
    }
}
