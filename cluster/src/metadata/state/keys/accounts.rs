//! Keys of user accounts.

use roadstead_proto::rpc::state;

use super::{Key, Prefix, Table, counter, join};

/// Returns the key of the account of a user who has signed in.
pub fn account(user: &str) -> Key<state::Account> {
    Key::new(Table::Accounts, join([user]))
}

/// Returns the prefix of all accounts, which are ordered by user name.
pub fn all() -> Prefix<state::Account> {
    Prefix::whole(Table::Accounts)
}

/// Returns the key of the number of accounts.
pub fn count() -> Key<state::Counter> {
    counter("accounts")
}

/// Returns the key of the Unix time of the last upgrade or failover.
pub fn grace_start() -> Key<state::Counter> {
    counter("accounts_grace_start")
}
