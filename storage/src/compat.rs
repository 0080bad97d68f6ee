//! Public names of earlier releases. New code uses the current names.

pub use crate::faulty::InjectedError as Failure;
