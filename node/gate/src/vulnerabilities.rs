//! Reads Trivy and Grype JSON reports and SBOMs, from referrers and from scanners.
//!
//! Anyone who can push can attach a report, so its size and every field are untrusted.

mod attestation;
mod end_of_life;
mod folding;
mod formats;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzing;
mod limits;
mod report;
mod sbom;
mod summary;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use roadstead_base::error::{RegistryError, with_causes};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::boxed;
use roadstead_proto::{Digest, Manifest, Reference, RepositoryName};
use roadstead_registry::Registry;
use tokio::sync::Semaphore;

pub(crate) use self::end_of_life::end_of_life_start;
pub use self::formats::SUSE_ADVISORY;
use self::formats::parse;
pub use self::limits::REPORT_BYTES_MAX;
use self::limits::{CONCURRENT_REPORTS_MAX, MANIFEST_BYTES_MAX, SBOM_BYTES_MAX};
pub use self::report::*;
pub use self::sbom::Packages;
pub use self::summary::{Recording, summarize};

/// Why a report cannot be shown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Notice {
    #[error("The report is larger than {} MiB. Download it with oras pull.", REPORT_BYTES_MAX >> 20)]
    TooLarge,
    #[error("The report is malformed at line {line}, column {column}.")]
    Malformed { line: usize, column: usize },
    #[error("The attachment is not a single Trivy or Grype report in JSON format.")]
    UnknownFormat,
    #[error("The report cannot be read: {0}.")]
    Unreadable(String),
}

impl From<RegistryError> for Notice {
    fn from(error: RegistryError) -> Self {
        tracing::warn!(
            error = with_causes(&error),
            "cannot read a vulnerability report"
        );
        Self::Unreadable(error.to_string())
    }
}

/// Whether a referrer of this type is a report. No standard names the types.
pub fn is_report(artifact_type: &str) -> bool {
    let name = artifact_type.to_ascii_lowercase();
    let has_any = |words: &[&str]| words.iter().any(|word| name.contains(word));
    has_any(&["trivy", "grype"]) && !has_any(&["sbom", "spdx", "cyclonedx", "sarif"])
}

/// Reads and parses the report in the manifest `referrer`.
#[boxed]
pub async fn load(
    registry: &Registry,
    repository: &RepositoryName,
    referrer: &Digest,
) -> Result<Report, Notice> {
    let file = Box::pin(read(registry, repository, referrer));
    let mut report = load_with(file, |bytes| parse(&bytes)).await??;
    report.add_end_of_life();
    report.count_once();
    (report.distinct, report.details, report.sources) = Default::default();
    Ok(report)
}

/// Reads the packages of an SBOM, or of the one in an attestation, if they can be shown.
#[boxed]
pub async fn load_sbom(
    registry: &Registry,
    repository: &RepositoryName,
    blob: &Digest,
    is_attested: bool,
) -> Option<Packages> {
    let parse = move |file: Option<Bytes>| match is_attested {
        true => sbom::parse(&attestation::predicate(file?)?),
        false => sbom::parse(&file?),
    };
    let file = Box::pin(read_sbom(registry, repository, blob));
    load_with(file, parse).await.ok()?
}

/// Reads the predicate of an attestation, unless that is malformed or too large.
#[boxed]
pub async fn load_predicate(
    registry: &Registry,
    repository: &RepositoryName,
    blob: &Digest,
) -> Result<Option<Bytes>, RegistryError> {
    // The copy releases the rest of the attestation.
    let extract =
        |file: Option<Bytes>| Some(Bytes::copy_from_slice(&attestation::predicate(file?)?));
    let file = Box::pin(read_sbom(registry, repository, blob));
    match load_with(file, extract).await {
        // A cache has yet to fetch it.
        Err(RegistryError::BlobUnknown(_)) => Ok(None),
        loaded => loaded,
    }
}

/// Reads and parses a file in one of the slots that bound the memory of all such files.
async fn load_with<F: Send + 'static, T: Send + 'static, E: From<RegistryError>>(
    file: impl Future<Output = Result<F, E>>,
    parse: impl FnOnce(F) -> T + Send + 'static,
) -> Result<T, E> {
    static SLOTS: Semaphore = Semaphore::const_new(CONCURRENT_REPORTS_MAX);
    let slot = SLOTS.acquire().await;
    let file = file.await?;
    let parsing = spawn_blocking(move || {
        let _slot = slot;
        parse(file)
    });
    let parsed = parsing.await;
    Ok(parsed.map_err(|error| RegistryError::Internal(error.into()))?)
}

/// Returns `None` if the file is too large.
async fn read_sbom(
    registry: &Registry,
    repository: &RepositoryName,
    blob: &Digest,
) -> Result<Option<Bytes>, RegistryError> {
    let (bytes, size) = registry.read_blob(repository, blob, SBOM_BYTES_MAX).await?;
    Ok((size <= SBOM_BYTES_MAX).then_some(bytes))
}

async fn read(
    registry: &Registry,
    repository: &RepositoryName,
    referrer: &Digest,
) -> Result<Bytes, Notice> {
    let reference = Reference::Digest(referrer.clone());
    let stored = registry
        .manifest(repository, &reference, MANIFEST_BYTES_MAX)
        .await?;
    let manifest = Manifest::parse(&stored.body, None).map_err(|_| Notice::UnknownFormat)?;
    let [layer] = manifest.layers() else {
        return Err(Notice::UnknownFormat);
    };
    if layer.size > REPORT_BYTES_MAX {
        return Err(Notice::TooLarge);
    }
    let (bytes, size) = registry
        .read_blob(repository, &layer.digest, REPORT_BYTES_MAX)
        .await?;
    if size > REPORT_BYTES_MAX {
        return Err(Notice::TooLarge);
    }
    Ok(bytes)
}
