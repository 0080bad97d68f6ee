//! `roadstead htpasswd`: creates an entry for the file in `auth.htpasswd.path`.

use std::io::{self, IsTerminal, Read};

use roadstead_config::text::secret_line;

use crate::connection::remote::{CliError, print};

const COST: u32 = 10;
/// bcrypt ignores any further bytes.
const PASSWORD_BYTES_MAX: usize = 72;
const INPUT_BYTES_MAX: u64 = 1024;

pub(crate) fn run(user: &str) -> Result<(), CliError> {
    if io::stdin().is_terminal() {
        return Err(CliError::usage(
            "a terminal would display the password; pass it through a pipe or redirect a file",
        ));
    }
    let input = io::read_to_string(io::stdin().take(INPUT_BYTES_MAX))
        .map_err(|error| CliError::general(format!("failed to read the password: {error}")))?;
    print(&entry(user, &input)?)
}

pub(crate) fn entry(user: &str, input: &str) -> Result<String, CliError> {
    let is_reserved = |c: char| c == ':' || c.is_whitespace() || c.is_control();
    if user.is_empty()
        || user.starts_with('#')
        || user.starts_with("robot+")
        || user.contains(is_reserved)
    {
        return Err(CliError::usage(
            "the user name must not be empty, start with '#' or 'robot+', or contain ':' or spaces",
        ));
    }
    let hash = bcrypt::hash(password(input)?, COST)
        .map_err(|error| CliError::general(format!("failed to hash the password: {error}")))?;
    Ok(format!("{user}:{hash}"))
}

/// Returns the password in what was read from standard input.
pub(crate) fn password(input: &str) -> Result<&str, CliError> {
    let password = secret_line(input);
    if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) || password.contains(char::is_control) {
        return Err(CliError::usage(format!(
            "the password on standard input must be one line of 1 to {PASSWORD_BYTES_MAX} bytes"
        )));
    }
    Ok(password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_endings_and_byte_order_marks_are_not_part_of_the_password() {
        for input in [" pä ss ", "\u{feff} pä ss \r\n"] {
            let entry = entry("alice", input).unwrap();
            assert!(bcrypt::verify(" pä ss ", entry.strip_prefix("alice:").unwrap()).unwrap());
        }
    }

    #[test]
    fn invalid_names_and_passwords_are_rejected() {
        for user in ["", "#a", "robot+a", "a:b", "a\nb"] {
            assert!(entry(user, "secret").is_err(), "{user:?}");
        }
        for password in ["\n", "a\nb", &"x".repeat(73)] {
            assert!(entry("alice", password).is_err(), "{password:?}");
        }
    }
}
