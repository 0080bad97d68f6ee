//! The feature level that each command requires.

use roadstead_proto::rpc::metadata::command::Action;

use crate::metadata::level;

/// Returns the feature level that introduced a command, if it is above [`level::FLOOR`].
///
/// Every release has checked the lower levels before it proposed a command, so no log needs them.
pub(crate) fn required_by(_action: &Action) -> u64 {
    level::BASE
}
