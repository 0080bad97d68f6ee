//! The commands for repositories, images, tags and their usage.

pub(crate) mod browse;
pub(crate) mod images;
pub(crate) mod in_use;
pub(crate) mod repositories;
pub(crate) mod tags;
pub(crate) mod trash;
pub(crate) mod uploads;
pub(crate) mod usage;
