//! Tracks per member whether UDP, full-size datagrams and TCP get through.
//!
//! A miss says nothing about the path while the member may be dead or paused. It is *validated*, and counts, once a
//! *proof* shows that the member was alive at the time: any other answer or datagram from it. A path with validated
//! misses is *doubtful*. It is *blocked* after a run of them that chance cannot explain, and one ack unblocks it. Only
//! paths with misses are stored.

use std::time::Duration;

use crate::member::NameHash;
use crate::time::Instant;
use crate::util::sorted::SortedMap;

/// The initial loss estimate, and the weight of one probe in that moving average.
const LOSS_PRIOR: f64 = 0.02;
const LOSS_WEIGHT: f64 = 1.0 / 64.0;
/// The maximum number of consecutive losses that one eventual ack adds to the estimate.
const COUNTED_LOSSES_MAX: u32 = 64;

/// The maximum number of tracked members. Further misses are ignored.
const TRACKED_MAX: usize = 64;
/// The minimum number of misses in a run that blocks a path. It applies however low the miss rate is.
const RUN_MISSES_MIN: u32 = 3;
/// The minimum phi of a run, which is -log10 of its probability at the general miss rate. Chance reaches it once in a
/// million times.
const RUN_PHI_MIN: f64 = 6.0;
/// Misses closer together count as one, since a loss burst hits them all.
const MISS_GAP_MIN: Duration = Duration::from_millis(500);
/// The minimum duration of a run, which exceeds any loss burst.
const RUN_LENGTH_MIN: Duration = Duration::from_secs(2);
/// The maximum time between a miss and the proof of life that validates it.
const PROOF_WINDOW: Duration = Duration::from_secs(1);
/// The longest round trip of an answer that serves as a proof. A slower one may come from a member that was paused.
const PROOF_DELAY_MAX: Duration = Duration::from_secs(1);
/// The probe intervals for doubtful paths and for blocked ones. A TCP ping takes two seconds to time out, and a blocked
/// path is probed only to notice its repair.
const PACE_DATAGRAMS: Duration = Duration::from_secs(1);
const PACE_STREAMS: Duration = Duration::from_secs(3);
const PACE_BLOCKED: Duration = Duration::from_secs(10);
/// The reverse direction works if a datagram from the member arrived within this time. It spans two of the probes that
/// the member sends on a blocked path.
const HEARD_WITHIN: Duration = Duration::from_secs(25);
/// The time without a miss after which an unblocked path is dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// One in this many TCP checks also sends a full-size datagram. The checks run once a minute.
const LARGE_TURNS: u32 = 5;
/// The minimum interval between MTU probes on paths that have not lost one.
const MTU_PROBE_INTERVAL: Duration = Duration::from_secs(180);

/// The kinds of traffic that are tracked separately.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Way {
    Datagrams,
    LargeDatagrams,
    Streams,
}

impl Way {
    const ALL: [Way; 3] = [Way::Datagrams, Way::LargeDatagrams, Way::Streams];
}

/// The state of a path that blocks some traffic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Blocked {
    /// The time since which each kind of traffic is blocked, in the order of [`Way`].
    pub since: [Option<Instant>; 3],
    /// Whether streams are known to get through.
    pub streams_pass: bool,
    /// Whether datagrams of the member arrive here.
    pub heard: bool,
}

/// Consecutive missed probes of one kind.
#[derive(Clone, Copy, Debug, Default)]
struct Run {
    /// The send and timeout times of a miss that has not been validated.
    pending: Option<(Instant, Instant)>,
    /// The current phi of one miss: -log10 of the general miss rate.
    weight: f64,
    /// The number of consecutive misses, validated or not.
    unanswered: u32,
    /// The number of validated misses.
    misses: u32,
    /// The send times of the first and last miss.
    first: Instant,
    last: Instant,
    /// The time since which the traffic is blocked.
    blocked: Option<Instant>,
    /// The send time of the latest answered probe.
    answered: Option<Instant>,
    /// The time of the next probe.
    next: Instant,
}

