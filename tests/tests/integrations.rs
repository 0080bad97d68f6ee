//! Webhooks compared with Distribution's, and traces received by an OpenTelemetry collector.

mod integrations {
    mod distribution;
    mod service;
    mod tracing;
}
