//! The policy document, immutable tags, quotas and retention.

mod document;
mod images;
mod immutability;
mod in_use;
mod in_use_trash;
mod older_content;
mod quotas;
pub(crate) mod ranking;
mod removed_content;
mod retention;
pub(crate) mod scenario;
mod selectors;
mod trash;
mod untagged;
mod watchers;
