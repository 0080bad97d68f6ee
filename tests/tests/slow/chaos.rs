//! Chaos tests: a cluster of real processes under kills, pauses, network partitions, slow links and
//! disk faults. Clients must make progress, every response must be correct, tag histories must be
//! linearizable, and no acknowledged write may be lost.
//!
//! Run them with `make chaos SECONDS=60 SEED=1`. `make test` skips them because they take minutes
//! and need root: each node has its own network namespace (`tests/src/network.rs`) and its own
//! metadata disk.
//!
//! - `chaos/fault.rs` defines the faults, and `chaos/run.rs` injects them while clients run.
//! - `chaos/mover.rs` and `chaos/owner.rs` are the clients.
//! - `chaos/register.rs` is the linearizability checker, and `chaos/finish.rs` has the final
//!   checks.
//! - `chaos/mistake.rs` verifies that both detect deliberate bugs.

mod behind;
mod caller;
mod elections;
mod fault;
mod finish;
mod impairments;
mod journal;
mod late_owner;
mod membership;
mod mistake;
mod mover;
mod named;
mod owner;
mod random;
mod register;
mod replacement;
mod run;
mod slow_links;
mod stage;
mod transfer;
mod wiped;
