//! Waits for an agent to find that its link is faulty.

use std::time::Duration;

use support::netns::Host;
use support::poll_within;

/// A link test takes up to 40 s, and a busy machine postpones or aborts it. This leaves time for several.
pub const DIAGNOSIS_BOUND: Duration = Duration::from_secs(300);

/// Waits until `observer` knows that the member `name` has marked its link.
pub fn await_mark(observer: &Host, name: &str) {
    let path = format!("/v1/members/{name}/explain");
    poll_within(DIAGNOSIS_BOUND, "the mark", || {
        let explanation = observer.get(&path).json();
        explanation["link_fault"].is_string().then_some(())
    });
}
