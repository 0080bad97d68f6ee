//! Source checks that protect the design. Each rule is also tested against a seeded violation.

mod crates;
mod exports;
mod forbidden;
mod futures;
mod grpc_reference;
mod levels;
mod links;
mod source;
mod suites;
mod text;
