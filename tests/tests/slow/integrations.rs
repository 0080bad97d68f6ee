//! Tests against Distribution, an OpenTelemetry collector, LDAP servers and an OpenID Connect provider.

mod differential;
mod directory_server;
mod distribution;
#[path = "../exchange/compatibility/example.rs"]
mod example;
#[path = "../exchange/compatibility/exchanges.rs"]
mod exchanges;
mod keycloak;
mod ldap;
mod migration;
mod oidc;
mod service;
mod tracing;
