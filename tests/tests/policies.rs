//! The policy document, immutable tags, quotas and retention.

mod document;
mod images;
mod immutability;
mod in_use;
mod older_content;
mod quotas;
mod removed_content;
mod retention;
mod scenario;
mod selectors;
mod trash;
mod untagged;
