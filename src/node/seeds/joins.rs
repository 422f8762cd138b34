//! Resolves the addresses to join through, and collects the outcomes of the joins.
//!
//! Addresses have two sources. The *list* is configured, and its names are resolved again periodically. A *command*
//! is one call of `Node::join`, whose caller waits for the outcomes. The protocol core dials the resolved
//! addresses, its *seeds*, and retries them by itself.
//!
//! The setting `join_command` is not a command in this sense. It names a program whose output goes into the list.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::attempt;
use super::attempt::JoinAttempt;
use super::resolve::{Family, JoinAddress, ResolveError, resolve, resolve_in_memory};
use crate::node::net::memory::VirtualHost;
use crate::node::net::stream::ExchangeFault;
use crate::protocol::JoinOutcome;
use crate::time::Instant;
use crate::util::sorted::{SortedMap, SortedSet};
use crate::util::task::SpawnBoxed;

/// The intervals at which names are resolved again: the first while the node has no peers, and the second
/// afterwards. DNS may be stale or incomplete at startup (prometheus/alertmanager#1449, grafana/mimir#10866).
const RESOLVE_SOON: Duration = Duration::from_secs(5);
const RESOLVE_LATER: Duration = Duration::from_secs(30);

/// The maximum number of addresses from commands that stay seeds.
const REQUESTED_MAX: usize = 256;
/// Above this number, the outcomes of addresses that are not in the join list are dropped.
const OUTCOMES_MAX: usize = 1024;

/// The result of joining through one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinResult {
    /// The address or name as given.
    pub address: String,
    /// The outcome. A name with several addresses counts as joined if any of them admits the node.
    pub outcome: Result<JoinOutcome, ResolveError>,
}

/// The origin of a lookup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Requester {
    /// The join list.
    List,
    /// The join command with this number.
    Command(u64),
}

/// The result of resolving one join address.
#[derive(Debug)]
pub(in crate::node) struct Lookup {
    address: String,
    found: Result<Vec<SocketAddr>, ResolveError>,
    requester: Requester,
}

/// A command that waits until each of its addresses has answered.
#[derive(Debug)]
struct PendingCommand {
    number: u64,
    reply: oneshot::Sender<Vec<JoinResult>>,
    /// Number of lookups in progress.
    running_lookups: usize,
    /// The addresses that have their final outcome.
    settled: Vec<JoinResult>,
    open: Vec<OpenAddress>,
}

/// An address of a command that has resolved, but has no final outcome yet.
#[derive(Debug)]
struct OpenAddress {
    address: String,
    /// Those of its socket addresses that have no outcome yet.
    waiting: SortedSet<SocketAddr>,
    /// The best outcome of the others, by `rank`.
    best: Option<JoinOutcome>,
}

/// Tracks lookups and join commands in progress.
#[derive(Debug)]
pub(in crate::node) struct Joins {
    list: SortedSet<String>,
    /// The IP families that the node can dial.
    family: Family,
    /// Set if the node runs on an in-memory network, which then replaces DNS.
    host: Option<VirtualHost>,
    /// When to resolve the list next. `Instant::ORIGIN` means at once, and `None` never.
    renew_at: Option<Instant>,
    /// Number of lookups in progress for the list.
    running_lookups: usize,
    /// The socket addresses already passed to the core, per list entry.
    submitted: SortedMap<String, SortedSet<SocketAddr>>,
    /// The socket addresses of the commands since the list was last replaced, oldest first.
    requested: Vec<SocketAddr>,
    /// Whether an address may have ceased to be a seed since `take_changed_seeds` last reported them.
    has_changed: bool,
    /// Whether the list still lacks the first output of the external program in the setting `join_command`.
    is_incomplete: bool,
    /// The list entries whose last lookup failed.
    unresolved: SortedMap<String, ResolveError>,
    /// The last outcome of each socket address.
    outcomes: SortedMap<SocketAddr, (JoinOutcome, Option<ExchangeFault>)>,
    /// The connections that have failed since the last `forget_faults`. They supply the cause, because the core
    /// reports only that a join got no reply.
    faults: SortedMap<SocketAddr, ExchangeFault>,
    /// The number of the latest join command.
    commands: u64,
    pending: Vec<PendingCommand>,
    lookup_sender: mpsc::Sender<Lookup>,
    finished_lookups: mpsc::Receiver<Lookup>,
    tasks: JoinSet<()>,
}

