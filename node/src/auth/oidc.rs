//! OpenID Connect: browser sign-in, and ID tokens that workloads present as a password.

mod claims;
mod discovery;
mod flow;
mod keys;
mod offline;
mod workloads;

pub(super) use flow::Verdict;
pub(crate) use flow::{Oidc, Proven};
pub(crate) use offline::{asks_for_offline_access, may_be_about_offline_access};
pub(super) use workloads::Workloads;
