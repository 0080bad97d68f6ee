//! The progress of the background scrub, which lets a new leader resume the current pass.

use roadstead_proto::rpc::metadata::Response;
use roadstead_proto::rpc::state::Scrub;

use crate::metadata::state::keys;
use crate::metadata::state::refusal::done;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Returns the progress, or `None` if none has been recorded.
pub fn progress(view: &dyn View) -> Result<Option<Scrub>, Fault> {
    view.row(&keys::scrub())
}

/// Replaces the progress. A late record from a former leader only causes blobs to be checked again.
pub(in crate::metadata) fn record<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    progress: &Scrub,
) -> Response {
    transaction.put(&keys::scrub(), progress);
    done()
}
