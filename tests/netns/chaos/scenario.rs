//! A scenario file, resolved for real agents.

use std::path::Path;
use std::time::Duration;

use rumord_scenario::{File, Input, Names, Runner, Timeline};

/// The default time from the end of the last fault until all agents agree.
const AGREEMENT_WITHIN: Duration = Duration::from_secs(15);

pub struct Scenario {
    /// The scenario's purpose, and the public bug reports behind it.
    pub about: String,
    /// Further flags of every agent.
    pub flags: Vec<String>,
    pub timeline: Timeline,
}

impl Scenario {
    pub fn read(path: &Path) -> Result<Self, String> {
        Self::parse(&Input::read(path)?)
    }

    /// The error names the file, the line and a remedy.
    pub fn parse(input: &Input) -> Result<Self, String> {
        let file = File::read(input, Runner::Agents)?;
        let Some(&[nodes @ (1..)]) = file.nodes.as_ref().map(|it| &it.get_ref().0[..]) else {
            return Err(input.error(0..0, "real agents need one size, such as nodes = 6"));
        };
        Ok(Scenario {
            timeline: Timeline::new(input, &file, Names::numbered(nodes), AGREEMENT_WITHIN)?,
            flags: file.flags.iter().map(|it| it.get_ref().clone()).collect(),
            about: file.about,
        })
    }
}
