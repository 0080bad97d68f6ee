//! The metadata archive and `cluster restore --from-store`. `make stores` also runs `load` on
//! object stores, and tests nodes without a data directory.

mod damage;
mod fixture;
mod load;
mod ownership;
mod restore;
mod writing;
