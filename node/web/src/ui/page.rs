//! What all pages share: the layout, forms and their results, and the formatting of values.

pub(super) mod assets;
pub(crate) mod chart;
pub(super) mod confirm;
pub(super) mod feedback;
pub(crate) mod fields;
pub(crate) mod format;
pub(super) mod layout;
pub(super) mod mistake;
pub(super) mod origin;
pub(crate) mod prose;
mod submission;
pub(super) mod visit;
