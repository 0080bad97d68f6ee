//! Feature levels keep new commands and tables away from members that run an older release.
//!
//! Level 1 is frozen: its commands, rows and results must match the first release byte for byte.
//! A new command declares its level in [`required_by`], and a new table in
//! [`Table::feature_level`](super::Table::feature_level). Below that level the command is never
//! proposed, and `apply` neither executes it nor writes to the table.

use roadstead_proto::rpc::metadata::command::Action;

use super::limits::SHORT_STEP_DIVISOR;
use super::read;
use super::view::{Fault, View};

/// The level that every release supports.
pub(crate) const BASE_LEVEL: u64 = 1;

/// The highest feature level that this release supports.
pub const FEATURE_LEVEL: u64 = 4;

/// The feature level from which long operations take shorter steps.
const SHORT_STEP_LEVEL: u64 = 4;

/// Returns the limit of one step at the cluster's level.
pub(super) fn step_limit<V: View + ?Sized>(view: &V, limit: usize) -> Result<usize, Fault> {
    let is_short = read::feature_level(view)? >= SHORT_STEP_LEVEL;
    Ok(if is_short {
        limit / SHORT_STEP_DIVISOR
    } else {
        limit
    })
}

/// Returns the feature level that introduced a command.
pub(crate) fn required_by(action: &Action) -> u64 {
    match action {
        Action::RenewTrash(_) | Action::AcceptRestore(_) => 4,
        Action::RecordPulls(pulls) if !pulls.blobs.is_empty() => super::activity::BLOB_LEVEL,
        Action::RecordPulls(pulls) if !pulls.origins.is_empty() => {
            super::activity::ORIGIN_TIMES_LEVEL
        }
        Action::AdvanceCursors(_) => super::events::BATCH_LEVEL,
        Action::ExpireTrash(expire) if expire.checked_ms.is_some() => 4,
        Action::ChangeResources(command) if super::resources::needs_level_4(command) => 4,
        Action::SetPolicy(policy) if super::policy::needs_level_4(policy) => 4,
        Action::RequestScans(request) if request.sweeps || !request.retired_scanner.is_empty() => 4,
        Action::FinishScan(finish) if super::scans::commands::has_details(finish) => 4,
        Action::EvictEvents(_)
        | Action::RecordNotice(_)
        | Action::RecordDeliveries(_)
        | Action::RecordUse(_)
        | Action::RestoreTrash(_)
        | Action::LeaseScan(_)
        | Action::RenewScan(_)
        | Action::FinishScan(_)
        | Action::RequestScans(_)
        | Action::RecordSighting(_)
        | Action::ChangeResources(_)
        | Action::PurgeTrash(_)
        | Action::ExpireTrash(_)
        | Action::ChangeMove(_)
        | Action::SetDescription(_)
        | Action::RecordScrub(_)
        | Action::DeleteLastBlob(_)
        | Action::ChangeInUse(_) => 3,
        Action::ChangeSettings(change) if change.trash_ms.is_some() => 3,
        Action::ApplyRetention(plan)
            if !plan.requested.is_empty() || plan.removals.iter().any(|it| it.is_untagged) =>
        {
            3
        }
        Action::SetPolicy(policy) if super::policy::has_gate_rules(policy) => 3,
        Action::ApplyRetention(plan) if !plan.project_versions.is_empty() => 3,
        Action::ChangeAccount(change) => super::accounts::required_level(change),

        Action::FoundCluster(_)
        | Action::StartNode(_)
        | Action::ConfirmMarker(_)
        | Action::ChangeSettings(_)
        | Action::RaiseFeatureLevel(_)
        | Action::AdmitNode(_)
        | Action::RemoveNode(_)
        | Action::RestoreCluster(_)
        | Action::ConfirmVerified(_)
        | Action::BeginUpload(_)
        | Action::CheckpointUpload(_)
        | Action::ReleaseUpload(_)
        | Action::ClaimUpload(_)
        | Action::CommitUpload(_)
        | Action::CancelUpload(_)
        | Action::MountBlob(_)
        | Action::DeleteBlob(_)
        | Action::RenewHold(_)
        | Action::MarkDamaged(_)
        | Action::PutManifest(_)
        | Action::DeleteManifest(_)
        | Action::ContinueDeletion(_)
        | Action::DeleteTag(_)
        | Action::DeleteRepository(_)
        | Action::Condemn(_)
        | Action::Forget(_)
        | Action::ExpireUploads(_)
        | Action::ExpireManifests(_) => BASE_LEVEL,

        Action::CreateRobot(_)
        | Action::RotateRobot(_)
        | Action::RevokeRobot(_)
        | Action::PublishSigningKey(_)
        | Action::OpenCursor(_)
        | Action::AdvanceCursor(_)
        | Action::DeleteCursor(_)
        | Action::ForceCondemn(_)
        | Action::ForceExpireManifests(_)
        | Action::TrimEvents(_)
        | Action::RecordAdminCall(_)
        | Action::SetPolicy(_)
        | Action::RecordPulls(_)
        | Action::ApplyRetention(_)
        | Action::BackfillUsage(_)
        | Action::AdvanceImport(_)
        | Action::ImportEntries(_)
        | Action::ReleaseImported(_)
        | Action::SetTag(_) => 2,
    }
}
