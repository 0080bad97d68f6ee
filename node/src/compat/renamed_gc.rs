//! Names that garbage collection had in earlier releases.

use crate::maintenance::gc::{CollectionError, Pass, Progress, Run};

pub use crate::maintenance::gc::{
    BacklogSnapshot as Waits, SweepReport as Swept, sync_settings as settle_ages,
};

pub(super) mod limits {
    pub use crate::maintenance::gc::limits::{
        REPEAT_INTERVAL as COLLECTION_REPEAT, SCAN_INTERVAL as COLLECTION_LOOK,
        UNTAGGED_SCAN_INTERVAL as UNTAGGED_LOOK, VERIFY_CONCURRENCY as VERIFIED_AT_ONCE,
    };
}

impl Pass {
    /// The former name of [`Pass::sibling`].
    pub fn beside(&self) -> Self {
        self.sibling()
    }

    /// The former name of [`Pass::scan`].
    ///
    /// # Errors
    /// The same as [`Pass::scan`].
    pub async fn look(&mut self, run: Run, progress: &Progress) -> Result<(), CollectionError> {
        self.scan(run, progress).await
    }
}
