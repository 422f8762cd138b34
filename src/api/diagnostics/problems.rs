//! `GET /v1/problems`: everything that an agent knows to be wrong.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Serialize, Deserialize, Debug, ToSchema)]
#[schema(as = Findings)]
pub(crate) struct ProblemList {
    /// The most urgent first. Empty in a healthy cluster.
    pub(crate) problems: Vec<Problem>,
}

/// A problem of this agent or its cluster. The wording of its texts may change.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, ToSchema)]
#[schema(as = Finding)]
pub(crate) struct Problem {
    #[schema(value_type = text::ProblemKind)]
    pub(crate) kind: String,
    #[schema(value_type = text::Severity)]
    pub(crate) severity: String,
    pub(crate) title: String,
    pub(crate) detail: String,
    pub(crate) remedy: String,
    /// The members concerned, or the address of a peer that is not listed.
    pub(crate) members: Vec<String>,
    #[schema(required)]
    pub(crate) service: Option<String>,
}

/// Declares `ProblemKind` from a table that gives each variant its severity and its name in the API.
macro_rules! kinds {
    ($($severity:literal {$($name:ident = $text:literal,)*})*) => {
        /// The kinds of problem, the most urgent first.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub(crate) enum ProblemKind {$($($name,)*)*}

        impl ProblemKind {
            pub(crate) const ALL: &[Self] = &[$($(Self::$name,)*)*];

            pub(crate) const fn as_str(self) -> &'static str {
                match self {$($(Self::$name => $text,)*)*}
            }

            pub(crate) const fn severity(self) -> &'static str {
                match self {$($(Self::$name)|* => $severity,)*}
            }
        }
    };
}

kinds! {
    "critical" {
        NotJoined = "not-joined",
        NameConflict = "name-conflict",
        Isolated = "isolated",
        Evicted = "evicted",
        StoreFailing = "store-failing",
        CertificateExpired = "certificate-expired",
        Partition = "partition",
        ServiceDown = "service-down",
        LocksUnavailable = "locks-unavailable",
        LockGroupConflict = "lock-group-conflict",
        MemberDead = "member-dead",
    }
    "warning" {
        ReloadFailed = "reload-failed",
        StartBlocked = "start-blocked",
        KeyFileStale = "key-file-stale",
        DataDiscarded = "data-discarded",
        DefinitionSkipped = "definition-skipped",
        ImportOutdated = "import-outdated",
        JoinCommandFailing = "join-command-failing",
        ListenerMissing = "listener-missing",
        RecursorsFailing = "recursors-failing",
        CertificateExpiring = "certificate-expiring",
        KeyMismatch = "key-mismatch",
        ClockSkew = "clock-skew",
        AgentStalling = "agent-stalling",
        UdpSendsFailing = "udp-sends-failing",
        PacketLoss = "packet-loss",
        LoopbackAddress = "loopback-address",
        AddressUnreachable = "address-unreachable",
        MemberUnhealthy = "member-unhealthy",
        ServiceFlapping = "service-flapping",
        ServiceDegraded = "service-degraded",
        LockGroupChanging = "lock-group-changing",
        VoterUnreachable = "voter-unreachable",
        VoterFailed = "voter-failed",
        VoterImpaired = "voter-impaired",
        MemberSuspect = "member-suspect",
        RestartOverdue = "restart-overdue",
        MemberCrashing = "member-crashing",
        MemberFlapping = "member-flapping",
        PathBroken = "path-broken",
        EventsStalled = "events-stalled",
        DeliveriesFailing = "deliveries-failing",
    }
}

impl ProblemKind {
    /// Returns `None` for a kind that only a newer agent knows.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == name)
    }

    /// Whether such a problem concerns the cluster, so that any agent can list it. The other kinds concern only the
    /// agent that lists them.
    pub(crate) fn is_of_cluster(self) -> bool {
        use ProblemKind::{LoopbackAddress, Partition, PathBroken, RestartOverdue};
        matches!(
            self,
            LoopbackAddress | Partition | PathBroken | RestartOverdue
        ) || self.as_str().starts_with("member-")
            || self.is_about_service()
            || self.is_about_locks()
    }

    pub(crate) fn is_about_service(self) -> bool {
        self.as_str().starts_with("service-")
    }

    /// Whether such a problem is found by asking the voters, which are the agents that grant locks.
    pub(crate) fn is_about_locks(self) -> bool {
        ["lock", "voter"]
            .iter()
            .any(|prefix| self.as_str().starts_with(prefix))
    }
}

impl Problem {
    pub(crate) fn new(
        kind: ProblemKind,
        title: impl Into<String>,
        detail: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Problem {
            kind: kind.as_str().into(),
            severity: kind.severity().into(),
            title: title.into(),
            detail: detail.into(),
            remedy: remedy.into(),
            members: Vec::new(),
            service: None,
        }
    }

    /// Like [`new`](Self::new), for the `message` of an error, which by convention ends in `; remedy`.
    ///
    /// This is only for errors, which have no field for the remedy. Other callers pass the two parts separately.
    pub(crate) fn from_message(kind: ProblemKind, title: impl Into<String>, message: &str) -> Self {
        let (detail, remedy) = message.rsplit_once("; ").unwrap_or((message, ""));
        Problem::new(kind, title, detail, remedy)
    }

    pub(crate) fn about(mut self, member: impl ToString) -> Self {
        self.members.push(member.to_string());
        self
    }

    /// Returns `None` for a kind that only a newer agent knows.
    pub(crate) fn kind(&self) -> Option<ProblemKind> {
        ProblemKind::named(&self.kind)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.title, self.detail)?;
        match &*self.remedy {
            "" => Ok(()),
            remedy => write!(f, "; {remedy}"),
        }
    }
}

/// The schemas of the fields whose values are kept as text.
mod text {
    use crate::api::schema::{labels, one_of, schemas};

    schemas! {
        ProblemKind = one_of(labels!(super::ProblemKind));
        Severity = one_of(["critical", "warning"]);
    }
}
