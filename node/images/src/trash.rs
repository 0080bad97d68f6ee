//! Lists, restores and purges the trash. The state machine fills it, and the collector expires it.

mod limits;
mod listing;
pub mod purge;
pub mod restore;
mod warnings;

use roadstead_base::error::OperationError;
use roadstead_cluster::metadata::View;
use roadstead_cluster::{Metadata, trash};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::TrashProgress;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{TrashChanged, TrashItem};
use roadstead_registry::manifests::image_deletion::{ShortDigest, Target};

pub use self::listing::{Filter, list};
pub use self::purge::purge;
pub use self::restore::{restore, restore_run};

/// Receives the totals after each step of a restore or a purge.
pub type OnProgress<'a> = dyn Fn(&TrashProgress) + Sync + 'a;

/// Proposes a command for items until it has handled all of them, and reports each result.
async fn propose_all(
    metadata: &Metadata,
    mut items: &[TrashItem],
    command: impl Fn(Vec<TrashItem>) -> Action,
    mut report: impl FnMut(TrashChanged),
) -> Result<(), OperationError> {
    while !items.is_empty() {
        let batch = items[..items.len().min(metadata.items_per_step())].to_vec();
        let changed: TrashChanged = metadata.execute(command(batch)).await?;
        items = items
            .get(changed.handled.max(1) as usize..)
            .unwrap_or_default();
        report(changed);
    }
    Ok(())
}

async fn expand(
    metadata: &Metadata,
    repository: &RepositoryName,
    digest: &ShortDigest,
) -> Result<String, OperationError> {
    let search = |view: &dyn View, start: &str| {
        trash::digests_beginning(view, repository.as_str(), start, 2)
    };
    digest
        .expand(metadata, search, &format!("the trash of {repository}"))
        .await
}

fn not_found(what: &impl std::fmt::Display) -> OperationError {
    OperationError::NotFound(format!(
        "the trash has nothing of {what}; it may have expired or been restored"
    ))
}

/// Like [`not_found`], but a name without a version may have been meant as a project.
fn target_not_found(target: &Target) -> OperationError {
    if target.version.is_some() {
        return not_found(target);
    }
    OperationError::NotFound(format!(
        "the trash has nothing of {target}; it may have expired or been restored. For a project, \
         name each repository that `roadstead trash list '{target}/**'` shows"
    ))
}

fn finished(totals: TrashProgress) -> TrashProgress {
    TrashProgress {
        is_finished: true,
        ..totals
    }
}
