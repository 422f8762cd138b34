//! The recipes of docs/recipes, taken from their pages.

mod backend;
mod canary;
mod deployment;
mod nginx;
mod setting;
mod upstreams;

use support::recipes::{blocks, exec_start, install, packaged, relocate, shell};
