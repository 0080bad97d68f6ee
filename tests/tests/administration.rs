//! The gRPC admin API and the CLI commands that use it.

mod administration {
    mod collection;
    mod commands;
    mod descriptor;
    mod forwarding;
    mod grpc;
    mod login;
    mod remote;
    mod repositories;
    mod roles;
    mod service;
    mod start;
    mod uploads;
    mod verify;
}
