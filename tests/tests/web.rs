//! The web UI and the JSON API over plain HTTP, and the commands that share their queries.
//! `make browser` tests the pages in Chromium.

mod access;
mod actions;
mod artifacts;
mod charts;
mod descriptions;
pub(crate) mod fixture;
mod image_api;
mod images;
mod isolation;
mod listings;
mod project_pages;
mod resource_api;
mod serving;
mod teams;