impl Joins {
    pub(in crate::node) fn new(
        list: Vec<String>,
        family: Family,
        host: Option<VirtualHost>,
    ) -> Self {
        let (lookup_sender, finished_lookups) = mpsc::channel(16);
        Joins {
            list: list.into_iter().collect(),
            family,
            host,
            renew_at: Some(Instant::ORIGIN),
            running_lookups: 0,
            submitted: SortedMap::new(),
            requested: Vec::new(),
            has_changed: false,
            is_incomplete: false,
            unresolved: SortedMap::new(),
            outcomes: SortedMap::new(),
            faults: SortedMap::new(),
            commands: 0,
            pending: Vec::new(),
            lookup_sender,
            finished_lookups,
            tasks: JoinSet::new(),
        }
    }

    /// Declares whether the list awaits the output of `join_command`, which [`set_list`](Self::set_list) will bring.
    pub(in crate::node) fn incomplete(self, is_incomplete: bool) -> Self {
        Joins {
            is_incomplete,
            ..self
        }
    }

    /// Replaces the join list, and forgets the addresses of earlier commands. Late results for removed
    /// entries are ignored.
    pub(in crate::node) fn set_list(&mut self, list: Vec<String>) {
        self.list = list.into_iter().collect();
        self.renew_at = Some(Instant::ORIGIN);
        self.running_lookups = 0;
        self.requested.clear();
        self.is_incomplete = false;
        self.has_changed = true;
        self.submitted
            .retain(|address, _| self.list.contains(address));
        self.unresolved
            .retain(|address, _| self.list.contains(address));
    }

    /// The entries of the join list.
    pub(in crate::node) fn list(&self) -> impl Iterator<Item = &String> {
        self.list.iter()
    }

    /// All addresses that the core may still dial, so that it can drop its other seeds. Returns `None` if they have
    /// not changed, or while the result would be incomplete because the list or its lookups are.
    pub(in crate::node) fn take_changed_seeds(&mut self) -> Option<Vec<SocketAddr>> {
        if self.is_incomplete || self.running_lookups > 0 || !std::mem::take(&mut self.has_changed)
        {
            return None;
        }
        // A command that still waits for an address keeps it a seed, even if the list was replaced meanwhile.
        let open = self.pending.iter().flat_map(|pending| &pending.open);
        let awaited = open.flat_map(|open| &open.waiting);
        let listed = self.submitted.values().flatten();
        Some(
            listed
                .chain(&self.requested)
                .chain(awaited)
                .copied()
                .collect(),
        )
    }

    /// The time at which [`renew_list`](Self::renew_list) is due.
    pub(in crate::node) fn next_renewal(&self) -> Option<Instant> {
        self.renew_at
    }

    /// Resolves the join list and schedules the next round.
    pub(in crate::node) fn renew_list(&mut self, now: Instant, joined: Joined) {
        self.look_up_list();
        self.renew_at = self.renewal_pause(joined).map(|pause| now + pause);
    }

    /// Resolves the join list, unless a previous round is still running.
    fn look_up_list(&mut self) {
        if self.running_lookups == 0 {
            self.running_lookups = self.list.len();
            for address in self.list.clone() {
                self.spawn_lookup(address, Requester::List);
            }
        }
    }

