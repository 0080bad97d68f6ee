//! Admin calls for garbage collection: status, run, pause, resume and explain.

use std::collections::HashMap;

use roadstead_base::error::RegistryError;
pub(crate) use roadstead_base::error::status;
use roadstead_cluster::metadata::content::digests;
use roadstead_cluster::metadata::{View, untagged_age_ms};
use roadstead_cluster::{garbage, image, milliseconds, read, trash};
use roadstead_maintenance::gc::limits::BACKLOG_COUNTED;
use roadstead_maintenance::gc::{Policy, Run, Running, SweepReport};
use roadstead_proto::rpc::admin::administration_client::AdministrationClient;
use roadstead_proto::rpc::admin::{
    Backlog, BlobRecord, CollectionProgress, CollectionStatus, Explanation,
    GetCollectionStatusRequest, Kept, RunCollectionRequest, Sweep,
};
use roadstead_proto::rpc::state::Caller;
use roadstead_registry::manifests::image_deletion::ShortDigest;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tonic::{Request, Status};

use crate::Tools;
use crate::events::{EventSender, Events, events};
use crate::gateway::forward;
use crate::limits::{EXPLANATION_ITEMS_MAX, LEADER_STATUS_TIMEOUT, PROGRESS_INTERVAL};

pub(crate) async fn status(tools: &Tools) -> Result<CollectionStatus, Status> {
    let status = tools.collector.status().await?;
    let (waits, settings) = (status.waits, status.settings);
    let backlog = waits.backlog;
    let since = |time_ms| waits.now_ms.saturating_sub(time_ms);
    Ok(CollectionStatus {
        leader: None,
        keeps_versions: tools.verifier.tools.store.keeps_versions(),
        is_leader: status.is_leader,
        is_paused: waits.is_paused,
        is_read_only: status.is_read_only,
        alarm: status.alarm.unwrap_or_default(),
        phase: status.phase.to_owned(),
        rate: u64::from(status.rate),
        pace: f64::from(status.rate),
        backlog: Some(Backlog {
            links: backlog.links.count,
            objects: backlog.objects.count,
            manifests: backlog.manifests.count,
            oldest_object_age_ms: backlog.objects.oldest_ms.map(since),
            oldest_link_overdue_ms: backlog.links.oldest_ms.map(since),
            counted_up_to: BACKLOG_COUNTED as u64,
        }),
        collected: Some(status.counts),
        last_sweep: status.swept.as_ref().map(sweep),
        grace_ms: settings.grace_ms,
        reading_delay_ms: read::reading_delay_ms(&settings).unwrap_or_default(),
        backup_retention_ms: settings.backup_retention_ms,
        upload_age_ms: settings.upload_age_ms.unwrap_or_default(),
        untagged_age_ms: untagged_age_ms(&settings),
        untagged_repositories: settings
            .untagged
            .map(|untagged| untagged.repositories)
            .unwrap_or_default(),
    })
}

/// Returns the status of the leader, if that is another node and it responds in time.
pub(crate) async fn leader_status(tools: &Tools) -> Option<CollectionStatus> {
    let fetch = async {
        let leader = tools.metadata.connect_to_leader().await.ok()??;
        let mut request = Request::new(GetCollectionStatusRequest {});
        forward::put_caller(request.metadata_mut(), &Caller::default());
        let mut client = AdministrationClient::new(leader);
        client.get_collection_status(request).await.ok()
    };
    let status = timeout(tools.metadata.allow(LEADER_STATUS_TIMEOUT), fetch)
        .await
        .ok()??;
    Some(status.into_inner()).filter(|status| status.is_leader)
}

fn sweep(swept: &SweepReport) -> Sweep {
    Sweep {
        started_at_unix_ms: swept.started_at_unix_ms,
        duration_ms: milliseconds(swept.duration),
        objects: swept.objects,
        orphans: swept.orphans,
        foreign: swept.foreign,
        error: swept.error.clone().unwrap_or_default(),
        leftovers: swept.leftovers,
    }
}

/// Starts a GC cycle immediately. The cycle continues if the client disconnects.
pub(crate) fn run(
    tools: &Tools,
    stopped: &watch::Receiver<bool>,
    request: &RunCollectionRequest,
) -> Events<CollectionProgress> {
    let run = Run {
        is_dry: request.dry_run,
        uploads: true,
        manifests: true,
        sweep: request.sweep,
        is_awaited: true,
    };
    let running = tools.collector.collect(run);
    let keeps_versions = tools.verifier.tools.store.keeps_versions();
    events(stopped, move |sender| {
        stream_progress(running, keeps_versions, sender)
    })
}

