//! The long tests. Some break a command before each of its steps, others try every order of events
//! with a model checker.
//!
//! They are a crate of their own, so that `cargo test` stays short: `cargo test --release -p
//! walks`.

mod accidents;
mod batch;
mod claim;
mod disk;
mod interleavings;
mod leftovers;
mod migration;
mod old_data;
