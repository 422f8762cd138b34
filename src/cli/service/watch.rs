//! `rumord service watch`: prints the instances that receive traffic, or passes them to a command.
//!
//! The agent marks a list as not `complete` while it may not know the whole cluster, as just after its start. Such a
//! list may lack instances that are running.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use super::discovery::{self, Cursor, Lookup, Selection};
use super::list::Nearby;
use crate::api::ServiceInstances;
use crate::cli::Failure;
use crate::cli::client::reconnect::Reconnect;
use crate::cli::client::requests::Instance;
use crate::cli::client::{Client, Patience, Target};
use crate::cli::follow::{Reaction, Updates};
use crate::cli::output::print_stderr;
use crate::member::NodeName;

/// Wait time of each blocking query.
const READ_WAIT: Duration = Duration::from_secs(30);
/// The wait time while the agent may not know the whole cluster. It is short, because a blocking query does not return
/// when the agent's view becomes complete.
const INCOMPLETE_WAIT: Duration = Duration::from_secs(1);
/// The time for which a list that may lack running instances is held back, in case they reappear.
const HOLD: Duration = Duration::from_secs(5);

const AFTER_HELP: &str = "\
The command runs once at the start and after each change, with the JSON of /v1/services on stdin. \
Runs never overlap, and a failed run is retried. While the agent is away or cannot answer, the last \
list stays in effect.

Example: rumord service watch web -- /usr/local/bin/update-upstream web";

/// Arguments of `rumord service watch`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Service name
    name: NodeName,
    /// Select only instances with this tag of their own. May be repeated
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = NonEmptyStringValueParser::new())]
    instance_tag: Vec<String>,
    #[command(flatten)]
    nearby: Nearby,
    #[command(flatten)]
    reaction: Reaction,
}

/// Follows the service until it is interrupted.
pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments
        .target
        .rereading_client()?
        .with_patience(Patience::Unlimited);
    let mut selection = discovery::select(&arguments.name, &arguments.instance_tag);
    selection.extend(arguments.nearby.parameter());
    arguments
        .reaction
        .run(move |updates| follow(&client, &selection, updates))
}

fn follow(client: &Client, selection: &Selection, updates: &Updates) -> Result<!, Failure> {
    let mut cursor = Cursor::default();
    let mut reconnect = Reconnect::default();
    // The last list that was printed or passed to the command.
    let mut sent: Option<ServiceInstances<'static>> = None;
    // The reason that was last printed, so that it is not repeated.
    let mut refusal = None;
    // Whether the agent has been unreachable since its last list, which suggests that it has restarted.
    let mut has_lost_agent = false;
    let mut hold = Hold::default();

    loop {
        // A list that is held back needs the short wait too, so that it is released soon after `HOLD`.
        let wait = match &sent {
            Some(list) if !list.complete || hold.since.is_some() => INCOMPLETE_WAIT,
            _ => READ_WAIT,
        };
        // This is `None` while the agent is unreachable.
        let lookup = reconnect.take(cursor.next(client, selection, wait))?;
        match &lookup {
            None => has_lost_agent = true,
            Some(Lookup::Found(..)) => has_lost_agent = false,
            // An agent that refuses without having restarted has lost its network. A proxy on its host, such as nginx,
            // then fails to reach the instances too, and avoids them until it is reloaded. The command must therefore
            // run again after the outage, even for an unchanged list. Marking the last list as incomplete achieves
            // that, because `is_change` then counts the next complete one.
            Some(Lookup::Refused(_)) => {
                if !has_lost_agent && let Some(sent) = &mut sent {
                    sent.complete = false;
                }
            }
        }
        if hold.applies(sent.as_ref(), lookup.as_ref(), Instant::now()) {
            continue;
        }

        match lookup {
            Some(Lookup::Found(body, list)) => {
                if refusal.take().is_some() {
                    print_stderr("the agent answers lookups again");
                }
                if sent.as_ref().is_none_or(|sent| is_change(sent, &list)) {
                    updates.send(format!("{body}\n"));
                    sent = Some(list);
                }
            }
            Some(Lookup::Refused(reason)) if refusal.as_ref() != Some(&reason) => {
                print_stderr(&format!("{reason}; retrying"));
                refusal = Some(reason);
            }
            Some(Lookup::Refused(_)) | None => {}
        }
    }
}

/// Holds back a list that removes instances, if the agent may only have lost sight of them. A restarted agent may not
/// know its peers yet, and one that is being cut off may drop them one by one.
#[derive(Default)]
struct Hold {
    /// Whether no list has been accepted since a lookup failed.
    follows_failure: bool,
    /// When the first list was held back.
    since: Option<Instant>,
}

impl Hold {
    /// Whether to hold back the result of a `lookup`, which is `None` if the agent was unreachable.
    fn applies(
        &mut self,
        sent: Option<&ServiceInstances<'_>>,
        lookup: Option<&Lookup>,
        now: Instant,
    ) -> bool {
        let Some(Lookup::Found(_, list)) = lookup else {
            self.follows_failure = true;
            self.since = None;
            return false;
        };

        let kept = BTreeSet::from_iter(list.instances.iter().map(|new| (&*new.member, &*new.id)));
        let mut earlier = sent.iter().flat_map(|sent| &sent.instances);
        let removes_any = earlier.any(|old| !kept.contains(&(&*old.member, &*old.id)));
        let is_doubtful = self.follows_failure || !list.complete;

        let is_held = removes_any && is_doubtful && now < *self.since.get_or_insert(now) + HOLD;
        if !is_held {
            *self = Hold::default();
        }
        is_held
    }
}

/// Whether `new` must be passed on. A list that becomes complete is a change too,
/// so that a command may skip incomplete ones.
fn is_change(old: &ServiceInstances<'static>, new: &ServiceInstances<'static>) -> bool {
    let before = old.instances.iter().map(routing);
    (new.complete && !old.complete) || before.ne(new.instances.iter().map(routing))
}

/// The fields by which a client may route. The others only explain the health.
fn routing(instance: &Instance) -> impl PartialEq {
    let identity = (&instance.service, &instance.member, &instance.id);
    (
        identity,
        &instance.address,
        instance.port,
        instance.weight,
        &instance.tags,
        &instance.meta,
        &instance.health,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::service::groups::tests::instance;

    fn list(ids: &str, complete: bool) -> ServiceInstances<'static> {
        let instances = ids
            .split_whitespace()
            .map(|id| instance("web", id, "passing", ""));
        ServiceInstances {
            index: 1,
            complete,
            known_members: None,
            instances: instances.collect(),
        }
    }

    #[test]
    fn only_doubtful_removals_are_held_and_only_briefly() {
        let (sent, start, mut hold) = (list("a b", true), Instant::now(), Hold::default());
        for (second, answer, expected) in [
            (0, Some(("a", true)), false),
            (1, Some(("a b c", false)), false),
            (2, Some(("a", false)), true),
            (7, Some(("a", false)), false),
            (8, None, false),
            (20, Some(("", true)), true),
            (21, Some(("a b", true)), false),
            (22, Some(("", true)), false),
        ] {
            let lookup =
                answer.map(|(ids, complete)| Lookup::Found(().into(), list(ids, complete)));
            let now = start + Duration::from_secs(second);
            assert_eq!(
                hold.applies(Some(&sent), lookup.as_ref(), now),
                expected,
                "{second}"
            );
        }
    }

    #[test]
    fn the_agents_own_leave_is_no_change() {
        let mut leaving = list("a", false);
        leaving.instances[0].doubt = Some(Instance::LEAVING.into());
        assert!(!is_change(&list("a", true), &leaving));
    }
}
