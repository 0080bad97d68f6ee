//! Calls the new generic functions and trait methods.

use std::error::Error;
use std::io;
use std::time::Duration;

use roadstead_cluster::metadata::carry::Amendment;
use roadstead_cluster::metadata::{Fault, Reach, Table, View, imported, project_events};
use roadstead_cluster::{
    LatencyObserver, Metadata, Passed, Replay, conditions, read, scans, trash, usage,
};
use roadstead_storage::{BlobStore, BlobWriter, ObjectKey, Result as Stored};

async fn share_a_barrier(metadata: &Metadata) -> Result<(), Box<dyn Error>> {
    let query = |view: &dyn View| read::tag(view, "app", "latest");
    let (first, passed) = Passed::record(metadata.read(query)).await;
    let second = passed.reuse(metadata.read(query)).await?;
    Ok(())
}

fn browse(view: &dyn View) -> Result<(), Fault> {
    let reach = Reach::of(["shop/**"]);
    let (rows, next) = reach.page(view, (Table::Tags, &[]), &[], 10)?;
    reach.for_each(view, (Table::Tags, &[]), |key, value| Ok(()))?;
    let last: Vec<(Vec<u8>, Vec<u8>)> = view.scan_back(Table::Tags, b"a", b"z", 1)?;
    scans::for_each_scan_in(view, &reach, |repository, digest, scan| {
        for verdict in scans::verdicts(&scan) {
            let aliases: Vec<(&str, &str)> = scans::aliases(verdict).collect();
            scans::for_each_finding(verdict, |id, severity, is_fixable: bool| {});
        }
        Ok(())
    })?;
    trash::walk(view, None, true, |entry| Ok(trash::Next::Stop))?;
    let since: Option<u64> = project_events::since(view)?;
    let robot: Option<String> = imported::robot_of(view, "robot$shop+ci")?;
    let is_withdrawn: bool = imported::is_withdrawn(view, imported::HASH_PREFIX)?;
    let of_image = usage::image_excess(view, "shop/web", &[("digest", 1)])?;
    let of_upload = usage::upload_excess(view, "shop/web", "digest", 1)?;
    Ok(())
}

fn amend(replay: &Replay, later: &dyn View) -> io::Result<Vec<String>> {
    replay.amend(|amendment: &mut Amendment<'_>| amendment.carry_trust(later))
}

fn report(observer: &dyn LatencyObserver) {
    observer.apply(Duration::ZERO);
    conditions::update_report(|report| report.is_read_only = true);
    conditions::set_certificates("setting", true, &[]);
    let [trivy, grype] = scans::SCANNERS;
}

async fn release(
    store: &dyn BlobStore,
    writer: &mut dyn BlobWriter,
    keys: &[ObjectKey],
) -> Stored<()> {
    writer.yield_memory().await?;
    store.delete_finished(keys).await.into_iter().collect()
}
