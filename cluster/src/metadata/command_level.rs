//! The feature level that each command requires.

use roadstead_proto::rpc::metadata::change_account::Change;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::resources::{self, resource::Spec};

use super::{level, policy};

/// Returns the feature level that introduced a command, if it is above [`level::FLOOR`].
///
/// Every release has checked the lower levels before it proposed a command, so no log needs them.
pub(crate) fn required_by(action: &Action) -> u64 {
    match action {
        Action::ChangeAccount(command) => match &command.change {
            Some(Change::RecordCheck(_)) => level::PROVIDER_CHECKS,
            Some(Change::SignIn(it)) if it.standing.is_some() => level::PROVIDER_CHECKS,
            _ => level::BASE,
        },
        Action::AdvanceCursor(it) if it.forwarding.is_some() => level::DELETED_ROWS,
        Action::PutManifest(it) if !it.omitted.is_empty() => level::SPARSE_INDEXES,
        Action::SetPolicy(it) if policy::uses_selectors(it) => level::TAG_SELECTORS,
        Action::ChangeResources(it) if it.changes.iter().any(uses_selectors) => {
            level::TAG_SELECTORS
        }
        Action::RecordPush(_) => level::BEGUN_PUSHES,
        Action::RecordTraffic(_) | Action::RecordSizes(_) => level::TRAFFIC,
        Action::RecordRefusal(_) => level::UPSTREAM_REFUSALS,
        Action::ChangePair(_) => level::SITE_PAIRS,
        Action::CopyAccounts(it)
            if it.basis.is_some()
                || !it.revocations.is_empty()
                || it.export.iter().any(|export| export.interval_ms > 0) =>
        {
            level::SITE_PAIRS
        }
        _ => level::BASE,
    }
}

fn uses_selectors(change: &resources::Change) -> bool {
    match change.resource.as_ref().and_then(|it| it.spec.as_ref()) {
        Some(Spec::Project(project)) => project.policy.iter().any(policy::uses_selectors),
        _ => false,
    }
}
