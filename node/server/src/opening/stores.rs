//! Opens the stores in a node's configuration, and checks them against the latest move.

use std::path::Path;
use std::sync::Arc;

use roadstead_base::integrity::bootstrap::BootstrapError;
use roadstead_base::integrity::store;
use roadstead_base::telemetry::{Metrics, traces};
use roadstead_cluster::Metadata;
use roadstead_cluster::conditions::Board;
use roadstead_config::{DataDirectory, Driver, NodeConfig};
use roadstead_maintenance::store_move;
use roadstead_maintenance::store_move::{Configured, Pair};
use roadstead_restore::takeover::Takeover;
use roadstead_storage::{BlobStore, Measured};

use super::nfs;
use super::store_outage::{self, Outage};
use crate::monitor::writes::Writes;
use crate::open_store;

/// A node's object stores.
pub(crate) struct Stores {
    /// The store that the node serves from. It includes `storage.next`.
    pub(crate) serving: Arc<dyn BlobStore>,
    /// The main driver alone.
    pub(crate) main: Arc<dyn BlobStore>,
    pub(crate) writes: Arc<Writes>,
    pub(crate) configured: Configured,
    /// Why the main driver could not be opened. Only the metadata can tell whether the registry has
    /// left that store, or is leaving it.
    pub(crate) failure: Option<roadstead_storage::Error>,
    /// Set if a node without a data directory could not write to the store.
    pub(crate) takeover: Option<Takeover>,
}

impl Stores {
    /// Opens the stores. For a member, an unreachable main store is an [`Outage`].
    pub(crate) async fn open(
        board: &Board,
        config: &NodeConfig,
        datadir: &Path,
        is_member: bool,
        metrics: Arc<Metrics>,
    ) -> Result<(Self, Option<Outage>), BootstrapError> {
        let driver = &config.storage.driver;
        for driver in [Some(driver), config.storage.next.as_ref()] {
            if let (Some(_), Some(Driver::Filesystem { root })) = (&config.cluster.group, driver) {
                nfs::warn_of_negative_lookup_cache(root);
            }
        }
        let may_have_left = config.cluster.group.is_none() && driver.is_object_store();
        let may_be_lost = may_have_left || config.storage.next.is_some();
        let opened = if is_member {
            store_outage::open_or_defer(driver.clone()).await
        } else {
            open_store(driver.clone()).await.map(|store| (store, None))
        };
        let mut failure = None;
        let (mut main, outage) = match opened {
            Err(error) if may_be_lost && !Metadata::is_fresh(datadir) => {
                failure = Some(error);
                store_outage::defer(driver.clone())
            }
            opened => opened?,
        };
        for middleware in config.storage.middleware.clone() {
            main = middleware.wrap(main)?;
        }
        let writes = Arc::new(Writes::new(board, metrics));
        let measured = |store: Arc<dyn BlobStore>| -> Arc<dyn BlobStore> {
            let observer = Arc::<Writes>::clone(&writes);
            Arc::new(Measured::new(traces::instrument(store), observer))
        };
        let main = measured(main);
        let pair = config.storage.next.clone();
        let pair = pair.map(|next| Arc::new(Pair::new(Arc::clone(&main), next, measured)));
        let stores = Self {
            serving: match &pair {
                Some(pair) => Arc::<Pair>::clone(pair),
                None => Arc::clone(&main),
            },
            main,
            writes,
            failure,
            takeover: None,
            configured: Configured {
                location: store::location(driver),
                pair,
                former: None,
            },
        };
        Ok((stores, outage))
    }

    /// Returns whether a move has a usable new store. A node may then start without the old one, so
    /// that the operator can finish the move. A restore would have changed both markers.
    pub(crate) async fn can_leave_main(&self) -> bool {
        match &self.configured.pair {
            Some(pair) => {
                pair.is_leaving(&self.configured.location) && pair.check_target().await.is_ok()
            }
            None => false,
        }
    }

    /// Refuses settings that lack a store which the registry uses.
    pub(crate) async fn check(&self, metadata: &Metadata) -> Result<(), BootstrapError> {
        let checked = store_move::settings::check(metadata, self.main.as_ref(), &self.configured);
        Box::pin(checked).await.map_err(|error| match error {
            store_move::Error::Metadata(error) => error.into(),
            error => BootstrapError::Store(roadstead_storage::Error::Unsuitable {
                subject: "`storage`".to_owned(),
                reason: error.to_string(),
                source: None,
            }),
        })
    }
}

/// Makes `storage.next` the main driver if a move has ended there, and returns the former one.
pub(crate) async fn resolve(mut config: Box<NodeConfig>) -> (Box<NodeConfig>, Option<Driver>) {
    if let (Driver::Filesystem { root }, Some(_)) =
        (&config.storage.driver, config.storage.next.as_ref())
        && let DataDirectory::At(datadir) = &config.cluster.data
        && datadir.starts_with(root)
    {
        tracing::warn!(
            directory = %datadir.display(),
            "the metadata directory is inside the old store and does not move; keep it, and name \
             it in `cluster.datadir`"
        );
    }
    let former = store_move::settings::resolve(&mut config).await;
    if former.is_some() {
        tracing::warn!("the registry has moved to `storage.next`; make it the main driver");
    }
    (config, former)
}
