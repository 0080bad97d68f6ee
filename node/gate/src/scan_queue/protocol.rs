//! What workers and the registry exchange under `/api/v1/scanner/`.
//!
//! Every request has the secret as its bearer token, and its arguments in the query.
//!
//! | Request | Arguments | Response |
//! |---|---|---|
//! | `POST jobs` | `scanner`, `database`, `lease_ms`, `accepts_retry`, `immediate`, `revision` | [`Offer`] |
//! | `PUT fault` | `scanner`, `reason` | Nothing. The worker has paused, because its scanner is broken |
//! | `PUT update` | `scanner`, `reason` | Nothing. The worker's database is current, or its updates keep failing for `reason` |
//! | `GET databases` | | A list of [`Database`] |
//! | `GET database` | `blob` | The blob |
//!
//! These also name a job with `repository`, `digest` and `lease`, and fail with 409 once its lease
//! has ended:
//!
//! | Request | Arguments | Effect |
//! |---|---|---|
//! | `GET blob` | `blob` | Returns a blob of the image, or its inventory |
//! | `PUT lease` | `scanner`, `lease_ms` | Renews the lease, or releases it if `lease_ms` is 0 |
//! | `PUT report` | `report_bytes`, `lacks_packages` | Finishes the job. The body is the report, then the SBOM |
//! | `PUT failure` | `reason`, `postponed` | Fails the job, or postpones it if the image is not at fault |
//! | `PUT not-image` | | Finishes the job of a manifest that cannot run |

use roadstead_proto::{Descriptor, Digest, RepositoryName};
use serde::{Deserialize, Serialize};

use super::limits::REASON_CHARS_MAX;

/// The message of the response to a request whose lease has ended.
pub const LEASE_ENDED: &str = "the lease has ended";

/// The response to a request for a job.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Offer {
    pub job: Option<Job>,
    /// Set if the worker gets no jobs because another one has this newer database.
    pub newer_database_unix_ms: Option<u64>,
    /// Set if the worker must check for a database first, and then send this as `revision`.
    pub revision: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Job {
    pub repository: String,
    pub digest: Digest,
    pub lease: u64,
    pub layers: Vec<Descriptor>,
    /// Absent if the config has the media type of an image's.
    #[serde(default)]
    pub foreign_config: Option<Descriptor>,
    /// Whether the manifest runs only if its config lists the layers.
    #[serde(default)]
    pub is_ambiguous: bool,
    pub needs_sbom: bool,
    /// Whether the SBOM of a full scan is kept for this scanner's rescans.
    #[serde(default)]
    pub keeps_inventory: bool,
    /// The blob of such an SBOM. Absent if the image must be scanned in full.
    #[serde(default)]
    pub inventory: Option<Digest>,
    /// Whether the previous attempt failed.
    pub is_retry: bool,
}

/// A file of a vulnerability database that is mirrored in the registry.
#[derive(Debug, Serialize, Deserialize)]
pub struct Database {
    pub repository: String,
    pub layer: Descriptor,
}

impl Database {
    pub(crate) fn new(repository: &RepositoryName, layer: &Descriptor) -> Self {
        Self {
            repository: repository.to_string(),
            layer: layer.clone(),
        }
    }
}

/// Returns the reason for a failure as one short line. Scanners end their messages with the cause,
/// so a long one loses its middle.
pub fn reason(text: &str) -> String {
    let words = text.split(|it: char| it.is_whitespace() || it.is_control());
    let line = Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ");
    let mut characters = Vec::from_iter(line.chars());
    if characters.len() > REASON_CHARS_MAX {
        let (head, tail) = (REASON_CHARS_MAX / 4, REASON_CHARS_MAX * 3 / 4 - 1);
        characters.splice(head..characters.len() - tail, ['…']);
    }
    if characters.is_empty() {
        return "the scanner gave no reason".to_owned();
    }
    String::from_iter(characters)
}
