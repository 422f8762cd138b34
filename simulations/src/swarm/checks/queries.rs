//! Sends and answers queries, and checks their guarantees: a handler runs at most once, and the
//! origin reports exactly one result per recipient, which is that recipient's answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::{Rng, RngExt};
use rumord::member::{NodeName, QueryOutcome, QueryReply};
use rumord::protocol::{Command, Event, QueryAnswer, ReceivedQuery};

use crate::engine::process::ProcessId;
use crate::engine::world::World;

/// The largest payload is two to this power in bytes. About a quarter of the payloads need TCP.
const PAYLOAD_BYTES_LOG2_MAX: u32 = 14;

/// All queries of a run.
#[derive(Default)]
pub struct Queries {
    started: usize,
    /// The unfinished queries, by origin and id.
    open: BTreeMap<(ProcessId, u64), Query>,
    /// The handler calls so far, by the query's unique name.
    handled: BTreeSet<(ProcessId, String)>,
    /// The queries whose handlers have not returned yet.
    unanswered: Vec<(ProcessId, ReceivedQuery)>,
    /// The number of recipients reported without an answer.
    pub missed: usize,
}

#[derive(Clone)]
struct Query {
    payload: Vec<u8>,
    /// The recipients that have no result yet.
    awaited: BTreeSet<NodeName>,
}

impl Queries {
    /// Sends a query with a random payload. Returns whether the origin accepted it.
    pub fn start(
        &mut self,
        world: &mut World,
        origin: ProcessId,
        recipients: &[ProcessId],
        timeout: Duration,
        rng: &mut impl Rng,
    ) -> bool {
        let name = |&id: &ProcessId| world.process(id).name.clone();
        let members: Vec<NodeName> = recipients.iter().map(name).collect();
        let mut payload = vec![0; 1 << rng.random_range(0..=PAYLOAD_BYTES_LOG2_MAX)];
        rng.fill_bytes(&mut payload);
        self.started += 1;
        let query_name = format!("q{}", self.started);

        let id = world
            .start_query(origin, &query_name, &payload, &members, timeout)
            .ok();
        if let Some(id) = id {
            let awaited = members.into_iter().collect();
            self.open.insert((origin, id), Query { payload, awaited });
        }
        id.is_some()
    }

    /// Gives a copy of a process's memory the open queries of its `original`.
    pub fn inherit(&mut self, copy: ProcessId, original: ProcessId) {
        let open = self.open.range((original, 0)..=(original, u64::MAX));
        let open: Vec<_> = open
            .map(|(&(_, id), query)| ((copy, id), query.clone()))
            .collect();
        self.open.extend(open);
    }

    /// Starts the handler of a query that a process has received.
    pub fn receive(&mut self, process_id: ProcessId, query: ReceivedQuery) -> Result<(), String> {
        if !self.handled.insert((process_id, query.name.clone())) {
            return Err(format!("{process_id} handled {} twice", query.name));
        }
        self.unanswered.push((process_id, query));
        Ok(())
    }

    /// Checks an event of a process.
    pub fn observe(&mut self, process_id: ProcessId, event: &Event) -> Result<(), String> {
        match *event {
            Event::QueryReplied { id, ref reply } => {
                self.on_reply((process_id, id), reply).map_err(|problem| {
                    format!(
                        "query {id} of {process_id} has {problem} for {}",
                        reply.member
                    )
                })?;
            }
            Event::QueryFinished { id } => {
                let query = self.open.remove(&(process_id, id));
                if query.is_none_or(|query| !query.awaited.is_empty()) {
                    return Err(format!(
                        "query {id} of {process_id} finished early or twice"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn on_reply(&mut self, key: (ProcessId, u64), reply: &QueryReply) -> Result<(), &'static str> {
        let query = self.open.get_mut(&key).ok_or("a result after its end")?;
        if !query.awaited.remove(&reply.member) {
            return Err("an unexpected result");
        }
        match &reply.outcome {
            QueryOutcome::Response(bytes) if *bytes != response(&reply.member, &query.payload) => {
                return Err("a wrong response");
            }
            QueryOutcome::Response(_) | QueryOutcome::NoHandler => {}
            _ => self.missed += 1,
        }
        Ok(())
    }

    /// Lets the handlers of all processes that are not stalled return.
    pub fn answer(&mut self, world: &mut World) {
        self.unanswered.retain(|(id, query)| {
            let process = world.process(*id);
            if !process.runs() {
                // A stalled process answers later, and one that has ended never does.
                return process.is_up();
            }
            let answer = match id.0 % 4 {
                // Every fourth process has no handler.
                3 => QueryAnswer::NoHandler,
                _ => QueryAnswer::Response(response(&process.name, &query.payload)),
            };
            let token = query.token;
            world.command(*id, Command::AnswerQuery { token, answer });
            false
        });
    }

    /// Checks that the queries of all running processes have finished.
    pub fn check_finished(&self, world: &World) -> Result<(), String> {
        match self
            .open
            .keys()
            .find(|(process_id, _)| world.process(*process_id).is_up())
        {
            Some((process_id, id)) => Err(format!("query {id} of {process_id} has not finished")),
            None => Ok(()),
        }
    }
}

/// The answer of a handler, which identifies both the member and the query.
fn response(member: &NodeName, payload: &[u8]) -> Vec<u8> {
    [member.as_str().as_bytes(), payload].concat()
}