/// Streams the progress of a GC cycle until it ends or the client disconnects.
pub(crate) async fn stream_progress(
    mut running: Running,
    keeps_versions: bool,
    sender: EventSender<CollectionProgress>,
) {
    let mut ticks = interval(PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let ended = loop {
        tokio::select! {
            ended = &mut running.ended => break ended,
            () = sender.closed() => return,
            _ = ticks.tick() => {
                if sender.send(Ok(progress(&running, keeps_versions, false))).await.is_err() {
                    return;
                }
            }
        }
    };
    let ended = ended.unwrap_or(Err(RegistryError::Draining));
    // Report the final progress even if the cycle failed.
    let last = progress(&running, keeps_versions, ended.is_ok());
    let sent = sender.send(Ok(last)).await;
    if let (Ok(()), Err(error)) = (sent, ended) {
        // The client may have disconnected.
        let _ = sender.send(Err(status::of(&error))).await;
    }
}

fn progress(running: &Running, keeps_versions: bool, is_finished: bool) -> CollectionProgress {
    let progress = &running.progress;
    let (trashed_tags, trashed_manifests) = progress.trashed();
    CollectionProgress {
        keeps_versions,
        trashed_tags,
        trashed_manifests,
        trashed_in_use: progress.trashed_in_use(),
        phase: progress.phase().as_str().to_owned(),
        collected: Some(progress.counts()),
        is_finished,
        sweep: progress.swept().as_ref().map(sweep),
    }
}

pub(crate) async fn set_paused(tools: &Tools, is_paused: bool) -> Result<(), Status> {
    tools.collector.set_paused(is_paused).await?;
    tracing::info!(is_paused, "garbage collection pause state changed");
    Ok(())
}

pub(crate) async fn explain(tools: &Tools, digest: &str) -> Result<Explanation, Status> {
    let digest = digest.parse::<ShortDigest>()?;
    let digest = digest
        .expand(&tools.metadata, digests::anywhere, "this registry")
        .await?;
    let query = |view: &dyn View| {
        let explained = garbage::explain(view, &digest, EXPLANATION_ITEMS_MAX)?;
        let mut used_by = HashMap::new();
        for name in explained.kept.iter().map(|kept| &kept.repository) {
            let users = image::users(view, name, &digest)?.into_iter();
            used_by.insert(
                name.clone(),
                Vec::from_iter(users.map(|(source, _)| source)),
            );
        }
        let trashed = trash::holders_of(view, &digest, EXPLANATION_ITEMS_MAX)?;
        Ok((
            explained,
            used_by,
            trashed,
            read::settings(view)?.unwrap_or_default(),
        ))
    };
    let explained = tools.metadata.read(query).await;
    let (explained, mut used_by, mut trashed, settings) = explained.map_err(status::of_metadata)?;
    if explained.blob.is_none() && explained.kept.is_empty() {
        return Err(Status::not_found(format!(
            "{digest} not found; it was never pushed, it is a manifest in the trash, or it was \
             collected and its data is deleted after the reading delay"
        )));
    }
    let now_ms = tools.now_ms().await?;
    // An expiry policy that cannot be parsed expires nothing.
    let policy = Policy::of(&settings).ok().flatten();
    let expires_in_ms = |kept: &garbage::Kept| {
        let due_ms = policy
            .as_ref()?
            .due_ms(&kept.repository, kept.unheld_since_ms?);
        Some(due_ms?.saturating_sub(now_ms))
    };
    let kept = explained.kept.into_iter().map(|kept| Kept {
        expires_in_ms: expires_in_ms(&kept),
        is_trashed: trashed
            .extract_if(.., |name| *name == kept.repository)
            .count()
            > 0,
        used_by: used_by.remove(&kept.repository).unwrap_or_default(),
        repository: kept.repository,
        tags: kept.tags,
        referenced_by: kept.referenced_by,
        hold_remaining_ms: kept.hold_until_ms.map(|until| until.saturating_sub(now_ms)),
        unheld_for_ms: kept
            .unheld_since_ms
            .map(|since| now_ms.saturating_sub(since)),
        subject: kept.subject.unwrap_or_default(),
        is_deleting: kept.is_deleting,
    });
    let mut kept: Vec<_> = kept.collect();
    kept.extend(trashed.into_iter().map(|repository| Kept {
        repository,
        is_trashed: true,
        ..Kept::default()
    }));
    Ok(Explanation {
        digest,
        is_manifest: explained.is_manifest,
        blob: explained.blob.map(|blob| BlobRecord {
            size: blob.size,
            object_key: blob.object_key,
            is_damaged: blob.damaged,
            committed_at_unix_ms: blob.committed_at_unix_ms,
        }),
        kept,
        has_more: explained.has_more,
    })
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;
    use std::time::Duration;

    use roadstead_maintenance::gc::Progress;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reports_progress_periodically_and_on_completion() {
        let running = Running {
            progress: Arc::new(Progress::default()),
            ended: tokio::spawn(async {
                let _elapsed = timeout(Duration::from_millis(900), pending::<()>()).await;
                Ok(())
            }),
        };
        let (sender, mut sent) = mpsc::channel(16);
        stream_progress(running, false, sender).await;
        let mut ends = Vec::new();
        while let Some(event) = sent.recv().await {
            ends.push(event.expect("progress").is_finished);
        }
        // One event immediately, then one every 250 ms.
        assert_eq!(ends, [false, false, false, false, true]);
    }
}
