//! The suites of the `cluster` crate, in one binary so that they share compiled code.

mod apply;
mod follower;
mod golden;
mod handle;
mod members;
mod model;
mod protocol;
mod release;
mod resources;
mod scans;
mod steps;
