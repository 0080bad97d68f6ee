//! Decides whether a job may use the SBOM of an earlier scan in place of the image's layers.

use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{read, scans};
use roadstead_proto::rpc::scans::{Lease, Scan, Summary};
use roadstead_proto::{Digest, Manifest};

use super::jobs::is_requested;

/// What a worker gets for a job, and what it must submit.
pub(super) struct Needs {
    /// Whether the repository needs an SBOM, even if the scanner would write the same again.
    pub(super) sbom: bool,
    pub(super) keeps_inventory: bool,
    pub(super) inventory: Option<Inventory>,
}

pub(super) struct Inventory {
    pub(super) repository: String,
    pub(super) blob: Digest,
}

pub(super) fn needs(view: &dyn View, lease: &Lease, row: &Scan) -> Result<Needs, Fault> {
    let (repository, digest) = (lease.repository.as_str(), lease.digest.as_str());
    let scanner = row.job.as_ref().and_then(scans::job_scanner);
    let is_own = |it: &&Summary| !it.sbom.is_empty() && scanner.is_none_or(|name| it.kind == name);
    let own = scans::verdicts(row).find(is_own);
    let sbom = own.map_or("", |it| &it.sbom);
    let mut needs = Needs {
        sbom: is_requested(row) || !view.has(&keys::manifest(repository, sbom))?,
        keeps_inventory: scanner.is_some(),
        inventory: None,
    };
    // A failed attempt may have been a requested one.
    let must_read_layers = is_requested(row) || !row.error.is_empty();
    if let Some(scanner) = scanner.filter(|_| !must_read_layers)
        && let Some((holder, manifest)) = scans::inventory(view, repository, digest, scanner)?
    {
        let body = read::manifest_body(view, &holder, &manifest)?;
        let manifest = Manifest::parse(&body, None).ok();
        let blob = manifest.and_then(|it| Some(it.layers().first()?.digest.clone()));
        // The repository's own may date from before an operator requested full scans.
        let required = scans::status(view)?.unwrap_or_default().required_generation;
        needs.sbom |= own.is_some_and(|it| it.generation < required);
        needs.inventory = blob.map(|blob| Inventory {
            repository: holder,
            blob,
        });
    }
    Ok(needs)
}
