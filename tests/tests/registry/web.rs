//! The web UI and the JSON API over plain HTTP, and the commands that share their queries.
//! `make browser` tests the pages in Chromium.

mod access;
mod actions;
mod admin_pages;
mod administrators;
mod artifacts;
mod charts;
mod contents;
mod descriptions;
pub(crate) mod fixture;
mod forgiving_forms;
mod image_api;
mod images;
mod isolation;
mod listings;
mod policy_forms;
mod project_pages;
mod promises;
mod proxies;
mod reach;
mod remote_forms;
mod repeated_forms;
mod resource_api;
mod serving;
mod sessions;
mod teams;
mod undo;
mod wording;
