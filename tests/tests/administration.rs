//! The gRPC admin API and the CLI commands that use it.

mod administration {
    mod collection;
    mod commands;
    mod grpc;
    mod repositories;
    mod service;
    mod start;
    mod uploads;
    mod verify;
}
