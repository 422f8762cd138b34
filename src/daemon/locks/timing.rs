//! Intervals and timeouts, which depend on the distance between the voters.
//!
//! | Profile | Heartbeat | Election timeout | Write timeout |
//! |---|---|---|---|
//! | `local`, `lan` | 250 ms | 1.5 to 3 s | 2 s |
//! | `wan` | 500 ms | 2.5 to 4 s | 4 s |

use std::ops::Range;
use std::time::Duration;

use crate::daemon::settings::Profile;

#[derive(Clone, Debug)]
pub(super) struct Timing {
    /// openraft also uses this as the timeout for replication, so it limits the round-trip time.
    pub(super) heartbeat: Duration,
    /// The range from which each voter draws its election timeout. A follower starts an election after twice that time
    /// without a leader.
    pub(super) election_ms: Range<u64>,
    /// The factor for the timeouts of connections and requests.
    pub(super) scale: u32,
}

impl Timing {
    pub(super) const LAN: Timing = Timing {
        heartbeat: Duration::from_millis(250),
        election_ms: 750..1250,
        scale: 1,
    };
    /// Elections are only slightly slower, so that the default TTL still outlasts one.
    pub(super) const WAN: Timing = Timing {
        heartbeat: Duration::from_millis(500),
        election_ms: 1250..1500,
        scale: 2,
    };

    pub(super) fn of(profile: Profile) -> Self {
        match profile {
            Profile::Local | Profile::Lan => Timing::LAN,
            Profile::Wan => Timing::WAN,
        }
    }

    /// How long a follower without heartbeats still counts on its leader.
    pub(super) fn leader_silence(&self) -> Duration {
        Duration::from_millis(self.election_ms.start)
    }
}
