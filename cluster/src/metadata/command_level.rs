//! The feature level that each command requires.

use roadstead_proto::rpc::metadata::change_account::Change;
use roadstead_proto::rpc::metadata::command::Action;

use super::level;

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
