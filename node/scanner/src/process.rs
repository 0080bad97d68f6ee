//! Runs a program whose output and lifetime are not trusted.

use std::io;
use std::process::Stdio;

use roadstead_gate::vulnerabilities::REPORT_BYTES_MAX;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::process::Command;

use crate::limits::ERROR_BYTES_MAX;

/// Kills a process group when it is dropped, so that a hung program leaves no children.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }
}

/// Returns the standard output of a program that succeeds. Dropping the future kills the program.
pub(crate) async fn output(name: &str, command: &mut Command) -> Result<Vec<u8>, String> {
    let mut content = Vec::new();
    write_output(name, command, &mut content, REPORT_BYTES_MAX).await?;
    Ok(content)
}

/// Like [`output`], but writes at most `limit` bytes to `sink`, and returns the end of the log.
pub(crate) async fn write_output(
    name: &str,
    command: &mut Command,
    sink: &mut (impl AsyncWrite + Unpin),
    limit: u64,
) -> Result<String, String> {
    let failed = |error: io::Error| format!("cannot run {name}: {error}");
    command.stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.process_group(0).spawn().map_err(failed)?;
    let mut group = Group(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
    let (Some(stdout), Some(stderr)) = (child.stdout.take(), child.stderr.take()) else {
        return Err(failed(io::ErrorKind::BrokenPipe.into()));
    };
    let content = async {
        let copied = tokio::io::copy(&mut stdout.take(limit + 1), sink).await;
        if copied.map_err(crate::workspace::failed)? > limit {
            return Err(format!(
                "the output of {name} is larger than {} MiB",
                limit >> 20
            ));
        }
        Ok(())
    };
    let ((), errors) = tokio::try_join!(content, async { tail(stderr).await.map_err(failed) })?;
    let status = child.wait().await.map_err(failed)?;
    // The ID may now be reused.
    group.0 = None;
    let errors = String::from_utf8_lossy(&errors);
    let errors = console::strip_ansi_codes(&errors);
    if status.success() {
        return Ok(errors.into_owned());
    }
    Err(format!("{name} failed ({status}): {}", errors.trim())
        .trim_end_matches([':', ' '])
        .to_owned())
}

async fn tail(mut source: impl AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let mut tail = Vec::with_capacity(2 * ERROR_BYTES_MAX);
    while source.read_buf(&mut tail).await? > 0 {
        tail.drain(..tail.len().saturating_sub(ERROR_BYTES_MAX));
    }
    Ok(tail)
}