    /// Resolves the addresses of a join command.
    pub(in crate::node) fn look_up(
        &mut self,
        addresses: Vec<String>,
        reply: oneshot::Sender<Vec<JoinResult>>,
    ) {
        let addresses: SortedSet<String> = addresses.into_iter().collect();
        self.commands += 1;
        let number = self.commands;
        self.pending.push(PendingCommand {
            number,
            reply,
            running_lookups: addresses.len(),
            settled: Vec::new(),
            open: Vec::new(),
        });
        for address in addresses {
            self.spawn_lookup(address, Requester::Command(number));
        }
        // A command without addresses is complete already.
        self.answer_complete();
    }

    /// Uses one task per name, so that a slow one does not delay the others.
    fn spawn_lookup(&mut self, address: String, requester: Requester) {
        // Finished tasks stay in the set until they are joined.
        while self.tasks.try_join_next().is_some() {}
        let lookup_sender = self.lookup_sender.clone();
        let family = self.family;
        let host = self.host.clone();
        self.tasks.spawn_boxed(async move {
            let found = match host {
                Some(host) => resolve_in_memory(&address, &host),
                None => resolve(&address, family).await,
            };
            let lookup = Lookup {
                address,
                found,
                requester,
            };
            // An error means that the driver has stopped.
            let _ = lookup_sender.send(lookup).await;
        });
    }

    /// Cancels all lookups.
    pub(in crate::node) async fn end(&mut self) {
        self.tasks.shutdown().await;
    }

    /// The delay until the list is resolved again; `None` if it holds only IP addresses.
    fn renewal_pause(&self, joined: Joined) -> Option<Duration> {
        let named =
            |text: &String| !matches!(JoinAddress::parse(text), Ok(JoinAddress::Literal(_)));
        self.list.iter().any(named).then_some(match joined {
            Joined::NotYet => RESOLVE_SOON,
            Joined::Yes => RESOLVE_LATER,
        })
    }

    /// Waits for a result to pass to [`take`](Self::take).
    pub(in crate::node) async fn next_lookup(&mut self) -> Option<Lookup> {
        self.finished_lookups.recv().await
    }

    /// Like `next_lookup`, but does not wait.
    pub(in crate::node) fn queued_lookup(&mut self) -> Option<Lookup> {
        self.finished_lookups.try_recv().ok()
    }

    /// Processes a lookup result and returns the addresses to join.
    pub(in crate::node) fn take(&mut self, lookup: Lookup) -> Vec<SocketAddr> {
        match lookup.requester {
            Requester::Command(number) => {
                self.take_for_command(number, lookup.address, lookup.found)
            }
            Requester::List => {
                // The count may already be 0, because `set_list` resets it while lookups are running.
                self.running_lookups = self.running_lookups.saturating_sub(1);
                self.has_changed = true;
                self.warn_unresolved(&lookup.address, &lookup.found);
                self.take_for_list(lookup.address, lookup.found)
            }
        }
    }

    /// Returns only new addresses, because the core retries the others. An address that leaves DNS
    /// counts as new if it returns.
    fn take_for_list(
        &mut self,
        address: String,
        found: Result<Vec<SocketAddr>, ResolveError>,
    ) -> Vec<SocketAddr> {
        // After a failed lookup, the entry's previous addresses stay seeds.
        let Ok(found) = found else {
            return Vec::new();
        };
        if !self.list.contains(&address) {
            return Vec::new();
        }

        let known = |found: &SocketAddr| {
            self.submitted
                .values()
                .any(|submitted| submitted.contains(found))
        };
        let fresh = found
            .iter()
            .filter(|found| !known(found))
            .copied()
            .collect();
        self.submitted.insert(address, found.into_iter().collect());
        fresh
    }

