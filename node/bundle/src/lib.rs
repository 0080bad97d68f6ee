//! Bundles: OCI layouts that carry images to a registry without a network link.
//!
//! Everything here runs in the CLI, as a client of the registry API. The registry therefore applies
//! all its rules, and never parses a bundle.

mod contents;
pub mod create;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
pub mod import;
mod inventory;
mod layout;
pub mod limits;
mod retention;
mod signing;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use roadstead_client::error::CliError;
use roadstead_proto::{Digest, platform};
use roadstead_remote::image::TooDeep;
use roadstead_remote::{Client, Document};
use serde::Serialize;
use tokio::time::{Instant, sleep};

pub use self::create::output::Destination;
pub use self::create::selection::Selector;
pub use self::create::{Created, Creation, create};
pub use self::import::{Import, Imported, import};
pub use self::inventory::Inventory;
pub use self::layout::{Bundle, Inspection, Signature};
use self::limits::{MESSAGE_CHARS_MAX, THROTTLED_MAX};
pub use self::signing::{Signer, TrustedKeys};

/// Messages may quote a bundle, so they must pass through [`printable`].
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An argument, or a file that it names, is wrong.
    #[error("{0}")]
    Usage(String),
    /// The bundle is damaged, or cannot be read or written.
    #[error("{0}")]
    Bundle(String),
    /// The bundle is not signed with a trusted key.
    #[error("{0}")]
    Untrusted(String),
    #[error(transparent)]
    TooDeep(#[from] TooDeep),
    /// One image cannot be copied.
    #[error("{0}")]
    Image(String),
    #[error(transparent)]
    Registry(#[from] roadstead_remote::Error),
}

impl Error {
    fn in_file<E: Display>(path: &Path) -> impl Fn(E) -> Self {
        move |error| Self::Bundle(format!("{}: {error}", path.display()))
    }

    /// Returns why one image failed, or the error itself if every other image would fail too.
    async fn into_reason(self, client: &Client) -> Result<String, Self> {
        let is_fatal = match &self {
            Self::Image(_) | Self::TooDeep(_) => false,
            Self::Registry(error) if error.is_interruption() => !client.is_reachable().await,
            Self::Registry(error) => error.is_outage(),
            _ => true,
        };
        if is_fatal {
            return Err(self);
        }
        Ok(self.to_string())
    }
}

/// What a command did with an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Included,
    Imported,
    Unchanged,
    /// The registry's tag is newer than the bundle's, or has replaced this image.
    Kept,
    /// The receiver's retention has removed this push of the tag, or would.
    Expired,
    Failed,
}

/// An image in a command's report.
#[derive(Debug, Serialize)]
pub struct Row {
    pub name: String,
    pub digest: Option<Digest>,
    pub status: Status,
    /// Why it failed or may fail, why the image of a kept tag is not stored, or that expiry is a guess.
    pub reason: Option<String>,
    /// Why the registry's pull gate stops the image, or which tag shadows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull: Option<String>,
}

impl Row {
    fn new(name: &str, digest: Option<&Digest>, result: Result<Status, String>) -> Self {
        Self {
            name: printable(name),
            digest: digest.cloned(),
            status: *result.as_ref().unwrap_or(&Status::Failed),
            reason: result.err().as_deref().map(printable),
            pull: None,
        }
    }

    /// Notes the platforms that an included index omits on purpose.
    fn omitting(mut self, index: Option<&Document>) -> Self {
        if let Some(index) = index.filter(|it| !it.omitted.is_empty())
            && self.status == Status::Included
        {
            let platforms = platform::join(&index.omitted);
            self.reason = Some(printable(&match index.omits_everything() {
                true => format!("nobody can pull it, because it has only {platforms}"),
                false => format!("it omits {platforms}"),
            }));
        }
        self
    }

    /// Notes that the index lists manifests which its source did not have.
    fn lacking(mut self, absent: &[Digest]) -> Self {
        if let Some(first) = absent.first()
            && matches!(self.status, Status::Included | Status::Imported)
        {
            self.reason = Some(format!(
                "it lacks the platform {first}, so a registry refuses it unless it has that platform or \
                 `validation.manifests.indexes` allows this"
            ));
        }
        self
    }
}

/// Shortens text, and escapes the characters that would control a terminal.
pub fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars().take(MESSAGE_CHARS_MAX) {
        match character {
            '"' | '\'' | '\\' => escaped.push(character),
            _ => escaped.extend(character.escape_debug()),
        }
    }
    escaped
}

/// Repeats a request while the registry limits the client's rate.
async fn unthrottled<T, F>(request: impl Fn() -> F) -> Result<T, roadstead_remote::Error>
where
    F: Future<Output = Result<T, roadstead_remote::Error>>,
{
    let deadline = Instant::now() + THROTTLED_MAX;
    loop {
        match Box::pin(request()).await {
            Err(roadstead_remote::Error::Throttled(pause)) if Instant::now() + pause < deadline => {
                sleep(pause).await;
            }
            result => return result,
        }
    }
}

/// Reads a text file that an argument names. `-` is standard input.
fn read_text(path: &Path, bytes_max: u64) -> Result<String, Error> {
    let mut bytes = Vec::new();
    let mut read = |input: &mut dyn Read| input.take(bytes_max + 1).read_to_end(&mut bytes);
    let length = match path.to_str() {
        Some("-") => read(&mut std::io::stdin()),
        _ => File::open(path).and_then(|mut file| read(&mut file)),
    };
    let problem = match length {
        Ok(length) if length as u64 <= bytes_max => {
            return Ok(roadstead_config::text::decode(&bytes));
        }
        Ok(_) => format!("larger than {}", roadstead_base::format::size(bytes_max)),
        Err(error) => error.to_string(),
    };
    Err(Error::Usage(format!("{}: {problem}", path.display())))
}

impl From<Error> for CliError {
    fn from(error: Error) -> Self {
        let message = printable(&error.to_string());
        match error {
            Error::Usage(_) => Self::usage(message),
            Error::Bundle(_) | Error::TooDeep(_) | Error::Image(_) => Self::general(message),
            Error::Untrusted(_) => Self::refused(message),
            Error::Registry(error) => Self::of_registry(&error),
        }
    }
}
