//! OpenID Connect: browser sign-in, and ID tokens that workloads present as a password.

pub(crate) mod admission;
mod claims;
mod discovery;
pub(crate) mod finishing;
mod flow;
mod keys;
mod offline;
pub(crate) mod provider_checks;
pub mod standing;
mod workloads;

pub use flow::Oidc;
pub(crate) use flow::{Proven, Verdict};
pub use offline::{asks_for_offline_access, may_be_about_offline_access};
pub(crate) use workloads::Workloads;
