//! OpenID Connect: browser sign-in, and ID tokens that workloads present as a password.

mod claims;
mod discovery;
mod flow;
mod keys;
mod workloads;

pub(crate) use flow::Oidc;
pub(super) use workloads::Workloads;
