//! Webhooks compared with Distribution's, and traces received by an OpenTelemetry collector.

mod integrations {
    mod differential;
    mod distribution;
    #[path = "../compatibility/exchanges.rs"]
    mod exchanges;
    mod migration;
    mod service;
    mod tracing;
}
