//! Webhooks, upstreams and replication rules as resources.

mod documents;
mod idle;
mod notices;
mod projects;
mod replication;
mod scenario;
mod secrets;
mod upstreams;
mod webhooks;
