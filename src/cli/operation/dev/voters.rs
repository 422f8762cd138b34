//! The demo cluster's lock group and the temporary data directories of its voters.
//!
//! The lock group consists of the three or five agents, called voters, that grant locks by majority.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::cli::client::{Client, Request};
use crate::cli::{EXIT_FAILED, EXIT_USAGE, Failure};

const INIT_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The first `count` nodes are voters. Dropping this deletes their data.
pub(super) struct Voters {
    count: usize,
    root: PathBuf,
}

impl Voters {
    pub(super) fn new(count: u16, nodes: u16) -> Result<Self, Failure> {
        if !matches!(count, 3 | 5) || count > nodes {
            return Err(Failure::new(
                EXIT_USAGE,
                "--voters: expected 3 or 5, and no more than --nodes",
            ));
        }
        let suffix = getrandom::u64().unwrap_or_else(|_| std::process::id().into());
        let root = std::env::temp_dir().join(format!("rumord-dev-{suffix:x}"));
        DirBuilder::new()
            .mode(0o700)
            .create(&root)
            .map_err(|error| {
                Failure::new(
                    EXIT_FAILED,
                    format!("cannot create {} ({error}); check TMPDIR", root.display()),
                )
            })?;
        Ok(Voters {
            count: count.into(),
            root,
        })
    }

    /// The data directory of node `number`, if it is a voter.
    pub(super) fn data_dir(&self, number: usize) -> Option<PathBuf> {
        (number < self.count).then(|| self.root.join(format!("n{}", number + 1)))
    }

    /// Forms the group, retrying until the agent knows all voters. Returns a hint for the user.
    pub(super) fn init(&self, client: &Client) -> Result<String, Failure> {
        let names: Vec<String> = (1..=self.count)
            .map(|number| format!("n{number}"))
            .collect();
        let body = json!({"voters": names});
        let deadline = Instant::now() + INIT_TIMEOUT;
        while let Err(failure) = client
            .send(Request::post("/v1/voters/init", &body, INIT_TIMEOUT))?
            .done()
        {
            if Instant::now() >= deadline {
                return Err(failure);
            }
            std::thread::sleep(RETRY_PAUSE);
        }
        Ok(format!(
            "voters: {}\ntry in two terminals: rumord lock demo --http {} -- sleep 20\n\n",
            names.join(", "),
            client.url("")
        ))
    }
}

impl Drop for Voters {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.root);
    }
}
