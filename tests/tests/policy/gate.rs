//! The pull gate. `tests/clients/test_gate.py` repeats the main cases with real clients.

mod age;
mod blocking;
mod blocklist;
mod clients;
mod document;
mod edge;
mod end_of_life;
mod exceptions;
pub(crate) mod fixture;
mod projects;
mod runtimes;
mod verdicts;
mod vulnerabilities;
