//! The simulator's commands and its determinism.

mod commands;
mod compare;
mod determinism;
mod digests;
mod manifest;
mod sweep;