    fn take_for_command(
        &mut self,
        number: u64,
        address: String,
        found: Result<Vec<SocketAddr>, ResolveError>,
    ) -> Vec<SocketAddr> {
        let pending = self.pending.iter_mut().find(|held| held.number == number);
        let Some(pending) = pending else {
            return Vec::new();
        };
        pending.running_lookups = pending.running_lookups.saturating_sub(1);

        let asked = match found {
            Ok(found) => {
                pending.open.push(OpenAddress {
                    address,
                    waiting: found.iter().copied().collect(),
                    best: None,
                });

                // The addresses move to the end, because the oldest are dropped first.
                self.requested.retain(|held| !found.contains(held));
                self.requested.extend(&found);
                let surplus = self.requested.len().saturating_sub(REQUESTED_MAX);
                self.requested.drain(..surplus);
                found
            }
            Err(error) => {
                pending.settled.push(JoinResult {
                    address,
                    outcome: Err(error),
                });
                Vec::new()
            }
        };

        self.answer_complete();
        asked
    }

    /// Updates `unresolved`. Logs when a name stops resolving, when its error changes, and when it recovers.
    fn warn_unresolved(&mut self, address: &str, found: &Result<Vec<SocketAddr>, ResolveError>) {
        match found {
            Err(error) if self.unresolved.get(address) != Some(error) => {
                tracing::warn!("join address {error}; retrying in the background");
                self.unresolved.insert(address.to_owned(), error.clone());
            }
            Ok(_) if self.unresolved.remove(address).is_some() => {
                tracing::info!(address, "join address resolved");
            }
            _ => {}
        }
    }

    pub(in crate::node) fn note_fault(&mut self, address: SocketAddr, fault: ExchangeFault) {
        self.faults.insert(address, fault);
    }

    /// Must be called once the core's events have been passed to [`settle`](Self::settle).
    pub(in crate::node) fn forget_faults(&mut self) {
        self.faults.clear();
    }

    /// One attempt for each socket address of the join list, and for each name that has not resolved yet or whose
    /// last lookup failed.
    pub(in crate::node) fn attempts(&self) -> Vec<JoinAttempt> {
        let mut attempts = Vec::new();
        for address in &self.list {
            let found = self.submitted.get(address);
            let error = self.unresolved.get(address);
            if found.is_none() || error.is_some() {
                attempts.push(JoinAttempt {
                    address: address.clone(),
                    resolved: None,
                    outcome: error.cloned().map(Err),
                    fault: None,
                });
            }

            for resolved in found.into_iter().flatten() {
                let (outcome, fault) = self.outcomes.get(resolved).cloned().unzip();
                attempts.push(JoinAttempt {
                    address: address.clone(),
                    resolved: Some(*resolved),
                    outcome: outcome.map(Ok),
                    fault: fault.flatten(),
                });
            }
        }
        attempts
    }

    /// Keeps `outcome`. It is logged if it is a success or differs from the last, so that retries do not fill the log.
    fn keep_and_log(&mut self, address: SocketAddr, outcome: &JoinOutcome) {
        if self.outcomes.len() > OUTCOMES_MAX {
            let is_listed =
                |address: &SocketAddr| self.submitted.values().any(|found| found.contains(address));
            self.outcomes.retain(|address, _| is_listed(address));
        }

        let fault = self.faults.get(&address).copied();
        let latest = (outcome.clone(), fault);
        if is_success(Some(outcome)) || self.outcomes.get(&address) != Some(&latest) {
            attempt::log(address, outcome, fault);
        }
        self.outcomes.insert(address, latest);
    }

    /// Records the outcome of joining through `address`, and passes it to the commands that wait for it.
    pub(in crate::node) fn settle(&mut self, address: SocketAddr, outcome: &JoinOutcome) {
        self.keep_and_log(address, outcome);

        for open in self
            .pending
            .iter_mut()
            .flat_map(|pending| &mut pending.open)
        {
            if open.waiting.remove(&address) {
                let better = open
                    .best
                    .as_ref()
                    .is_none_or(|best| rank(outcome) < rank(best));
                if better {
                    open.best = Some(outcome.clone());
                }
            }
        }
        self.answer_complete();
    }

