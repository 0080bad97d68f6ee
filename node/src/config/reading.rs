//! Reads a file into structs that derive `Deserialize` and `JsonSchema`.
//!
//! [`yaml`] parses the text into a [`tree`], which keeps the spelling and the line of each value.
//! [`typed`] compares the tree with the [`schema`] of a struct, and passes the values to serde. The
//! caller then checks the keys that depend on each other, and reports problems at a [`Place`].
//!
//! To add a key, add a documented field to the struct of its section. [`schema`] lists the
//! attributes that a field can have.

pub(super) mod error;
pub(super) mod form;
pub(crate) mod json_schema;
pub(super) mod mistakes;
pub(super) mod nearest;
pub(super) mod place;
#[cfg(test)]
pub(super) mod reference;
pub(super) mod schema;
pub(crate) mod text;
pub(super) mod tree;
pub(super) mod typed;
pub(super) mod yaml;

pub(super) use self::error::Report;
pub(super) use self::form::{As, choice, form, text_form};
pub(super) use self::place::{Place, Problem};
