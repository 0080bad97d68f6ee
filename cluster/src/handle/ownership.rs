//! Shares the result of this process's store checks with everything that has the metadata.

use super::Metadata;
use crate::boxed;

/// Whether the object store was found to belong to this metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoreCheck {
    /// It does, or nothing checks it.
    #[default]
    Passed,
    /// The first check has not finished.
    Pending,
    /// It does not, or the first check could not be completed.
    Failed,
}

impl Metadata {
    /// Records the result of a check.
    pub fn set_store_check(&self, result: StoreCheck) {
        self.shared.store_check.send_replace(result);
    }

    /// The latest result, once it is no longer [`StoreCheck::Pending`].
    #[boxed]
    pub async fn store_check(&self) -> StoreCheck {
        let mut updates = self.shared.store_check.subscribe();
        let result = updates.wait_for(|it| *it != StoreCheck::Pending).await;
        result.map_or(StoreCheck::Failed, |it| *it)
    }
}
