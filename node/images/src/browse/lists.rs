//! The paged lists of repositories, images and tags, and the search across them.

pub(super) mod history;
pub(super) mod images;
pub(super) mod paging;
pub(super) mod repositories;
pub(super) mod search;
mod sorting;
pub(super) mod summary;
mod tags;
