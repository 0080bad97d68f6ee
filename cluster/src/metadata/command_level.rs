//! The feature level that each command requires.

use roadstead_proto::rpc::metadata::command::Action;

use super::level;

/// Returns the feature level that introduced a command.
pub(crate) fn required_by(action: &Action) -> u64 {
    match action {
        Action::CopyAccounts(_) => level::ACCOUNT_EXPORTS,
        Action::RecordComparison(_) => level::COMPARISONS,
        Action::SetPolicy(policy) if super::policy::has_scoped_exceptions(policy) => {
            level::EXCEPTIONS
        }
        Action::ChangeResources(command) if super::resources::has_scoped_exceptions(command) => {
            level::EXCEPTIONS
        }

        Action::ChangeResources(command) if super::resources::needs_level_5(command) => 5,
        Action::FinishScan(finish) if super::scans::commands::has_coverage(finish) => {
            level::INVENTORIES
        }
        Action::ChangeInUse(change) if super::in_use::counts_unresolved(change) => {
            level::UNRESOLVED_TAGS
        }

        Action::RenewTrash(_) | Action::AcceptRestore(_) => 4,
        Action::RecordPulls(pulls) if !pulls.blobs.is_empty() => level::BLOB_PULLS,
        Action::RecordPulls(pulls) if !pulls.origins.is_empty() => level::ORIGIN_TIMES,
        Action::AdvanceCursors(_) => level::CURSOR_BATCHES,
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
        | Action::ExpireManifests(_) => level::BASE,

        Action::CreateRobot(_)
        | Action::RotateRobot(_)
        | Action::RevokeRobot(_)
        | Action::PublishSigningKey(_) => level::ACCOUNTS,
        Action::OpenCursor(_)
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
