//! Keys of user accounts.

use roadstead_proto::rpc::state;

use super::{Key, Prefix, Table, counter, join};

/// The account of a user who has signed in.
pub fn account(user: &str) -> Key<state::Account> {
    Key::new(Table::Accounts, join([user]))
}

/// All accounts, by user name.
pub fn all() -> Prefix<state::Account> {
    Prefix::whole(Table::Accounts)
}

/// The number of accounts.
pub fn count() -> Key<state::Counter> {
    counter("accounts")
}
