//! Deletes repositories through the CLI, as an operator would.

use roadstead_tests::process;

/// The CLI exit code for an unknown repository, which has had no push since its last deletion.
const NOT_THERE: i32 = 5;

/// The outcome of a deletion.
#[derive(Debug)]
pub(super) enum Deletion {
    Done,
    /// The command failed, presumably because the registry was down.
    Unanswered(String),
    Refused(String),
}

/// Runs `roadstead repository delete`.
#[derive(Debug)]
pub(super) struct Deleter {
    /// The address of the admin API.
    pub(super) address: String,
}

impl Deleter {
    pub(super) fn delete(&self, name: &str) -> Deletion {
        let mut command = process::command();
        command.args(["repository", "delete", name, "--yes"]);
        command.args(["--address", &self.address]);
        let output = match command.output() {
            Ok(output) => output,
            Err(error) => return Deletion::Refused(error.to_string()),
        };
        match output.status.code() {
            Some(0 | NOT_THERE) => Deletion::Done,
            _ => Deletion::Unanswered(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }
}
