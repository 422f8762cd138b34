//! The interface that each compared protocol implements, so that the same measurement can start,
//! disturb and observe a cluster of any of them.

use std::time::Duration;

use rumord::protocol::Config;
use rumord::time::Instant;

use crate::environment::Environment;
use crate::net::link::Link;

/// The kind of network that the protocol is tuned for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Profile {
    /// One machine.
    Local,
    /// One data centre.
    Lan,
    /// Between sites.
    Wan,
}

impl Profile {
    /// All names accepted on the command line.
    pub const WORDS: [&'static str; 3] = ["local", "lan", "wan"];

    /// The name used on the command line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        Self::WORDS[self as usize]
    }

    /// Parses a name.
    #[must_use]
    pub fn from_word(word: &str) -> Option<Self> {
        let all = [Profile::Local, Profile::Lan, Profile::Wan];
        all.into_iter().find(|profile| profile.as_str() == word)
    }

    pub(crate) fn of(environment: &Environment) -> Self {
        Profile::from_word(environment.spec.profile()).unwrap_or(Profile::Lan)
    }

    pub(crate) fn environment(self) -> Environment {
        Environment::preset(self.config(), self.link().latency)
    }

    /// A lossless link with this profile's latency.
    #[must_use]
    pub fn link(self) -> Link {
        match self {
            Profile::Local | Profile::Lan => Link::LAN,
            Profile::Wan => Link::WAN,
        }
    }

    /// rumord's configuration for this profile.
    #[must_use]
    pub fn config(self) -> Config {
        match self {
            Profile::Local => Config::local(),
            Profile::Lan => Config::lan(),
            Profile::Wan => Config::wan(),
        }
    }
}

/// A member's index in start order. It is kept across restarts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Member(pub usize);

/// The environment shared by all protocols in a comparison.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Setting {
    /// The cluster size, for protocols whose parameters depend on it.
    pub nodes: usize,
    /// The kind of network that the protocol is tuned for.
    pub profile: Profile,
    /// The model of every link.
    pub link: Link,
    /// The random seed.
    pub seed: u64,
    /// Whether to record status changes.
    pub recording: bool,
    /// Whether to check rumord's invariants after every event.
    pub checked: bool,
}

impl Setting {
    /// A setting with the LAN profile and links.
    #[must_use]
    pub fn lan(nodes: usize, loss: f64, seed: u64) -> Self {
        Setting::of(&Environment::default(), nodes, loss, seed)
    }

    pub(crate) fn of(environment: &Environment, nodes: usize, loss: f64, seed: u64) -> Self {
        Setting {
            nodes,
            profile: Profile::of(environment),
            link: environment.link(loss),
            seed,
            recording: true,
            checked: false,
        }
    }
}

/// A member's status as seen by an observer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum View {
    /// Considered alive.
    Alive,
    /// Suspected of having failed.
    Suspect,
    /// Declared dead.
    Dead,
}

/// A change in the status that one member lists for another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The time of the change.
    pub at: Instant,
    /// The member whose table changed.
    pub observer: Member,
    /// The member concerned.
    pub subject: Member,
    /// The new status.
    pub to: View,
    /// The evidence, if the observer reached the verdict itself.
    pub why: Option<String>,
}

/// Total traffic sent by all members.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sent {
    /// The number of datagrams.
    pub datagrams: u64,
    /// Payload bytes of datagrams and streams.
    pub bytes: u64,
}

/// A simulated cluster of one protocol, with its own clock and network.
pub trait Implementation {
    /// Creates a cluster without members.
    fn empty(setting: &Setting) -> Self
    where
        Self: Sized;

    /// Starts `count` members with full tables.
    fn start_full(&mut self, count: usize) -> Vec<Member>;

    /// Starts a member that joins through another.
    fn start_joining(&mut self, through: Member) -> Member;

    /// Makes a member's host fail silently.
    fn crash(&mut self, member: Member);

    /// Kills a member's process while its host stays up. A protocol without exit detection cannot
    /// tell this from a [`crash`](Implementation::crash).
    fn kill(&mut self, member: Member) {
        self.crash(member);
    }

    /// Restarts a crashed member at its old address. It joins through running members.
    fn restart(&mut self, member: Member);

    /// Suspends a member for `length`. It then handles queued packets, followed by its timers.
    fn pause(&mut self, member: Member, length: Duration);

    /// Blocks a member's IO for `length` while its timers run. It then sends and receives the
    /// backlog.
    fn block_io(&mut self, member: Member, length: Duration);

    /// Partitions `side` from all other members.
    fn isolate(&mut self, side: &[Member]);

    /// Heals the partition made by [`isolate`](Implementation::isolate).
    fn reconnect(&mut self);

    /// Makes a member publish a change to its own state.
    fn tell_change(&mut self, member: Member);

    /// Advances virtual time.
    fn run_for(&mut self, length: Duration);

    /// The current virtual time.
    fn now(&self) -> Instant;

    /// Whether the last [`tell_change`](Implementation::tell_change) has reached all members.
    fn is_change_known(&self) -> bool;

    /// Whether all running members list this member's current generation as alive.
    fn is_shown_alive(&self, member: Member) -> bool;

    /// Whether no running member lists this member as alive.
    fn is_held_dead(&self, member: Member) -> bool;

    /// Drains the recorded status changes, oldest first.
    fn take_changes(&mut self) -> Vec<Change>;

    /// Running members that were forced to take a new identity, with counts.
    fn rejoins(&self) -> Vec<(Member, u64)>;

    /// Total traffic sent by all members.
    fn sent(&self) -> Sent;
}
