//! Reads an HTTP response to its end, because a service that is still writing would get a broken pipe.
//!
//! The response is called a *page*. The check's result does not wait for its end.
//!
//! A check or webhook fails if its response has more than 1,024 headers or 64 KiB of them. An HTTP check hangs up after
//! 16 MiB of a body, or within 200 ms if it is a redirect or 256 other bodies are still arriving.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::outcome::OUTPUT_BYTES_MAX;
use crate::connector::request::Response;

/// How long a run waits for a body, which only provides the output.
const BODY_TIMEOUT: Duration = Duration::from_millis(200);
/// The length at which the connection is closed anyway.
const PAGE_BYTES_MAX: usize = 16 << 20;

/// A response that is still arriving. Dropping it closes the connection.
pub(crate) struct Page {
    response: Response,
    bytes: usize,
    /// The end of the check's timeout.
    deadline: Instant,
}

impl Page {
    /// Reads briefly. Returns the start of the body, and the page unless it has ended.
    pub(super) async fn read(response: Response, deadline: Instant) -> (Vec<u8>, Option<Self>) {
        let mut page = Page {
            response,
            bytes: 0,
            deadline,
        };
        let mut start = Vec::new();
        let until = deadline.min(Instant::now() + BODY_TIMEOUT);
        let reading = page.consume(|chunk| {
            start.extend(chunk.iter().take(OUTPUT_BYTES_MAX - start.len()));
        });
        let has_ended = timeout_at(until, reading).await.is_ok();
        (start, (!has_ended).then_some(page))
    }

    /// Discards the rest, within the check's timeout.
    pub(crate) async fn drain(mut self) {
        let _ = timeout_at(self.deadline, self.consume(|_| {})).await;
    }

    async fn consume(&mut self, mut keep: impl FnMut(&[u8])) {
        while self.bytes <= PAGE_BYTES_MAX
            && let Ok(Some(chunk)) = self.response.chunk().await
        {
            self.bytes += chunk.len();
            keep(&chunk);
        }
    }
}
