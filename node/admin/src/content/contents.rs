//! What a command that copies from another registry asks of this one.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_base::error::status;
use roadstead_base::net::admin_api::ORIGIN_TIMES_MAX;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{activity, retention, unix_ms};
use roadstead_proto::rpc::admin::contents_page::{Manifest, Tag};
use roadstead_proto::rpc::admin::{ContentsPage, ListContentsRequest, SetOriginTimesRequest};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{OriginTimes, RecordPulls};
use roadstead_proto::{Digest, RepositoryName};
use roadstead_registry::Registry;
use roadstead_registry::manifests::completeness::lacking;
use tonic::Status;

use crate::gateway::audit;
use crate::limits::{CONTENTS_CHECKED_PAGE, CONTENTS_PAGE, CONTENTS_STORE_READS};
use crate::{Tools, parse, truncate_page};

pub(crate) async fn list(
    tools: &Tools,
    registry: &Registry,
    request: ListContentsRequest,
) -> Result<ContentsPage, Status> {
    let name = parse::<RepositoryName>(&request.repository)?;
    let page = tools.metadata.read(|view| read_page(view, &request)).await;
    let mut page = page.map_err(status::of_metadata)?;
    if request.checks_store {
        check_store(registry, name.as_str(), &page.manifests).await?;
    }
    for manifest in &mut page.manifests {
        let found = registry.read_local(|view| lacking(view, name.as_str(), &manifest.digest))?;
        manifest.lacking = found.into_iter().next().unwrap_or_default();
        tokio::task::yield_now().await;
    }
    Ok(page)
}

fn read_page(view: &dyn View, request: &ListContentsRequest) -> Result<ContentsPage, Fault> {
    let name = request.repository.as_str();
    let length = if request.checks_store {
        CONTENTS_CHECKED_PAGE
    } else {
        CONTENTS_PAGE
    };
    let (tags, manifests) = (keys::tags(name), keys::manifests(name));
    let tags = view.rows(&tags, &tags.start_after(&request.after_tag), length + 1)?;
    let start = manifests.start_after(&request.after_digest);
    let manifests = view.rows(&manifests, &start, length + 1)?;
    let (tags, has_more_tags) = truncate_page(tags, length);
    let (manifests, has_more_manifests) = truncate_page(manifests, length);
    let mut page = ContentsPage {
        has_more: has_more_tags || has_more_manifests,
        now_unix_ms: unix_ms(),
        ..ContentsPage::default()
    };
    for (key, row) in tags {
        page.tags.push(Tag {
            name: keys::last_part(&key),
            is_copy: row.is_replica,
            pushed_at_unix_ms: retention::push_time(&row).unwrap_or(0),
            digest: row.digest,
        });
    }
    for (key, _) in manifests {
        let digest = keys::last_part(&key);
        let used = activity::of(view, name, &digest)?;
        page.manifests.push(Manifest {
            digest,
            origin_unix_ms: used.origin_unix_ms,
            pulled_at_unix_ms: used.pulled_at_unix_ms,
            lacking: String::new(),
        });
    }
    Ok(page)
}

/// Marks the blobs of these manifests as damaged if the store has lost them.
async fn check_store(
    registry: &Registry,
    name: &str,
    manifests: &[Manifest],
) -> Result<(), Status> {
    let mut blobs = BTreeSet::<Digest>::new();
    for manifest in manifests {
        let row = registry
            .read_local(|view| view.row(&keys::contents(name, &manifest.digest)))?
            .unwrap_or_default();
        blobs.extend(row.digests.iter().filter_map(|it| it.parse().ok()));
    }
    // Hashing is left to `roadstead verify --hash`, which reads each shared layer only once.
    let check = |digest| async move { registry.check_stored(&digest, Duration::ZERO).await };
    let checks = stream::iter(blobs).map(check);
    let checked = checks.buffer_unordered(CONTENTS_STORE_READS).try_collect();
    checked.await.map_err(|error| status::of(&error))
}

pub(crate) async fn set_times(tools: &Tools, request: SetOriginTimesRequest) -> Result<(), Status> {
    let name = parse::<RepositoryName>(&request.repository)?;
    let count = request.manifests.len();
    audit::arguments(format!("repository={name} manifests={count}"));
    if count > ORIGIN_TIMES_MAX {
        return Err(Status::invalid_argument(format!(
            "the request has {count} manifests; the limit is {ORIGIN_TIMES_MAX}"
        )));
    }
    let mut pulls = RecordPulls::default();
    for times in request.manifests {
        pulls.origins.push(OriginTimes {
            repository: name.to_string(),
            digest: parse::<Digest>(&times.digest)?.to_string(),
            pushed_at_unix_ms: times.pushed_at_unix_ms,
            pulled_at_unix_ms: times.pulled_at_unix_ms,
        });
    }
    tools.write_access()?;
    let metadata = &tools.metadata;
    let recorded = metadata.execute(Action::RecordPulls(pulls)).await;
    recorded.map_err(status::of_command)
}
