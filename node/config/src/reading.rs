//! Reads a file into structs that derive `Deserialize` and `JsonSchema`.
//!
//! [`yaml`] parses the text into a [`tree`], which keeps the spelling and the line of each value.
//! [`typed`] compares the tree with the [`schema`] of a struct, and passes the values to serde. The
//! caller then checks the keys that depend on each other, and reports problems at a [`Place`].
//!
//! To add a key, add a documented field to the struct of its section. [`schema`] lists the
//! attributes that a field can have.

pub(crate) mod error;
pub(crate) mod form;
pub(crate) mod json_schema;
pub(crate) mod mistakes;
pub(crate) mod nearest;
pub(crate) mod place;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod reference;
pub(crate) mod schema;
pub mod text;
pub(crate) mod tree;
pub(crate) mod typed;
pub(crate) mod yaml;

pub(crate) use self::error::Report;
pub(crate) use self::form::{As, choice, form, text_form};
pub(crate) use self::place::{Place, Problem};
