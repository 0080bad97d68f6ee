//! Webhooks, the audit log and tag history.

mod events {
    mod audit;
    mod failover;
    mod outbound;
    mod scenario;
    mod webhooks;
}
