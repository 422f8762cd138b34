//! Every order of everything: an exhaustive search through what a few nodes can do.
//!
//! The simulator's swarm draws faults; here all of them happen. The nodes are real cores, and real
//! encoded bytes go between them. In every state the search goes on with each message under way
//! delivered, in any order, lost, or delivered while a copy stays; with the next deadline reached;
//! with a node crashed, started again, told to leave, to forget another or to change a tag, as
//! often as the [`Budget`] allows. It does so to a depth, from each of several [`openings`]:
//! moments at which it matters what happens next, such as when an accusation is under way.
//!
//! After every step the [`invariants`] are looked at, all about one transition of one node or about
//! what all hold at one time, and from the states it [heals](cluster::Cluster::heal): everything is
//! delivered from then on, and within a bound all live nodes have to hold the same table, which
//! says the truth.
//!
//! Two orders of steps that do not touch lead to the same state: messages under way are a set
//! without an order, every node is compared by all that decides what it does, and who is at a state
//! that was seen with as many steps and faults left goes no further. What is not explored: nodes
//! whose clocks differ, and faults between two deadlines at which nothing is sent.
//!
//! [`merge`] is the same for the one function that decides between two claims, over all claims of
//! a small world.

pub mod cluster;
mod delivery;
pub mod explore;
pub mod flights;
pub mod healing;
pub mod invariants;
pub mod merge;
pub mod openings;
pub mod steps;

pub use explore::{Found, Search, search};
pub use invariants::{INVARIANTS, Violation};
pub use openings::{OPENINGS, Opening};
pub use steps::{Budget, Step};
