//! Vulnerabilities: the verdicts of an image, the overview, and the search for affected images.

pub(super) mod affected;
pub(super) mod overview;
mod running;
pub(super) mod scans;
pub(super) mod scope;
pub(super) mod verdicts;
