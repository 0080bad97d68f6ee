//! The services for images and repositories, and for the policies that govern them.

pub(crate) mod browse;
pub(crate) mod contents;
pub(crate) mod descriptions;
pub(crate) mod images;
pub(crate) mod in_use;
pub(crate) mod policies;
pub(crate) mod repositories;
pub(crate) mod trash;
pub(crate) mod vulnerabilities;
