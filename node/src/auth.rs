//! Authentication and authorization, independent of the HTTP framework.
//!
//! A [`Backend`] loads the configured files before the node starts. The [`Authenticator`] turns
//! [`Credentials`] into a [`Principal`], which answers every later question about access.

pub(crate) mod accounts;
pub(crate) mod admin_token;
mod admission;
mod authenticator;
mod backend;
mod cache;
mod clients;
mod credentials;
pub(crate) mod enforcement;
mod error;
pub(crate) mod explanation;
mod external;
mod finishing;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod guessing;
mod htpasswd;
mod issuer;
mod last_use;
mod ldap;
pub(crate) mod limits;
mod local_users;
mod lockout;
pub(crate) mod metrics;
pub(crate) mod oidc;
mod password_changes;
mod passwords;
mod principal;
pub(crate) mod projects;
mod provider_checks;
mod reach;
mod replicated;
pub(crate) mod robots;
mod roster;
pub(crate) mod rules;
mod scope;
pub(crate) mod secret;
mod sieve;
pub(crate) mod sources;
pub(crate) mod standing;
#[cfg(test)]
mod tests;
mod token;
mod trust;
mod upkeep;
mod users;
pub(crate) mod web_login;

pub(crate) use authenticator::{Authenticator, Challenge, Purpose};
pub(crate) use backend::Backend;
pub(crate) use clients::{ClientAddress, Clients};
pub(crate) use credentials::Credentials;
pub(crate) use error::{AuthError, Denied};
pub(crate) use issuer::SERVICE;
pub(crate) use principal::{Principal, Requirement, User};
pub(crate) use replicated::Intent;
pub(crate) use scope::Scope;
pub(crate) use users::Inquiry;
