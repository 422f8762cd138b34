//! Assembles the registry at startup.

use std::io;
use std::path::Path;

use super::definition::Definitions;
use super::files::Files;
use super::handover::{Handover, Window};
use super::overflow;
use super::state::{Output, State};
use crate::daemon::store::FailureReport;
use crate::member::{self, Generation, Metadata, Tags};

/// A data directory, with the generations of the last run that used it and of this one.
#[derive(Clone, Copy)]
pub(crate) struct DataDir<'a> {
    pub(crate) path: &'a Path,
    pub(crate) previous: Option<Generation>,
    pub(crate) generation: Generation,
}

/// The registry's contents before the node starts.
#[derive(Default)]
pub(crate) struct Restored {
    pub(super) state: State,
    pub(super) files: Option<Files>,
    pub(in crate::daemon) failures: FailureReport,
    /// The maintenance window that an announced restart interrupted.
    pub(crate) window: Option<Window>,
}

impl Restored {
    /// Fails if [`load`](Self::load) could not read the files in `dir`.
    pub(crate) fn check(dir: &Path) -> io::Result<()> {
        Files::check(dir)
    }

    /// Combines the settings with the contents of `data_dir`. The returned metadata has the tags
    /// and services that the node must start with.
    pub(crate) fn load(
        tags: &Tags,
        definitions: &Definitions,
        data_dir: Option<DataDir<'_>>,
    ) -> io::Result<(Self, Metadata)> {
        let mut state = State::new(tags.clone());
        state
            .configure(&Definitions::default(), definitions)
            .map_err(io::Error::other)?;
        let files = data_dir.map(|dir| Files::open(dir.path)).transpose()?;
        let mut window = None;
        if let Some((files, data_dir)) = files.as_ref().zip(data_dir) {
            let configured = state.clone();
            files.contents().restore(&mut state);
            state = overflow::fit(state, configured, data_dir.path)?;
            window = Handover::resume(data_dir, &mut state);
        }
        let metadata =
            member::initial_metadata(&state.tags(), &state.service_set(Output::Gossiped));
        Ok((
            Restored {
                state,
                files,
                failures: FailureReport::default(),
                window,
            },
            metadata.map_err(io::Error::other)?,
        ))
    }
}
