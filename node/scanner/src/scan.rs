//! Scans the image of one job, from its inventory where that finds the same as its layers.

use std::path::Path;

use futures::future::try_join;
use roadstead_gate::scan_queue::protocol::Job;
use roadstead_gate::vulnerabilities::REPORT_BYTES_MAX;
use tokio::fs;
use tokio::time::{Instant, timeout_at};

use crate::client::Outcome;
use crate::inventory::{Inventory, Stamp};
use crate::layers::Contents;
use crate::program::Scanned;
use crate::{Worker, image, inventory, layers, program, workspace};

impl Worker {
    /// Returns the report, or the outcome of a job that has none.
    pub(crate) async fn scan(&self, job: &Job) -> Result<Outcome, Outcome> {
        let directory = self.workspace.directory().map_err(Outcome::Postponed)?;
        let directory = directory.path();
        let stored = timeout_at(self.deadline(), self.stored_inventory(job, directory)).await;
        let (mut needs_sbom, stored) = (job.needs_sbom, stored.unwrap_or_default());
        match stored {
            // An earlier release may have stamped such an inventory as complete.
            Some((inventory, stamp)) if stamp.is_complete && !inventory.may_have_modules() => {
                if let Some(scanned) = self.rescan(job, &inventory, &stamp).await {
                    let sbom = Some(inventory.undated());
                    return Ok(outcome(job, scanned, sbom, &stamp, needs_sbom));
                }
                needs_sbom = true;
            }
            // A new one would be no better.
            Some(_) => {}
            None => needs_sbom |= job.keeps_inventory,
        }
        let (mut scanned, contents) = Box::pin(self.scan_layers(job, directory)).await?;
        let mut stamp = Stamp {
            contents,
            unchecked: inventory::unchecked(&scanned.report),
            ..Stamp::default()
        };
        let mut sbom = scanned.sbom.take();
        if let Some(sbom) = sbom.as_mut().filter(|_| job.keeps_inventory && needs_sbom) {
            self.finish_stamp(job, directory, &scanned, sbom, &mut stamp)
                .await;
            sbom.set_stamp(&stamp);
        }
        Ok(outcome(job, scanned, sbom, &stamp, needs_sbom))
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.settings.timeout
    }

    /// Returns the job's inventory, if it can be read and this scanner would write the same.
    async fn stored_inventory(&self, job: &Job, directory: &Path) -> Option<(Inventory, Stamp)> {
        let (blob, path) = (job.inventory.as_ref()?, directory.join("inventory"));
        let size = self.client.download(Some(job), blob, &path, 0).await;
        size.ok().filter(|it| *it <= REPORT_BYTES_MAX)?;
        let inventory = Inventory::parse(&fs::read(path).await.ok()?)?;
        let stamp = inventory.stamp(&self.program.origin().await.ok()?)?;
        Some((inventory, stamp))
    }

    /// A failure only costs a full scan.
    async fn rescan(&self, job: &Job, inventory: &Inventory, stamp: &Stamp) -> Option<Scanned> {
        let directory = self.workspace.directory().ok()?;
        let scanning = self
            .program
            .rescan(directory.path(), inventory.input(stamp));
        let scanned = timeout_at(self.deadline(), scanning).await;
        let scanned = scanned.unwrap_or_else(|_| Err(self.late("scan")));
        let (repository, digest) = (&job.repository, job.digest.as_str());
        scanned
            .inspect_err(|reason| tracing::warn!(repository, digest, reason, "cannot scan an SBOM"))
            .ok()
    }

    /// Scans the new inventory once, because no list of exceptions covers every scanner and system.
    async fn finish_stamp(
        &self,
        job: &Job,
        directory: &Path,
        full: &Scanned,
        inventory: &Inventory,
        stamp: &mut Stamp,
    ) {
        let origin = self.program.origin().await;
        let is_candidate = origin.is_ok()
            && !full.is_sbom_reduced
            && !inventory.has_nameless_packages()
            && !inventory.has_derived_system(&full.report)
            && !inventory::has_extended_support(&full.report)
            && !inventory.may_have_modules()
            && !inventory.may_have_owned_libraries()
            && (!inventory.is_alpine() || self.program.follows_alpine_release(directory).await);
        stamp.origin = origin.unwrap_or_default();
        if is_candidate && let Some(again) = self.rescan(job, inventory, stamp).await {
            stamp.is_complete = again.fingerprint == full.fingerprint;
        }
    }

    async fn scan_layers(
        &self,
        job: &Job,
        directory: &Path,
    ) -> Result<(Scanned, Contents), Outcome> {
        let (deadline, layout) = (self.deadline(), directory.join(image::NAME));
        let downloaded = timeout_at(deadline, image::download(&self.client, job, &layout)).await;
        downloaded.map_err(|_| Outcome::Postponed(self.late("download")))??;
        let lists_packages = job.needs_sbom || job.keeps_inventory;
        let inspecting = async { layers::inspect(layout).await.map_err(workspace::failed) };
        let scanning = try_join(self.program.scan(directory, lists_packages), inspecting);
        let scanned = timeout_at(deadline, scanning).await;
        match scanned.unwrap_or_else(|_| Err(self.late("scan"))) {
            Ok(scanned) => Ok(scanned),
            Err(reason) if program::lacks_database(&reason) => Err(Outcome::Postponed(reason)),
            Err(reason) => Err(Outcome::Failed(reason)),
        }
    }

    fn late(&self, step: &str) -> String {
        let limit = humantime::format_duration(self.settings.timeout);
        format!("the {step} did not finish within {limit}")
    }
}

fn outcome(
    job: &Job,
    scanned: Scanned,
    sbom: Option<Inventory>,
    stamp: &Stamp,
    submits_sbom: bool,
) -> Outcome {
    let lacks_packages = stamp.contents.has_conda
        || sbom.as_ref().is_some_and(|sbom| {
            sbom.lacks_packages() || sbom.has_unchecked_packages(&stamp.unchecked)
        });
    let name = format!("{}@{}", job.repository, job.digest);
    let sbom = sbom.filter(|_| submits_sbom).map(|it| it.named(&name));
    Outcome::Report {
        report_bytes: scanned.report.len(),
        body: [scanned.report, sbom.unwrap_or_default()].concat().into(),
        lacks_packages,
        has_read_layers: scanned.has_read_layers,
    }
}