    /// Answers the commands whose addresses all have an outcome. For a name, the first successful join suffices.
    fn answer_complete(&mut self) {
        for pending in &mut self.pending {
            let (done, open): (Vec<OpenAddress>, Vec<OpenAddress>) =
                std::mem::take(&mut pending.open)
                    .into_iter()
                    .partition(|open| open.waiting.is_empty() || is_success(open.best.as_ref()));
            pending.open = open;
            pending
                .settled
                .extend(done.into_iter().map(|open| JoinResult {
                    address: open.address,
                    outcome: Ok(open.best.unwrap_or(JoinOutcome::Unreachable)),
                }));
        }
        let complete = self.pending.extract_if(.., |pending| {
            pending.open.is_empty() && pending.running_lookups == 0
        });
        for mut pending in complete {
            pending.settled.sort_by(|a, b| a.address.cmp(&b.address));
            // The caller may have stopped waiting.
            let _ = pending.reply.send(pending.settled);
        }
    }
}

/// Whether the node is in a cluster with other members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::node) enum Joined {
    NotYet,
    Yes,
}

fn is_success(outcome: Option<&JoinOutcome>) -> bool {
    matches!(outcome, Some(JoinOutcome::Joined { .. }))
}

/// Decides which outcome is reported for a name with several addresses. Smaller is better.
fn rank(outcome: &JoinOutcome) -> u8 {
    match outcome {
        JoinOutcome::Joined { .. } => 0,
        JoinOutcome::Itself => 1,
        JoinOutcome::Refused(_) => 2,
        JoinOutcome::Unreachable => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    fn found(requester: Requester, name: &str, ports: &[u16]) -> Lookup {
        Lookup {
            address: name.into(),
            found: Ok(ports.iter().copied().map(address).collect()),
            requester,
        }
    }

    fn failed(requester: Requester, name: &str) -> Lookup {
        let error = ResolveError {
            address: name.into(),
            reason: "no".into(),
        };
        Lookup {
            address: name.into(),
            found: Err(error),
            requester,
        }
    }

    /// hashicorp/consul#1711: only the first of several addresses counted, or an early failure
    /// hid a later success.
    #[tokio::test]
    async fn the_end_of_the_first_lookups_is_reported_even_without_a_result() {
        let mut joins = Joins::new(vec!["n1".into()], Family::V4, None);
        joins.take(failed(Requester::List, "n1"));
        assert_eq!(joins.take_changed_seeds(), Some(Vec::new()));

        let mut joins = Joins::new(vec!["n1".into()], Family::V4, None).incomplete(true);
        joins.take(failed(Requester::List, "n1"));
        assert_eq!(joins.take_changed_seeds(), None);
        joins.set_list(Vec::new());
        assert_eq!(joins.take_changed_seeds(), Some(Vec::new()));
    }

    #[tokio::test]
    async fn every_address_gets_its_own_answer() {
        let mut joins = Joins::new(Vec::new(), Family::V4, None);
        let (reply, mut answer) = oneshot::channel();
        let names = ["many", "dead", "x", "dead"];
        joins.look_up(names.map(str::to_owned).to_vec(), reply);
        let requester = Requester::Command(1);
        assert_eq!(joins.take(found(requester, "dead", &[4])), [address(4)]);
        joins.settle(address(4), &JoinOutcome::Unreachable);
        assert!(answer.try_recv().is_err(), "two are still looked up");
        assert_eq!(joins.take(found(requester, "many", &[1, 2, 3])).len(), 3);
        assert!(joins.take(failed(requester, "x")).is_empty());
        joins.settle(address(1), &JoinOutcome::Unreachable);
        assert!(
            answer.try_recv().is_err(),
            "two addresses of `many` are open"
        );
        joins.settle(address(2), &JoinOutcome::Joined { members: 3 });
        let results = answer.await.expect("complete");
        let outcomes: Vec<_> = results
            .into_iter()
            .map(|result| result.outcome.map_err(|error| error.reason))
            .collect();
        assert_eq!(
            outcomes,
            [
                Ok(JoinOutcome::Unreachable),
                Ok(JoinOutcome::Joined { members: 3 }),
                Err("no".into())
            ]
        );
    }

    #[tokio::test]
    async fn each_address_is_passed_to_the_core_once() {
        let mut joins = Joins::new(vec!["n1".into(), "n2".into()], Family::V4, None);
        let list = Requester::List;
        assert_eq!(joins.take(found(list, "n1", &[1])), [address(1)]);
        assert!(joins.take(found(list, "n1", &[1])).is_empty());
        assert!(joins.take(found(list, "n2", &[1])).is_empty(), "told by n1");
        assert!(joins.take(failed(list, "n2")).is_empty());
        assert_eq!(joins.take(found(list, "n2", &[2])), [address(2)], "moved");
        assert!(joins.take(found(list, "n1", &[2])).is_empty());
        assert_eq!(joins.take(found(list, "n1", &[1])), [address(1)], "back");
    }

    #[tokio::test]
    async fn replacing_the_list_discards_late_results() {
        let mut joins = Joins::new(vec!["n1".into(), "n2".into()], Family::V4, None);
        let list = Requester::List;
        assert_eq!(joins.take(found(list, "n1", &[1])), [address(1)]);
        joins.running_lookups = 1;
        joins.set_list(vec!["127.0.0.1:3".into()]);
        assert!(joins.take(found(list, "n2", &[2])).is_empty(), "late");
        joins.look_up_list();
        let lookup = joins.next_lookup().await.expect("looked up");
        assert_eq!(joins.take(lookup), [address(3)]);
    }

    #[tokio::test]
    async fn seeds_are_the_latest_answers_and_the_commands_since_the_list_was_set() {
        let mut joins = Joins::new(vec!["n1".into()], Family::V4, None);
        joins.take(found(Requester::List, "n1", &[1]));
        joins.take(found(Requester::List, "n1", &[2]));
        joins.take(failed(Requester::List, "n1"));
        assert_eq!(joins.take_changed_seeds(), Some(vec![address(2)]));
        joins.look_up(vec!["x".into()], oneshot::channel().0);
        joins.take(found(Requester::Command(1), "x", &[3, 4]));
        joins.settle(address(3), &JoinOutcome::Unreachable);
        joins.settle(address(4), &JoinOutcome::Joined { members: 2 });
        joins.take(found(Requester::List, "n1", &[2]));
        assert_eq!(
            joins.take_changed_seeds(),
            Some([2, 3, 4].map(address).into())
        );
        assert_eq!(joins.take_changed_seeds(), None);
        joins.set_list(Vec::new());
        assert_eq!(joins.take_changed_seeds(), Some(Vec::new()));
    }

    #[tokio::test]
    async fn only_names_are_looked_up_again() {
        let again = |list: &[&str], joined| {
            let list = list.iter().map(|&text| text.to_owned()).collect();
            Joins::new(list, Family::V4, None).renewal_pause(joined)
        };
        assert_eq!(again(&["127.0.0.1:1", "[::1]:1"], Joined::NotYet), None);
        assert_eq!(again(&["n1"], Joined::NotYet), Some(RESOLVE_SOON));
        let service = ["127.0.0.1:1", "_rumord._tcp.x"];
        assert_eq!(again(&service, Joined::Yes), Some(RESOLVE_LATER));
    }

    #[tokio::test]
    async fn a_list_that_is_being_looked_up_is_not_looked_up_twice() {
        let mut joins = Joins::new(vec!["127.0.0.1:1".into()], Family::V4, None);
        joins.look_up_list();
        joins.look_up_list();
        let lookup = joins.next_lookup().await.expect("looked up");
        assert!(joins.queued_lookup().is_none(), "once");
        assert_eq!(joins.take(lookup), [address(1)]);
        joins.look_up_list();
        assert!(joins.next_lookup().await.is_some());
    }
}
