//! Black-box tests of the HTTP API, with one module for each group of endpoints in the
//! specification.
//!
//! Most tests share one registry and use separate repositories. Tests that need a special setup
//! start their own.

mod base;
mod catalog;
mod chunked;
mod delete;
mod headers;
mod large;
mod locations;
mod manifests;
mod modes;
mod mount;
mod pull;
mod push;
mod ranges;
mod referrers;
mod tags;
mod validation;
