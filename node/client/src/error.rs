//! Why a command failed.

/// A command's error message and exit code.
#[derive(Debug)]
pub struct CliError {
    // Empty if there is nothing to print.
    pub message: String,
    pub code: u8,
}

impl CliError {
    /// Creates an error for invalid usage.
    pub fn usage(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 2,
        }
    }

    /// Creates an error for an invalid configuration.
    pub fn config(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 3,
        }
    }

    /// Creates a general error, for a failure in the CLI itself.
    pub fn general(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 1,
        }
    }

    /// Creates the result of a command that completed and printed findings. Only the exit code is
    /// left to report.
    pub fn found() -> Self {
        Self {
            message: String::new(),
            code: 8,
        }
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns whether the node could not be reached.
    pub fn is_unreachable(&self) -> bool {
        self.code == 6
    }

    /// Returns whether the node reported that something does not exist.
    pub fn is_not_found(&self) -> bool {
        self.code == 5
    }

    /// Returns whether the node responded and refused the request.
    pub fn is_refused(&self) -> bool {
        self.code == 7
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 5,
        }
    }

    pub fn unreachable(message: String) -> Self {
        Self { message, code: 6 }
    }

    pub fn refused(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 7,
        }
    }
}

impl CliError {
    /// Converts an error that ends a command.
    pub fn of_registry(error: &roadstead_remote::Error) -> Self {
        match error {
            roadstead_remote::Error::Login(reason) if reason.contains("`trustedrealms`") => {
                let problem = reason.split(';').next().unwrap_or_default();
                Self::refused(format!(
                    "{problem}; only one in the registry's domain gets your credentials"
                ))
            }
            roadstead_remote::Error::Login(_) => Self::refused(format!(
                "{error}; run `roadstead login` again, or check --registry-user"
            )),
            _ if error.is_denied() => Self::refused(error.to_string()),
            _ if error.is_outage() => Self::unreachable(error.to_string()),
            _ => Self::general(error.to_string()),
        }
    }
}
