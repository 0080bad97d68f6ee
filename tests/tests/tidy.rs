//! Source checks that protect the design. Each rule is also tested against a seeded violation.

mod crates;
mod forbidden;
mod grpc_reference;
mod layers;
mod links;
mod source;
mod suites;
mod text;
