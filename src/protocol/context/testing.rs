//! Builds contexts for the unit tests of single subsystems.

use std::net::SocketAddr;

use super::{Context, Timer};
use crate::member::{Generation, NameHash, NodeId};
use crate::protocol::{Config, Effects, Event, Identity, RunState, Transmit};
use crate::time::Instant;
use crate::wire;
use crate::wire::{Carrier, Message};

/// The identity of the member `n{index}`.
pub fn identity(index: u8) -> Identity {
    Identity {
        name: format!("n{index}").parse().unwrap(),
        cluster: "test".into(),
        generation: Generation(1),
        node_id: NodeId(index.into()),
        address: SocketAddr::from(([10, 0, 0, index + 1], 7480)),
        tags: Default::default(),
        services: Vec::new(),
    }
}

/// The name hash of the member `n{index}`.
pub fn member(index: u8) -> NameHash {
    identity(index).name.hash()
}

/// The context of the ready member `index`, which knows the members `0..size`.
pub fn context(index: u8, size: u8) -> Context {
    let config = Config::lan();
    let now = Instant::ORIGIN;
    let mut cx = Context::new(identity(index), config, RunState::Ready, 1, now).unwrap();
    for peer in 0..size {
        cx.merge(&identity(peer).record().unwrap());
    }
    cx.timers.cancel(Timer::Period);
    cx
}

impl Context {
    /// Takes and decodes everything sent so far, over either transport.
    pub fn take_messages(&mut self) -> Vec<Message> {
        let frames = self
            .effects
            .outbox
            .transmits
            .drain(..)
            .flat_map(|transmit| match transmit {
                Transmit::Datagram { payload, .. } => vec![payload],
                Transmit::Open { frames, .. } | Transmit::Answer { frames, .. } => frames,
            });
        frames
            .map(|frame| wire::decode(self.cluster, &frame, Carrier::Stream).unwrap())
            .collect()
    }

    /// Takes all output so far.
    pub fn take_effects(&mut self) -> Effects {
        std::mem::take(&mut self.effects)
    }

    /// Takes the events emitted so far.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.effects.outbox.events)
    }

    /// Advances the time to the next timer and takes it.
    pub fn next_timer(&mut self) -> Option<Timer> {
        self.now = self.timers.next()?;
        self.timers.pop_due(self.now).map(|(_, timer)| timer)
    }
}
