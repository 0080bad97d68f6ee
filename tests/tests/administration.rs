//! The gRPC admin API and the CLI commands that use it.

mod administration {
    mod asked;
    mod collection;
    mod commands;
    mod repositories;
    mod service;
    mod start;
    mod uploads;
    mod verify;
}
