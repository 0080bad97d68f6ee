//! The pages on which people sign in and manage their own credentials.

pub(super) mod cli_login;
pub(super) mod password;
pub(super) mod sign_in;
pub(super) mod tokens;
