//! Credentials from the configuration or from a Docker credential helper.

use std::io;
use std::path::Path;
use std::process::Stdio;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::HeaderValue;
use roadstead_config::Login;
use serde::Deserialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::Error;
use crate::limits::{HELPER_TIMEOUT, SMALL_BYTES_MAX};

/// What a helper prints if it has no entry for a host.
const NOT_FOUND: &[u8] = b"credentials not found";

pub(crate) struct Credentials {
    login: Login,
    from_helper: Mutex<Option<(Instant, Option<HeaderValue>)>>,
}

#[derive(Deserialize)]
struct HelperOutput {
    #[serde(alias = "Username")]
    username: String,
    #[serde(alias = "Secret")]
    secret: String,
}

impl Credentials {
    pub(crate) fn new(login: Login) -> Self {
        Self {
            login,
            from_helper: Mutex::new(None),
        }
    }

    /// The Basic `Authorization` header for `host`: the registry or its token server.
    pub(crate) async fn header(&self, host: &str) -> Result<Option<HeaderValue>, Error> {
        let (command, lifetime) = match &self.login {
            Login::Anonymous => return Ok(None),
            Login::Password { username, password } => return basic(username, password).map(Some),
            Login::Locked(reason) => return Err(Error::Login(reason.clone())),
            Login::Helper { command, lifetime } => (command, *lifetime),
        };
        let mut cached = self.from_helper.lock().await;
        if let Some((_, header)) = cached.as_ref().filter(|(at, _)| at.elapsed() < lifetime) {
            return Ok(header.clone());
        }
        let output = timeout(HELPER_TIMEOUT, run_helper(command, host)).await;
        let output = output
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|error| {
                Error::Login(format!(
                    "credential helper {} failed: {error}",
                    command.display()
                ))
            })?;
        let header = output
            .map(|it| basic(&it.username, &it.secret))
            .transpose()?;
        *cached = Some((Instant::now(), header.clone()));
        Ok(header)
    }

    /// Discards a helper's result from before `since`, so that concurrent requests that were
    /// refused share one new run.
    pub(crate) async fn discard(&self, since: Instant) {
        let mut cached = self.from_helper.lock().await;
        cached.take_if(|(at, _)| *at < since);
    }
}

async fn run_helper(command: &Path, host: &str) -> io::Result<Option<HelperOutput>> {
    let mut child = Command::new(command)
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // A helper may exit without reading its input.
        let _ = stdin.write_all(host.as_bytes()).await;
    }
    let mut output = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        stdout
            .take(SMALL_BYTES_MAX as u64)
            .read_to_end(&mut output)
            .await?;
    }
    let status = child.wait().await?;
    if output.starts_with(NOT_FOUND) {
        return Ok(None);
    } else if !status.success() {
        return Err(io::Error::other(status.to_string()));
    }
    // The parser's message could quote the secret.
    serde_json::from_slice(&output)
        .map_err(|_| io::Error::other("expected JSON with Username and Secret"))
}

fn basic(username: &str, password: &str) -> Result<HeaderValue, Error> {
    secret_header(format!(
        "Basic {}",
        STANDARD.encode(format!("{username}:{password}"))
    ))
}

pub(crate) fn secret_header(text: String) -> Result<HeaderValue, Error> {
    let mut value = HeaderValue::try_from(text).map_err(Error::invalid)?;
    value.set_sensitive(true);
    Ok(value)
}
