//! Built-in scanning, with a shell script in place of Trivy. `make supply-chain` runs the real
//! scanners.

mod coverage;
mod failures;
mod features;
mod overview;
mod queue;
mod rescans;
pub(crate) mod scenario;
mod search;