impl Run {
    /// Counts the pending miss if the member was alive at about that time, as shown by a `proof`.
    fn validate_miss(&mut self, proof: Instant) {
        let Some((sent_at, missed)) = self.pending else {
            return;
        };
        let is_unrelated = proof + PROOF_WINDOW < sent_at || proof > missed + PROOF_WINDOW;
        if is_unrelated {
            return;
        }
        self.pending = None;

        if self.misses == 0 {
            self.first = sent_at;
        } else if sent_at < self.last + MISS_GAP_MIN {
            return;
        }
        self.misses = self.misses.saturating_add(1);
        self.last = sent_at;

        let outlasts_a_burst = self.last.since(self.first) >= RUN_LENGTH_MIN;
        let rules_out_chance = f64::from(self.misses) * self.weight >= RUN_PHI_MIN;
        if self.misses >= RUN_MISSES_MIN && rules_out_chance && outlasts_a_burst {
            self.blocked = self.blocked.or(Some(self.first));
        }
    }

    fn is_clean(&self) -> bool {
        self.pending.is_none() && self.misses == 0
    }
}

/// The state of the path to one member.
#[derive(Clone, Debug, Default)]
struct Path {
    /// One run for each [`Way`].
    runs: [Run; 3],
    /// The latest time at which the member is known to have been alive, from a prompt answer or a datagram.
    proof: Option<Instant>,
    /// The arrival of the latest datagram from the member.
    heard: Option<Instant>,
    /// The member has reported that it cannot reach this node, and is probed until this time. See `Paths::want`.
    wanted_until: Instant,
    /// Whether the largest datagram is to be tried. Only an ack ends that, because a miss is not recorded if this node
    /// was running late.
    large_wanted: bool,
    /// The time of the latest miss, or of the latest reason to probe.
    changed: Instant,
    /// The number of path probes sent to the member so far.
    probes_sent: u32,
}

impl Path {
    fn prove(&mut self, sent_at: Instant) {
        self.proof = self.proof.max(Some(sent_at));
        for run in &mut self.runs {
            run.validate_miss(sent_at);
        }
    }
}

/// A path probe that is due.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PathProbe {
    pub member: NameHash,
    pub way: Way,
    /// The number of path probes sent to the member so far.
    pub number: u32,
}

/// The paths with recent misses.
#[derive(Clone, Debug)]
pub struct Paths {
    tracked: SortedMap<NameHash, Path>,
    next_mtu_probe: Instant,
    /// The number of TCP checks so far.
    turns: u32,
    /// The member that was probed last.
    cursor: NameHash,
    /// The UDP miss rate on paths that are not blocked.
    loss: f64,
}

impl Default for Paths {
    fn default() -> Self {
        Paths {
            tracked: SortedMap::new(),
            next_mtu_probe: Instant::ORIGIN,
            turns: 0,
            cursor: NameHash::MIN,
            loss: LOSS_PRIOR,
        }
    }
}

impl Paths {
    /// Records a missed probe sent at `sent_at`, whose phi is `phi`.
    pub fn missed(&mut self, now: Instant, member: NameHash, way: Way, sent_at: Instant, phi: f64) {
        let Some(path) = self.track(member) else {
            return;
        };
        path.changed = now;

        let run = &mut path.runs[way as usize];
        // A later probe has been answered already, which has ended the run.
        if run.answered.is_some_and(|answered| answered > sent_at) {
            return;
        }

        run.unanswered = run.unanswered.saturating_add(1);
        run.pending = Some((sent_at, now));
        run.weight = phi;
        if run.blocked.is_none() {
            // The path may be in doubt now, so its next probe is brought forward.
            run.next = run.next.min(now + pace(way));
        }

        // A proof may have arrived while this probe was still waiting for its ack.
        if let Some(proof) = path.proof {
            path.runs[way as usize].validate_miss(proof);
        }
    }

    fn track(&mut self, member: NameHash) -> Option<&mut Path> {
        if self.tracked.len() >= TRACKED_MAX && !self.tracked.contains_key(&member) {
            return None;
        }
        Some(self.tracked.get_or_insert_with(member, Default::default))
    }

