//! Lets streaming commands survive an agent restart.

use std::thread;
use std::time::Duration;

use crate::cli::output::print_stderr;
use crate::cli::{EXIT_UNREACHABLE, Failure};

const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// The connection state of a streaming command.
#[derive(Default)]
pub(crate) struct Reconnect {
    was_connected: bool,
    /// The reason that was printed last, while the connection is lost.
    lost: Option<String>,
}

impl Reconnect {
    /// Passes a result through, or returns `None` if the caller should retry because the connection
    /// was lost. Each loss, change of its reason and recovery is reported once on stderr.
    ///
    /// # Errors
    /// The agent was never reached, or it returned an error.
    pub(crate) fn take<T>(&mut self, read: Result<T, Failure>) -> Result<Option<T>, Failure> {
        match read {
            Ok(answer) => {
                self.was_connected = true;
                if self.lost.take().is_some() {
                    print_stderr("reconnected to the agent");
                }
                Ok(Some(answer))
            }
            Err(failure) if failure.code == EXIT_UNREACHABLE && self.was_connected => {
                if self.lost.as_ref() != Some(&failure.message) {
                    print_stderr(&format!("{}; retrying", failure.message));
                    self.lost = Some(failure.message);
                }
                thread::sleep(RETRY_PAUSE);
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_only_after_a_successful_request() {
        let gone = || Failure::new(EXIT_UNREACHABLE, "gone");
        let mut reconnect = Reconnect::default();
        assert_eq!(reconnect.take::<u8>(Err(gone())), Err(gone()));
        assert_eq!(reconnect.take(Ok(1)), Ok(Some(1)));
        assert_eq!(reconnect.take::<u8>(Err(gone())), Ok(None));
        assert!(reconnect.lost.is_some());
        assert_eq!(reconnect.take(Ok(2)), Ok(Some(2)));
        assert!(reconnect.lost.is_none());
        let wrong = Failure::new(1, "no");
        assert_eq!(reconnect.take::<u8>(Err(wrong.clone())), Err(wrong));
    }
}
