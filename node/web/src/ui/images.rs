//! The pages of repositories, tags and images, and the actions that they offer.

pub(super) mod artifact;
pub(super) mod block;
pub(super) mod copy;
pub(super) mod delete;
pub(super) mod description;
mod heading;
pub(super) mod lists;
pub(super) mod rollback;
pub(super) mod trash;
mod undo;
pub(super) mod usage;
