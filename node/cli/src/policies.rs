//! The commands for the policy, retention and vulnerabilities.

pub(crate) mod denied;
mod exceptions;
pub(crate) mod policy;
pub(crate) mod retention;
pub(crate) mod scanner;
pub(crate) mod vulnerabilities;
