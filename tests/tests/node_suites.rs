//! The black-box suites of `make test`, in one binary so that they compile once and run
//! concurrently.

mod access;
mod exchange;
mod operations;
mod policy;
mod registry;
mod storage;
mod tidy;
