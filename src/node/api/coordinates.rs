//! Network coordinates and nearest-first ordering.

use super::handle::Node;
use crate::node::driver::Driver;
use crate::node::snapshot::MemberView;
use crate::node::snapshot::selection::Selection;
use crate::protocol::Coordinates;

/// # Network distance
impl Node {
    /// The members' network coordinates, which predict the round-trip time between any two.
    ///
    /// Missing and outdated coordinates are fetched first. That takes one round trip, or about
    /// 0.6 s if a member is silent. The results are cached, so most calls send nothing. A stopped
    /// node returns the coordinates that it last knew.
    pub async fn coordinates(&self) -> Coordinates {
        // An error means that the node has stopped.
        let _ = self.request(Driver::refresh_coordinates).await;
        self.cached_coordinates()
    }

    /// The coordinates from probes and from earlier calls of [`coordinates`](Self::coordinates).
    /// Sends nothing and never waits.
    #[must_use]
    pub fn cached_coordinates(&self) -> Coordinates {
        self.coordinates.borrow().clone()
    }

    /// The alive members that match `selection`, nearest first. This node leads if it matches, and
    /// members without a coordinate come last.
    pub async fn nearest(&self, selection: &Selection) -> Vec<MemberView> {
        let coordinates = self.coordinates().await;
        let snapshot = self.snapshot();
        let mut members: Vec<MemberView> = snapshot.alive(selection).cloned().collect();
        coordinates.sort_nearest(&snapshot.local, &mut members, |member| &member.name);
        members
    }
}