    /// Records the ack of a probe sent at `sent_at`.
    pub fn answered(&mut self, now: Instant, member: NameHash, way: Way, sent_at: Instant) {
        if way != Way::Streams {
            // In the moving average, an answered datagram is a sample of 0, and a lost one is a sample of 1.
            self.loss -= LOSS_WEIGHT * self.loss;
        }
        let Some(path) = self.tracked.get_mut(&member) else {
            return;
        };

        // The ack shows that the misses before it were ordinary loss, unless the path was blocked.
        let run = path.runs[Way::Datagrams as usize];
        if way != Way::Streams && run.blocked.is_none() {
            for _ in 0..run.unanswered.min(COUNTED_LOSSES_MAX) {
                self.loss += LOSS_WEIGHT * (1.0 - self.loss);
            }
        }

        path.large_wanted &= way != Way::LargeDatagrams;
        // The ack ends the run. A large datagram proves the path for small ones too.
        let small = (way == Way::LargeDatagrams).then_some(Way::Datagrams);
        for way in small.into_iter().chain([way]) {
            let run = &mut path.runs[way as usize];
            *run = Run {
                answered: run.answered.max(Some(sent_at)),
                next: run.next,
                ..Run::default()
            };
        }

        self.proved(now, member, sent_at);
    }

    /// Records a proof, from any path, that `member` was alive after `sent_at`.
    pub fn proved(&mut self, now: Instant, member: NameHash, sent_at: Instant) {
        if let Some(path) = self.tracked.get_mut(&member)
            && now.since(sent_at) <= PROOF_DELAY_MAX
        {
            path.prove(sent_at);
        }
    }

    /// Records a datagram from `member`.
    pub fn heard(&mut self, now: Instant, member: NameHash) {
        if let Some(path) = self.tracked.get_mut(&member) {
            path.heard = Some(now);
            path.prove(now);
        }
    }

    /// An upper estimate of the general UDP miss rate: two deviations above the mean, excluding
    /// doubtful paths.
    #[must_use]
    pub fn loss(&self) -> f64 {
        // A moving average with weight w varies like the mean of about 2 / w samples.
        let samples = 2.0 / LOSS_WEIGHT;
        self.loss + 2.0 * (self.loss * (1.0 - self.loss) / samples).sqrt()
    }

