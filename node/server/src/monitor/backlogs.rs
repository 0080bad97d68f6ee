//! Raises the conditions of the cluster's queues while this node is the leader.

use roadstead_base::conditions;
use roadstead_base::conditions::catalog::{IN_USE_INCOMPLETE, JOB_STUCK, RESTORE_UNREVIEWED};
use roadstead_base::conditions::content::Backlogs;
use roadstead_base::conditions::{CLUSTER, Found, content};
use roadstead_base::format::{count, duration};
use roadstead_base::integrity::ownership;
use roadstead_base::integrity::ownership::Refusal;
use roadstead_client::backlogs::fetch;
use roadstead_cluster::metadata::recovery::carry;
use roadstead_cluster::{Metadata, in_use, unix_ms};
use roadstead_gate::scan_queue;
use roadstead_maintenance::verify::scrub::Scrub;
use roadstead_projects::project::quotas;
use tokio::time::{sleep, timeout};
use tonic::service::Routes;

use crate::limits::{BACKLOG_INTERVAL, BACKLOG_REQUESTS};

/// Runs until Raft stops. `admin` is this node's admin API.
pub(crate) async fn watch_backlogs(
    metadata: Metadata,
    scrub: Scrub,
    admin: Routes,
    is_scanning: bool,
) {
    while metadata.leading().await.is_ok() {
        let mut found = Found::default();
        let refusal = ownership::check(&metadata).await.err();
        // A store that cannot be used has its own condition, and verifying would not help.
        let is_store_usable = metadata
            .describe()
            .health
            .is_some_and(|it| it.store_error.is_empty());
        if let Some(refusal) = refusal.filter(|it| is_store_usable || *it != Refusal::Unconfirmed) {
            content::suspension(&refusal.to_string(), &mut found);
        }
        content::scrub(scrub.status(), &mut found);
        let limit = metadata.allow(BACKLOG_INTERVAL) * BACKLOG_REQUESTS;
        let backlogs = timeout(limit, Box::pin(fetch(admin.clone()))).await;
        let backlogs = backlogs.unwrap_or_else(|_| Backlogs::unavailable("the request timed out"));
        backlogs.check(&mut found);
        scan_queue::health::check(&metadata, is_scanning, &mut found);
        check_sources(&metadata, &mut found);
        check_restore(&metadata, &mut found);
        // An unreadable state stops the node.
        let _ = quotas::check_all(&metadata, &mut found);
        conditions::raise(metadata.board(), "backlogs", found);
        sleep(BACKLOG_INTERVAL).await;
        if !metadata.status().is_leader {
            conditions::raise(metadata.board(), "backlogs", Found::default());
        }
    }
}

fn check_sources(metadata: &Metadata, found: &mut Found) {
    let sources = metadata.read_local(|view| in_use::sources(view));
    for (name, source) in sources.unwrap_or_default() {
        if !source.unread.is_empty() {
            let cause = format!(
                "in the last report of in-use source `{name}`, {}",
                source.unread.join("; ")
            );
            found
                .add(&IN_USE_INCOMPLETE, CLUSTER, cause)
                .key
                .clone_from(&name);
        }
        let silence = in_use::silence_ms(&source, unix_ms());
        if silence > source.silent_after_ms {
            let cause = format!(
                "in-use source `{name}` has not reported for {}, so automatic removal waits in its repositories",
                duration(silence)
            );
            let condition = found.add(&JOB_STUCK, CLUSTER, cause);
            condition.key = format!("in-use {name}");
            condition.remedy =
                format!("repair its reporter, or run `roadstead in-use delete {name}`");
        }
    }
}

fn check_restore(metadata: &Metadata, found: &mut Found) {
    let items = metadata.read_rows(carry::review).unwrap_or_default().items;
    if let Some(first) = items.first() {
        let cause = format!(
            "a restore has left {} to review, starting with: {first}",
            count(items.len() as u64, "item")
        );
        found.add(&RESTORE_UNREVIEWED, CLUSTER, cause);
    }
}
