//! The gRPC admin API and the CLI commands that use it.

mod backup;
mod collection;
mod commands;
mod descriptor;
mod distance;
mod forwarding;
pub(crate) mod grpc;
pub(crate) mod local;
mod login;
pub(crate) mod remote;
mod repositories;
mod roles;
mod service;
mod start;
mod uploads;
mod verify;
