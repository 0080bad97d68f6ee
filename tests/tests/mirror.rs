//! The pull-through cache and replication, between real nodes and with scripted upstreams.

mod mirror {
    mod cache;
    mod config;
    mod credentials;
    mod eviction;
    mod faults;
    mod pull;
    mod push;
    mod scenario;
    mod scripted;
}
