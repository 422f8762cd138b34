//! Announces changes of the advertised address.

use std::time::Duration;

use super::Driver;
use crate::protocol::{Command, Notification};
use crate::time::Instant;

/// Minimum interval between periodic reviews. They need no timer of their own, because the driver
/// wakes at least once per probe period.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);

impl Driver {
    /// Switches to a better address if the host's network or the peers' traffic suggests one.
    pub(super) fn review_address(&mut self, now: Instant) {
        self.address_review_at = now + REVIEW_INTERVAL;
        let snapshot = self.publisher.slot().load_full();
        let others = |active: bool| {
            let members = snapshot.members.iter();
            members
                .filter(move |member| !member.local && member.status.is_active() == active)
                .filter_map(|member| member.address)
        };
        let members = others(true).chain(others(false));
        let Some((address, reason)) = self.advertised.review(members, self.probe_period) else {
            return;
        };
        let mut notifications = self.call_core(now, Command::SetAddress(address));
        match notifications.pop() {
            Some(Notification::AddressSet(Err(error))) => {
                tracing::warn!(%address, %error, "cannot change the advertised address");
            }
            _ => self.advertised.adopt(address, reason),
        }
        for notification in notifications {
            self.on_notification(notification);
        }
    }
}
