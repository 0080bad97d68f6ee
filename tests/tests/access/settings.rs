//! Webhooks, upstreams and replication rules as resources.

mod chat;
mod documents;
mod formats;
mod idle;
mod notices;
mod paths;
mod projects;
mod receivers;
mod replication;
mod scenario;
mod secrets;
mod upstreams;
mod webhooks;
