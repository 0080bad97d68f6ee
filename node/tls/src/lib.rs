//! Certificate verification for every TLS connection.
//!
//! webpki decides first. Two kinds of certificate that it refuses are then accepted, as they are by
//! OpenSSL and Go: a certificate that is itself trusted, and a version 1 client certificate that a
//! trusted CA issued directly.

#![warn(missing_debug_implementations, missing_docs)]

mod certificate;
mod client;
mod domain;
mod handshake;
mod pem;
mod server;
mod trust;

pub use certificate::{VERSION_1_ADVICE, is_version_1, verify_version_1};
pub use client::ClientVerifier;
pub use domain::registrable_domain;
pub use pem::{certificates, normalize, read_certificates};
pub use server::ServerVerifier;
