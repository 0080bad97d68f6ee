//! Writes the registry's content in the layout of CNCF Distribution.
//!
//! A node lists the content and the command line writes it, so the admin API cannot be used to
//! create files as the node's user.

mod conflict;
mod destination;
mod listing;

pub use self::destination::{Destination, Error};
pub use self::listing::list;