    /// Whether no path is tracked.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tracked.is_empty()
    }

    /// Whether the path to `member` is tracked.
    #[must_use]
    pub fn is_tracked(&self, member: NameHash) -> bool {
        self.tracked.contains_key(&member)
    }

    /// The validated misses of `member` on this `way` since its last ack there.
    #[must_use]
    pub fn misses(&self, member: NameHash, way: Way) -> u32 {
        let path = self.tracked.get(&member);
        path.map_or(0, |path| path.runs[way as usize].misses)
    }

    /// Whether UDP to `member` is known to be blocked.
    #[must_use]
    pub fn is_blocked(&self, member: NameHash) -> bool {
        let is_blocked = |path: &Path| path.runs[Way::Datagrams as usize].blocked.is_some();
        self.tracked.get(&member).is_some_and(is_blocked)
    }

    /// The members that have answered over TCP since they stopped answering over UDP.
    pub fn tcp_only(&self) -> impl Iterator<Item = NameHash> {
        self.tracked.iter().filter_map(|(&member, path)| {
            let [datagrams, _, streams] = &path.runs;
            (datagrams.misses > 0 && streams.answered >= Some(datagrams.first)).then_some(member)
        })
    }

    /// Probes `member` for the time `length`. It cannot reach this node, and learns from these probes whether the
    /// reverse direction works.
    pub fn want(&mut self, now: Instant, member: NameHash, length: Duration) {
        if let Some(path) = self.track(member) {
            path.wanted_until = now + length;
            path.changed = now;
        }
    }

    /// Schedules an MTU probe of `member`.
    pub fn want_large(&mut self, now: Instant, member: NameHash) {
        if now < self.next_mtu_probe {
            return;
        }
        if let Some(path) = self.track(member) {
            path.changed = now;
            path.large_wanted = true;
            self.next_mtu_probe = now + MTU_PROBE_INTERVAL;
        }
    }

    /// Counts a TCP check of `member`, and returns whether it should include an MTU probe. That
    /// probe is repeated unless it is answered.
    pub fn take_large_turn(&mut self, now: Instant, member: NameHash) -> bool {
        let is_turn = self.turns.is_multiple_of(LARGE_TURNS);
        self.turns = self.turns.wrapping_add(1);
        if is_turn && let Some(path) = self.track(member) {
            path.changed = now;
            path.large_wanted = true;
            // The caller sends the first probe now, so this only schedules the repeat.
            path.runs[Way::LargeDatagrams as usize].next = now + PACE_BLOCKED;
        }
        is_turn
    }

    /// Drops healthy paths and those to members that are not `active`.
    pub fn sweep(&mut self, now: Instant, active: impl Fn(NameHash) -> bool) {
        self.tracked.retain(|&member, path| {
            for run in &mut path.runs {
                // A miss that is still not validated was the member's silence.
                run.pending = run
                    .pending
                    .filter(|(_, missed)| now <= *missed + PROOF_WINDOW);
            }

            let blocked = path.runs.iter().any(|run| run.blocked.is_some());
            let quiet = path.runs.iter().all(Run::is_clean)
                && !path.large_wanted
                && path.wanted_until <= now;
            let idle = quiet || now.since(path.changed) > IDLE_TIMEOUT;

            // A path that has just changed stays too, because a proof may still validate its miss.
            active(member) && (blocked || !idle || now.since(path.changed) < PROOF_WINDOW)
        });
    }

    /// Takes the next due probe, rotating through the paths.
    pub fn take_due(&mut self, now: Instant) -> Option<PathProbe> {
        let cursor = self.cursor;
        let due = |(&member, path): (&NameHash, &Path)| {
            let way = Way::ALL.into_iter().find(|&way| is_due(path, way, now))?;
            Some((member, way))
        };
        let after = self
            .tracked
            .range(cursor..)
            .filter(|(member, _)| **member > cursor);
        let before = self.tracked.range(..=cursor);
        let (member, way) = after.chain(before).find_map(due)?;
        self.cursor = member;

        let path = self.tracked.get_mut(&member)?;
        let run = &mut path.runs[way as usize];
        // A path without misses gets the slow pace too. If this probe is missed, `missed` brings the next one forward.
        let doubtful = run.blocked.is_none() && run.misses > 0;
        run.next = now + if doubtful { pace(way) } else { PACE_BLOCKED };

        path.probes_sent = path.probes_sent.wrapping_add(1);
        Some(PathProbe {
            member,
            way,
            number: path.probes_sent,
        })
    }

    /// The members with blocked traffic, ordered by name hash.
    pub fn blocked(&self, now: Instant) -> impl Iterator<Item = (NameHash, Blocked)> + '_ {
        self.tracked.iter().filter_map(move |(&member, path)| {
            let blocked = path.blocked(now);
            let any = blocked.since.iter().any(Option::is_some);
            any.then_some((member, blocked))
        })
    }
}

impl Path {
    fn blocked(&self, now: Instant) -> Blocked {
        let [small, large, streams] = &self.runs;
        // A lost large datagram indicates an MTU problem only if small ones pass.
        let small_ones_pass = small.blocked.is_none() && small.answered >= Some(large.first);
        let blocked_since = small.blocked.or(streams.blocked);
        // Only a datagram from after the start of the block shows that the reverse direction still works.
        let heard = self.heard.is_some_and(|at| {
            now.since(at) <= HEARD_WITHIN
                && blocked_since.is_none_or(|since| at > since + PROOF_WINDOW)
        });

        Blocked {
            since: [
                small.blocked,
                large.blocked.filter(|_| small_ones_pass),
                streams.blocked,
            ],
            streams_pass: streams.blocked.is_none() && streams.answered.is_some(),
            heard,
        }
    }
}

/// The probe interval for a doubtful path.
const fn pace(way: Way) -> Duration {
    match way {
        Way::Streams => PACE_STREAMS,
        Way::Datagrams | Way::LargeDatagrams => PACE_DATAGRAMS,
    }
}

