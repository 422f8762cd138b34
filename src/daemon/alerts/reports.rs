//! The reports that the agents gossip about their alert targets, in the attribute `_rumord.alerts`.
//!
//! An attribute is a reserved tag, and a *target* is a handler or webhook that receives problems. Of the agents that
//! have a target of the same name, the first three are its *candidates*, and send the cluster's problems.
//!
//! The value is a JSON object with a report for each target. Only those of candidates have any content. The reports of
//! dead members count too: if all candidates fail at once, their successors can learn only there what was sent.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::key::Key;
use super::ledger::Ledger;
use crate::daemon::handlers::Recipient;
use crate::member::{Attribute, Status};
use crate::node::{MemberView, Snapshot};
use crate::protocol::ClusterView;

/// The number of agents that look for the cluster's problems.
const CANDIDATES: usize = 3;

#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    /// The changes of the cluster's problems that the agent knows to be delivered.
    #[serde(skip_serializing_if = "Ledger::is_empty")]
    pub(super) delivered: Ledger,
    /// The open problems that the agent still lists.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) listed: BTreeSet<Key>,
}

/// The reports of one agent, by the name of their target.
type Reports = BTreeMap<String, Report>;

/// An agent without targets gets the empty value, which removes the attribute.
pub(super) fn encode(reports: &Reports) -> String {
    if reports.is_empty() {
        return String::new();
    }
    serde_json::json!(reports).to_string()
}

/// The value with which an agent starts, so that its join needs no second update.
pub(crate) fn initial_attribute(recipients: &[Recipient]) -> Option<String> {
    let targets = recipients.iter().map(|recipient| &recipient.target);
    let reports: Reports = targets
        .filter(|target| target.filter.takes_problems())
        .map(|target| (target.name.clone(), Report::default()))
        .collect();
    (!reports.is_empty()).then(|| encode(&reports))
}

/// The reports of all other members.
pub(super) fn read(snapshot: &Snapshot) -> Vec<(&MemberView, Reports)> {
    let others = snapshot.members.iter().filter(|member| !member.local);
    others
        .filter_map(|member| {
            let value = member.metadata.as_ref()?.attribute(Attribute::Alerts)?;
            Some((member, serde_json::from_str(value).ok()?))
        })
        .collect()
}

/// The other members that have one target.
pub(super) struct Peers<'a> {
    pub(super) reports: Vec<(Status, &'a Report)>,
    /// This agent's place among the candidates, from 0, if it is one.
    pub(super) turn: Option<u32>,
}

impl<'a> Peers<'a> {
    pub(super) fn new(
        all: &'a [(&MemberView, Reports)],
        target: &str,
        snapshot: &Snapshot,
    ) -> Self {
        let peers = || {
            all.iter()
                .filter_map(|(member, reports)| Some((*member, reports.get(target)?)))
        };

        // The lowest come first. Members that are not alive rank last, and before them those in maintenance, which may
        // be switched off. The rest are ordered by hash, because neighbouring names often share a rack.
        let order = |member: &MemberView| {
            let is_absent = member.status != Status::Alive;
            (
                is_absent,
                member.maintenance_until.is_some(),
                member.name.hash(),
            )
        };
        let own = snapshot.member(snapshot.local.as_str()).map(order);
        let ahead = peers().filter(|(member, _)| Some(order(member)) < own);
        let ahead = ahead.take(CANDIDATES).count();

        // An agent without the whole member table cannot judge the cluster's problems.
        let is_candidate = ahead < CANDIDATES && snapshot.view() == ClusterView::Whole;
        Peers {
            reports: peers()
                .map(|(member, report)| (member.status, report))
                .collect(),
            turn: is_candidate.then_some(ahead as u32),
        }
    }

    /// Whether another member's ledger has the problem as open.
    pub(super) fn has_open(&self, key: &Key) -> bool {
        self.reports
            .iter()
            .any(|(_, report)| report.delivered.is_open(key))
    }

    /// The problems that a running candidate still lists.
    pub(super) fn listed(&self) -> BTreeSet<&'a Key> {
        let alive = self
            .reports
            .iter()
            .filter(|(status, _)| *status == Status::Alive);
        alive.flat_map(|(_, report)| &report.listed).collect()
    }
}
