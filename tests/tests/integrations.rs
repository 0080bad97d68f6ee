//! Tests against Distribution, an OpenTelemetry collector, OpenLDAP and an OpenID Connect provider.

mod integrations {
    mod differential;
    mod distribution;
    #[path = "../compatibility/exchanges.rs"]
    mod exchanges;
    mod ldap;
    mod migration;
    mod oidc;
    mod service;
    mod tracing;
}