/// Whether a probe is due. A path is probed periodically while it has misses or a probe is wanted. Small datagrams need
/// two consecutive misses, because single ones are common.
fn is_due(path: &Path, way: Way, now: Instant) -> bool {
    let run = &path.runs[way as usize];
    let wanted = path.wanted_until > now;
    let is_needed = match way {
        Way::Datagrams => (run.misses > 0 && run.unanswered > 1) || wanted,
        Way::LargeDatagrams => {
            let small = &path.runs[Way::Datagrams as usize];
            let lost = run.misses > 0 || run.pending.is_some();
            small.blocked.is_none() && (lost || path.large_wanted)
        }
        Way::Streams => run.misses > 0,
    };
    is_needed && now >= run.next
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const MS: Duration = Duration::from_millis(1);

    fn member() -> NameHash {
        NameHash::from_wire([7; 8])
    }

    fn begin() -> Instant {
        Instant::ORIGIN + 1000 * SECOND
    }

    /// Records a miss at `at` while another path answers in time.
    fn miss_beside_proof(paths: &mut Paths, way: Way, at: Instant, phi: f64) {
        paths.missed(at + 20 * MS, member(), way, at, phi);
        paths.proved(at + 40 * MS, member(), at + 20 * MS);
    }

    fn ways(paths: &Paths, now: Instant) -> Vec<[bool; 3]> {
        let blocked = paths.blocked(now);
        blocked
            .map(|(_, it)| it.since.map(|since| since.is_some()))
            .collect()
    }

    #[test]
    fn validated_misses_block_a_path_and_one_ack_unblocks_it() {
        let mut paths = Paths::default();
        let mut now = begin();
        for _ in 0..8 {
            miss_beside_proof(&mut paths, Way::Datagrams, now, 0.7);
            now = now + SECOND;
        }
        assert!(!paths.is_blocked(member()), "5.6 decades");
        miss_beside_proof(&mut paths, Way::Datagrams, now, 0.7);
        assert!(paths.is_blocked(member()));
        let (_, blocked) = paths.blocked(now).next().expect("one");
        assert_eq!(blocked.since, [Some(begin()), None, None]);
        assert!(!blocked.heard && !blocked.streams_pass);
        paths.heard(now + SECOND, member());
        assert!(paths.blocked(now + SECOND).next().expect("one").1.heard);
        paths.answered(now + 2 * SECOND, member(), Way::Datagrams, now + 2 * SECOND);
        assert_eq!(ways(&paths, now), [[false; 3]; 0]);
    }

    /// A dead or paused member answers on no path, so none is blocked.
    #[test]
    fn silence_is_no_blocked_path() {
        let mut paths = Paths::default();
        let mut now = begin();
        paths.proved(now, member(), now);
        for _ in 0..60 {
            paths.missed(now + 20 * MS, member(), Way::Datagrams, now, 2.0);
            now = now + SECOND;
            paths.sweep(now, |_| true);
        }
        // The member resumes and answers an old indirect probe.
        paths.proved(now, member(), now.before(2 * SECOND));
        assert_eq!(ways(&paths, now), [[false; 3]; 0]);
    }

    #[test]
    fn a_burst_is_one_miss() {
        let mut paths = Paths::default();
        for n in 0..40 {
            miss_beside_proof(&mut paths, Way::Datagrams, begin() + n * 10 * MS, 2.0);
        }
        assert_eq!(ways(&paths, begin() + SECOND), [[false; 3]; 0]);
    }

    #[test]
    fn an_mtu_problem_requires_small_datagrams_to_pass() {
        let lose_large = |answers: bool| {
            let mut paths = Paths::default();
            let mut now = begin();
            for _ in 0..6 {
                miss_beside_proof(&mut paths, Way::LargeDatagrams, now, 1.7);
                if answers {
                    paths.answered(now + 30 * MS, member(), Way::Datagrams, now);
                }
                now = now + SECOND;
            }
            ways(&paths, now)
        };
        assert_eq!(lose_large(true), [[false, true, false]]);
        assert_eq!(lose_large(false), [[false; 3]; 0]);
    }

    #[test]
    fn path_probes_are_paced_and_stop_after_recovery() {
        let mut paths = Paths::default();
        let mut asked = 0;
        miss_beside_proof(&mut paths, Way::Datagrams, begin(), 0.7);
        assert_eq!(
            paths.take_due(begin()),
            None,
            "one miss is no reason to ask"
        );
        paths.missed(
            begin() + 60 * MS,
            member(),
            Way::Datagrams,
            begin() + 40 * MS,
            0.7,
        );
        for tenth in 10..1000 {
            let now = begin() + tenth * 100 * MS;
            if let Some(probe) = paths.take_due(now) {
                assert_eq!((probe.member, probe.way), (member(), Way::Datagrams));
                asked += 1;
                miss_beside_proof(&mut paths, Way::Datagrams, now, 0.7);
            }
        }
        // One a second until it is blocked, then one in ten seconds.
        assert!((15..20).contains(&asked), "{asked}");
        let end = begin() + 200 * SECOND;
        paths.answered(end, member(), Way::Datagrams, end);
        assert_eq!(paths.take_due(end + 100 * SECOND), None);
        paths.sweep(end + 100 * SECOND, |_| true);
        assert!(!paths.is_tracked(member()));
    }

    #[test]
    fn a_member_that_reports_this_node_is_probed_for_a_while() {
        let mut paths = Paths::default();
        paths.want(begin(), member(), 50 * SECOND);
        let due = |paths: &mut Paths, seconds: u32| {
            let asked = (0..seconds).filter_map(|n| paths.take_due(begin() + n * SECOND));
            asked.count()
        };
        assert_eq!(due(&mut paths, 100), 5, "every ten seconds");
    }

    #[test]
    fn the_largest_datagram_is_tried_every_three_minutes_at_most() {
        let mut paths = Paths::default();
        let tried = (0..600).filter(|n| {
            let now = begin() + *n * SECOND;
            paths.want_large(now, member());
            let probe = paths.take_due(now);
            probe
                .inspect(|it| paths.answered(now, member(), it.way, now))
                .is_some()
        });
        assert_eq!(tried.count(), 4);
    }

    #[test]
    fn an_mtu_probe_without_an_outcome_is_repeated() {
        for is_answered in [false, true] {
            let (mut paths, later) = (Paths::default(), begin() + PACE_BLOCKED);
            assert!(paths.take_large_turn(begin(), member()));
            if is_answered {
                paths.answered(begin(), member(), Way::LargeDatagrams, begin());
            }
            paths.sweep(later, |_| true);
            assert_eq!(paths.take_due(later).is_none(), is_answered);
        }
    }

    #[test]
    fn tracked_paths_are_bounded_and_active() {
        let mut paths = Paths::default();
        let who = |n: u64| NameHash::from_wire(n.to_be_bytes());
        for n in 0..1000 {
            paths.missed(begin(), who(n), Way::Datagrams, begin(), 2.0);
        }
        assert_eq!(paths.tracked.len(), TRACKED_MAX);
        paths.sweep(begin(), |member| member == who(3));
        assert_eq!(paths.tracked.keys().collect::<Vec<_>>(), [&who(3)]);
    }

    #[test]
    fn misses_count_as_loss_after_an_ack() {
        let mut paths = Paths::default();
        let mut now = begin();
        for _ in 0..60 {
            miss_beside_proof(&mut paths, Way::Datagrams, now, 0.7);
            now = now + SECOND;
        }
        assert!(paths.loss() < 0.05, "a blocked path teaches nothing");
        paths.answered(now, member(), Way::Datagrams, now);
        assert!(paths.loss() < 0.05);
        for _ in 0..300 {
            miss_beside_proof(&mut paths, Way::Datagrams, now, 0.7);
            paths.answered(now, member(), Way::Datagrams, now + SECOND);
            now = now + 2 * SECOND;
        }
        assert!((0.5..0.65).contains(&paths.loss()), "{}", paths.loss());
    }
}
