//! Authentication and authorization, independent of the HTTP framework.
//!
//! A [`Backend`] loads the configured files before the node starts. The [`Authenticator`] turns
//! [`Credentials`] into a [`Principal`], which answers every later question about access.

pub mod access;
pub mod accounts;
pub mod authenticator;
mod error;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
mod ldap;
pub mod limits;
pub mod metrics;
pub mod oidc;
#[cfg(test)]
mod tests;
pub mod tokens;
mod users;

pub use access::principal::{Principal, Requirement, User};
pub use accounts::replicated::Intent;
pub use authenticator::backend::Backend;
pub use authenticator::clients::{ClientAddress, Clients};
pub use authenticator::credentials::Credentials;
pub use authenticator::{Authenticator, Challenge, Purpose};
pub use error::{AuthError, Denied};
pub use tokens::issuer::SERVICE;
pub use tokens::scope::Scope;
pub use users::Inquiry;
