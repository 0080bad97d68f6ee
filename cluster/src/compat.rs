//! Public names of earlier releases. New code uses the current names.

pub(crate) mod conditions;

use std::time::Duration;

use tonic::Status;

use crate::metadata::keys::{FilterPrefix, Prefix};
use crate::metadata::{Fault, Table, View};
use crate::{Error, Metadata, Seen};

pub use crate::create_directory as create_folder;
pub use crate::metadata::keys::FilterPrefix as Front;

impl Metadata {
    /// The former name of [`Metadata::read_immutable`].
    pub async fn read_settled<T>(
        &self,
        local_after: Duration,
        query: impl FnOnce(&dyn View) -> Result<T, Fault>,
    ) -> Result<Seen<T>, Error> {
        self.read_immutable(local_after, query).await
    }

    /// The former name of [`Metadata::request_release`].
    pub async fn ask_release(&self, owner: u64, upload: &str) {
        self.request_release(owner, upload).await;
    }

    /// The former name of [`Metadata::set_bootstrapped`].
    pub fn founded(&self, cluster_id: &str, incarnation: u64) {
        self.set_bootstrapped(cluster_id, incarnation);
    }

    /// The former name of [`Metadata::transfer_leadership`].
    pub async fn hand_over(&self, to: u64) -> Result<u64, Status> {
        self.transfer_leadership(to).await
    }

    /// The former name of [`Metadata::compaction_bytes`].
    pub fn merging_bytes(&self) -> impl Fn() -> u64 + Send + use<> {
        self.compaction_bytes()
    }
}

impl Table {
    /// The former name of [`Table::filter_prefix`].
    pub fn sought_by(self) -> Option<FilterPrefix> {
        self.filter_prefix()
    }
}

impl<R> Prefix<R> {
    /// The former name of [`Prefix::start_after`].
    pub fn behind(&self, last: &str) -> Vec<u8> {
        self.start_after(last)
    }
}
