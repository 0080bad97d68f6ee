//! Deletes repositories through the CLI, as an operator would.

use roadstead_tests::process;

/// The CLI exit code for an unknown repository, which has had no push since its last deletion.
const EXIT_NOT_FOUND: i32 = 5;

/// The outcome of a deletion.
#[derive(Debug)]
pub(super) enum Deletion {
    Done,
    /// The command failed, presumably because the registry was down.
    Failed(String),
    SpawnFailed(String),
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
            Err(error) => return Deletion::SpawnFailed(error.to_string()),
        };
        match output.status.code() {
            Some(0 | EXIT_NOT_FOUND) => Deletion::Done,
            _ => Deletion::Failed(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }
}
