//! Model checking of the protocol for uploads, manifests and garbage collection.
//!
//! The model (`protocol/world.rs`) runs the real tables and the real `apply` with a simulated
//! object store. Its actors are uploaders, claimants, a mounter, a client that relies on a `HEAD`,
//! collectors that crash or stall, and a sweep. `stateright` explores every interleaving of each
//! scenario (`protocol/scenario.rs`) and checks every state (`protocol/properties.rs`). Time is
//! unbounded; see `protocol/relative.rs`. Each seeded bug (`protocol/mistake.rs`) must violate a
//! property.
//!
//! `model.rs` and `apply.rs` test that `apply` meets its specification. Only tests with real
//! processes can show that nodes behave like the model's actors.
//!
//! `make test SUITE=protocol ONLY=--nocapture` prints the number of states, and a
//! counterexample for each seeded bug.

mod cases;
mod checks;
mod client;
mod collector;
mod command;
mod facts;
mod machine;
mod mistake;
mod properties;
mod relative;
mod scenario;
mod session;
mod universe;
mod world;
