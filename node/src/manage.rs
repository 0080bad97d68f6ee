//! What people manage through the CLI, the web UI and the JSON API: projects and accounts,
//! listings, descriptions, copies of images and the trash.
//!
//! Every interface calls these use cases, so that they all give the same result.

pub(crate) mod blocking;
pub(crate) mod browse;
pub(crate) mod descriptions;
pub(crate) mod promotion;
pub(crate) mod resources;
pub(crate) mod sites;
pub(crate) mod trash;
