//! Yes-or-no questions for an operator at a terminal.

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::Path;

use clap::Args;
use roadstead_base::runtime::task::spawn_blocking;

use crate::connection::remote::CliError;

/// The flag of a command that deletes something which cannot be restored.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Confirmation {
    /// Do not ask for confirmation on a terminal before deleting.
    #[arg(long)]
    yes: bool,
}

impl Confirmation {
    /// Returns whether there is someone to ask. Scripts continue without `--yes`.
    pub(crate) fn is_needed(self) -> bool {
        !self.yes && is_interactive()
    }

    /// Asks if that is needed, and fails if the operator declines.
    pub(crate) async fn ask(self, question: &str) -> Result<(), CliError> {
        if !self.is_needed() {
            return Ok(());
        }
        let question = format!("{question} This cannot be undone.");
        // Waiting for input must not block the connection's keepalive.
        let answer = spawn_blocking(move || require(false, &question)).await;
        answer.map_err(|error| CliError::general(error.to_string()))?
    }
}

/// Returns whether standard input and standard error are both terminals.
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Prompts on standard error. Any input other than `y` or `yes` declines, and so does a terminal
/// error.
pub(crate) fn confirm(question: &str) -> bool {
    let (mut error, mut answer) = (io::stderr(), String::new());
    let asked = write!(error, "{question} [y/N] ").and_then(|()| error.flush());
    let answered = asked.and_then(|()| io::stdin().lock().read_line(&mut answer));
    answered.is_ok() && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

/// Prompts unless `--yes` was passed. Fails if the operator declines or there is no terminal.
pub(crate) fn require(is_confirmed: bool, question: &str) -> Result<(), CliError> {
    if is_confirmed || is_interactive() && confirm(question) {
        Ok(())
    } else if is_interactive() {
        Err(CliError::general("nothing was changed"))
    } else {
        Err(CliError::usage(
            "cannot prompt for confirmation without a terminal; pass `--yes` to continue",
        ))
    }
}

/// Asks before an output replaces a file of another kind, which may be the only copy of a configuration.
/// Fails if the operator declines or there is no terminal.
pub(crate) fn require_to_replace(path: &Path, kind: &str) -> Result<(), CliError> {
    let problem = format!("{} exists and is not {kind}", path.display());
    if is_interactive() {
        require(false, &format!("{problem}. Replace it?"))
    } else {
        Err(CliError::usage(format!(
            "{problem}; remove it, or name another file"
        )))
    }
}
