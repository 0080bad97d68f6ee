//! Why a command failed.

/// A command's error message and exit code.
#[derive(Debug)]
pub(crate) struct CliError {
    // Empty if there is nothing to print.
    pub(crate) message: String,
    pub(crate) code: u8,
}

impl CliError {
    /// Creates an error for invalid usage.
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 2,
        }
    }

    /// Creates an error for an invalid configuration.
    pub(crate) fn config(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 3,
        }
    }

    /// Creates a general error, for a failure in the CLI itself.
    pub(crate) fn general(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 1,
        }
    }

    /// Creates the result of a command that completed and printed findings. Only the exit code is
    /// left to report.
    pub(crate) fn found() -> Self {
        Self {
            message: String::new(),
            code: 8,
        }
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// Returns whether the node could not be reached.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.code == 6
    }

    /// Returns whether the node reported that something does not exist.
    pub(crate) fn is_not_found(&self) -> bool {
        self.code == 5
    }

    /// Returns whether the node responded and refused the request.
    pub(crate) fn is_refused(&self) -> bool {
        self.code == 7
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 5,
        }
    }

    pub(crate) fn unreachable(message: String) -> Self {
        Self { message, code: 6 }
    }

    pub(crate) fn refused(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 7,
        }
    }
}
