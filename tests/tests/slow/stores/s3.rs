//! The tests that only the S3 driver has.

mod down;
mod inspector;
mod leftovers;
mod middleware;
mod requests;
mod start;
