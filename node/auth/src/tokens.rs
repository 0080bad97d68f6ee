//! Bearer tokens: the built-in token service, external token servers and the local admin token.

pub mod admin_token;
pub(crate) mod external;
pub(crate) mod issuer;
pub(crate) mod scope;
pub(crate) mod token;
mod trust;
