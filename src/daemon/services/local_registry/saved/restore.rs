//! Assembles the registry of this agent's services, checks and tags at startup, from the settings and from what the
//! last run has saved.

use std::io;
use std::path::Path;

use super::files::Files;
use super::overflow;
use crate::daemon::services::local_registry::definition::Definitions;
use crate::daemon::services::local_registry::state::{Output, State};
use crate::member;
use crate::member::{Generation, MaintenanceWindow, Metadata, Tags};
use crate::store::FailureReport;

/// A data directory, and the circumstances of this start.
#[derive(Clone, Copy)]
pub(crate) struct DataDir<'a> {
    pub(crate) path: &'a Path,
    /// The generation of the last run that used the directory. That number tells the agent's runs apart.
    pub(crate) previous: Option<Generation>,
    /// The host's boot id, if it has one. A change reveals a reboot, which ends the state that is not persistent.
    pub(crate) boot: Option<&'a [u8]>,
    /// The start time of process 1, if it is known. A change reveals a restarted container, whose services have ended.
    pub(crate) init_started: Option<u64>,
}

/// The registry's contents before the node starts.
#[derive(Default)]
pub(crate) struct Restored {
    pub(crate) state: State,
    /// `None` without a data directory.
    pub(crate) files: Option<Files>,
    pub(crate) failures: FailureReport,
}

impl Restored {
    /// Fails if [`load`](Self::load) could not read the files in `dir`.
    pub(crate) fn check(dir: &Path) -> io::Result<()> {
        Files::check(dir)
    }

    /// The rest of the maintenance window that the last run was in.
    pub(crate) fn window(&self) -> Option<MaintenanceWindow> {
        self.state.window.as_ref()?.remainder()
    }

    /// Whether the last run stopped after telling its peers that it would restart.
    pub(crate) fn is_restart(&self) -> bool {
        let files = self.files.as_ref();
        files.is_some_and(|files| files.contents().awaits_restart())
    }

    /// Combines the settings with the contents of `data_dir`. The returned metadata has the tags
    /// and services that the node must start with.
    pub(crate) fn load(
        tags: &Tags,
        definitions: &Definitions,
        data_dir: Option<DataDir<'_>>,
    ) -> io::Result<(Self, Metadata)> {
        let mut state = State::new(tags.clone());
        // `configure` applies the differences between two versions of the settings. At startup, the old one is empty.
        state
            .configure(&Definitions::default(), definitions)
            .map_err(io::Error::other)?;

        let mut files = None;
        if let Some(dir) = data_dir {
            let boot = dir.boot.map(<[u8]>::trim_ascii);
            state.boot = boot.map(|id| String::from_utf8_lossy(id).into_owned());
            state.init_started = dir.init_started;
            // The state from the settings alone is the fallback if the saved state makes the metadata too large.
            let configured = state.clone();
            let opened = files.insert(Files::open(dir.path, dir.previous)?);
            opened.contents().clone().restore(&mut state);
            state = overflow::fit(state, configured, opened.contents(), dir.path)?;
        }

        let metadata =
            member::initial_metadata(&state.tags.current(), &state.service_set(Output::Gossiped));
        Ok((
            Restored {
                state,
                files,
                failures: FailureReport::default(),
            },
            metadata.map_err(io::Error::other)?,
        ))
    }
}
