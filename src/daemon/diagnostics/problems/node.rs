//! Problems of the agent itself.

use crate::api::{AgentInfo, Problem, ProblemKind as Kind, RejectedSource};
use crate::member::NodeName;
use crate::node::Snapshot;

/// The clock offset in seconds from which the agent warns. It is far above the error of a synchronised clock.
pub(crate) const CLOCK_OFF_FROM: u32 = 10;
pub(crate) const CLOCK_REMEDY: &str = "synchronise the clock with NTP (chrony, systemd-timesyncd)";

/// The problems in `/v1/self`.
pub(crate) fn find(own: &AgentInfo<'_>) -> Vec<Problem> {
    let mut all = Vec::new();
    if let Some(reload) = &own.reload
        && !reload.errors.is_empty()
    {
        let remedy = "correct this and run `rumord reload`; the next start may fail too";
        all.push(Problem::new(
            Kind::ReloadFailed,
            "The last reload failed",
            reload.errors.join("; "),
            remedy,
        ));
    }

    for detail in &own.skipped_definitions {
        let remedy = "run `rumord reload` after editing, or convert with `rumord config import`";
        all.push(Problem::new(
            Kind::DefinitionSkipped,
            "A definition is unusable",
            detail,
            remedy,
        ));
    }

    // A stranger is an address whose gossip this node rejects because the two disagree about encryption.
    let strangers = own.sealing.strangers.iter();
    all.extend(strangers.map(|stranger| key_mismatch(stranger, own)));

    if own.clock_skew_s.unsigned_abs() >= CLOCK_OFF_FROM {
        let detail = format!("it differs from the cluster's by {:+} s", own.clock_skew_s);
        all.push(Problem::new(
            Kind::ClockSkew,
            "This node's clock is off",
            detail,
            CLOCK_REMEDY,
        ));
    }
    all
}

/// The problem of a host that loses this `share` of its probes. `fault` is set if the host has told the cluster that
/// its link is faulty, and names the cause: `loss` or `outages`.
pub(crate) fn packet_loss(share: f64, fault: Option<&str>) -> Problem {
    let loss = match fault {
        Some("outages") => "its link has dropped out at least three times in three minutes".into(),
        _ => format!(
            "{:.0} % of its recent UDP probes of running members went unanswered",
            100.0 * share
        ),
    };
    let (detail, remedy) = match fault {
        Some(fault) => (
            format!(
                "{loss}; its link is marked as faulty ({fault}), so lookups prefer other instances"
            ),
            "check its network card, cable and switch port; the mark ends by itself after a repair",
        ),
        None => (
            loss,
            "check its network card and link; if those peers report this too, the fault may be theirs, or \
             in the network between them",
        ),
    };
    Problem::new(
        Kind::PacketLoss,
        "This host loses packets to most of its peers",
        detail,
        remedy,
    )
}

/// The reason why the gossip of `stranger` is rejected, worded to follow "gossip from ADDRESS".
pub(crate) fn rejection(stranger: &RejectedSource) -> &'static str {
    match stranger.reason.as_str() {
        "key" => "is encrypted with a key that this node does not have",
        "plain" => "is not encrypted, but this node requires encryption",
        _ => "is encrypted, but this node has no key",
    }
}

/// Names the host whose key file to correct. The smaller side probably has the wrong key, so the remedy never
/// suggests installing its key in the cluster.
fn wrong_key_remedy(own: &AgentInfo<'_>) -> &'static str {
    let strangers = own.sealing.strangers.len();
    let is_outsider = own.readiness != "ready" || own.isolated;
    // A node that is alone is outnumbered if it has failed to join or to keep contact, or rejects several hosts. The
    // first member of a new cluster that rejects one newcomer is not.
    let is_outnumbered = own.counts.alive <= 1 && (is_outsider || strangers > 1);

    if is_outnumbered {
        "correct the key file on this host and restart the agent, unless this host is the one with the right \
         key; `rumord info` shows each host's key id as sealing.primary"
    } else if own.counts.alive > strangers {
        "correct the key file on the rejected host and restart its agent"
    } else {
        "correct the key file on the host with the wrong key and restart its agent; `rumord info` shows \
         each host's key id as sealing.primary"
    }
}

pub(crate) fn key_mismatch(stranger: &RejectedSource, own: &AgentInfo<'_>) -> Problem {
    let address = stranger.address.to_string();
    let remedy = match stranger.reason.as_str() {
        "key" => wrong_key_remedy(own),
        "plain" => {
            "start that node with --key-file, or run this one with --sealing accept until then"
        }
        _ => "start this node with --key-file",
    };
    let detail = format!("gossip from {address} {}", rejection(stranger));
    let peer = stranger.member.as_deref().unwrap_or(&address);
    Problem::new(
        Kind::KeyMismatch,
        format!("Gossip from {peer} is rejected"),
        detail,
        remedy,
    )
    .about(peer)
}

/// Adds the members that an isolated node waits for to its remedy. If its table has no other member, it waits for
/// those that had `left` before its restart.
pub(crate) fn name_absent(problem: &mut Problem, snapshot: &Snapshot, left: &[NodeName]) {
    let listed = snapshot
        .members
        .iter()
        .filter(|member| member.stored || member.isolated_verdict);
    let mut names = Vec::from_iter(listed.map(|member| member.name.as_str()));
    if snapshot.members.len() == 1 {
        names.extend(left.iter().map(NodeName::as_str));
    }
    if !names.is_empty() {
        problem.remedy += &format!(" (absent: {})", super::named(&names));
    }
}
