//! Bootstraps a new cluster, or resumes the node's membership in its existing one.
//!
//! The marker in the object store names the cluster that owns the store. It is a safety check, not
//! a fence: it detects a node that was given another cluster's store or an empty one.

use futures::StreamExt;
use roadstead_cluster::boxed;
use roadstead_cluster::{FEATURE_LEVEL, Metadata, OpenError, TlsError, milliseconds, read};
use roadstead_crash::bound;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{ConfirmMarker, FoundCluster, StartNode};
use roadstead_proto::rpc::state::Settings;
use roadstead_storage::{BlobStore, Marker, path};
use uuid::Uuid;

use super::limits::GRACE;
use crate::error::outcome;
use crate::runtime::quorum::QuorumError;

/// Returns the highest feature level that this node advertises: the level that its version
/// supports, capped by `cluster.featurelevel`.
pub fn feature_level(allowed: Option<u64>) -> u64 {
    let supported = bound("ROADSTEAD_FEATURE_LEVEL", FEATURE_LEVEL);
    allowed.map_or(supported, |allowed| allowed.min(supported))
}

/// The reason why a node must not serve with this store and metadata.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The node has no metadata, but the store belongs to a cluster.
    #[error(
        "the object store belongs to cluster {found}, but this node has no metadata; point \
         `cluster.datadir` at that cluster's metadata, set `cluster.join` to one of its running \
         members instead of `cluster.members`, or use an empty store. \
         If the metadata is lost, run `roadstead cluster restore --from-store --config FILE`"
    )]
    StoreInUse {
        /// The cluster that the store belongs to.
        found: Uuid,
    },
    /// The node has no metadata, and the store contains objects but no marker.
    #[error(
        "the object store contains objects but no marker, and this node has no metadata; a new \
         cluster would delete them as garbage. If only the marker was lost, run `roadstead cluster \
         repair-marker --config FILE` and then restore the metadata. Otherwise use an empty store"
    )]
    StoreUnmarked,
    /// The store belongs to another cluster, or to another incarnation of this one.
    #[error(
        "the object store belongs to cluster {found} (incarnation {found_incarnation}), but the \
         metadata belongs to cluster {own} (incarnation {own_incarnation}); check `storage` and \
         `cluster.datadir`. If the store's incarnation is higher, the cluster was restored: \
         remove this node's data directory and rejoin with `cluster.join`"
    )]
    StoreOfAnother {
        /// The cluster that the store belongs to.
        found: Uuid,
        /// The incarnation in the store's marker.
        found_incarnation: u64,
        /// This node's cluster.
        own: String,
        /// The incarnation in this node's metadata.
        own_incarnation: u64,
    },
    /// The marker that was written to the store is missing.
    #[error(
        "the marker of cluster {own} is missing from the object store; it is the wrong store, \
         was emptied, or is not mounted. Check `storage`. To change stores, put the old one \
         back and see docs/guides/storage/moving.md. If only the marker was lost, run \
         `roadstead cluster repair-marker --config FILE`. The `inmemory` driver loses blobs at \
         exit, so with it remove the metadata directory too"
    )]
    StoreEmptied {
        /// This node's cluster.
        own: String,
    },
    /// A store operation failed.
    #[error("object store error: {0}")]
    Store(#[from] roadstead_storage::Error),
    /// A metadata operation failed.
    #[error("{0}")]
    Metadata(#[from] roadstead_cluster::Error),
    /// The certificates cannot be used.
    #[error("`cluster.tls`: {0}; {remedy}", remedy = .0.remedy())]
    Tls(#[from] TlsError),
    /// The metadata cannot be opened.
    #[error("{0}")]
    Open(#[from] OpenError),
    /// The cluster rejected this node.
    #[error("the cluster rejected this node: {0}")]
    Refused(&'static str),
}

impl QuorumError for BootstrapError {
    fn lacks_quorum(&self) -> bool {
        matches!(self, Self::Metadata(error) if error.lacks_quorum())
    }
}

/// Checks that the store is unused, before creating metadata that would otherwise have to be
/// removed again.
///
/// # Errors
/// Returns [`BootstrapError::StoreInUse`] or [`BootstrapError::StoreUnmarked`] if the store is not
/// empty.
#[boxed]
pub async fn check_fresh(store: &dyn BlobStore) -> Result<(), BootstrapError> {
    check_unmarked(store).await?;
    // A registry that has only imported content or manifests has an archive, but no objects.
    let prefixes = [path::OBJECTS_PREFIX, path::ARCHIVE_LOG_PREFIX];
    let listings = prefixes.map(|prefix| store.list(prefix));
    match futures::stream::iter(listings).flatten().next().await {
        None => return Ok(()),
        // An entry with an invalid key also means that the store is not empty.
        Some(Ok(_) | Err(roadstead_storage::Error::InvalidKey { .. })) => {}
        Some(Err(error)) => return Err(error.into()),
    }
    // Another node may have bootstrapped the cluster and accepted a push since the marker was
    // checked.
    check_unmarked(store).await?;
    Err(BootstrapError::StoreUnmarked)
}

async fn check_unmarked(store: &dyn BlobStore) -> Result<(), BootstrapError> {
    match store.read_marker().await? {
        Some(marker) => Err(BootstrapError::StoreInUse {
            found: marker.cluster_id,
        }),
        None => Ok(()),
    }
}

/// Bootstraps the cluster if there is none, and checks that the store and the metadata belong together.
#[boxed]
pub async fn resume_or_bootstrap(
    metadata: &Metadata,
    store: &dyn BlobStore,
) -> Result<Settings, BootstrapError> {
    let settings = match metadata.read(|view| read::settings(view)).await? {
        Some(settings) => settings,
        None => {
            check_fresh(store).await?;
            bootstrap(metadata).await?
        }
    };
    ensure_marker(metadata, store, &settings).await?;
    Ok(settings)
}

/// Registers this run of the node with the cluster.
#[boxed]
pub async fn start_node(metadata: &Metadata, settings: &Settings) -> Result<(), BootstrapError> {
    metadata.set_bootstrapped(&settings.cluster_id, settings.incarnation);
    let start = StartNode {
        node: metadata.identity().node,
        instance: metadata.identity().instance.to_string(),
        address: metadata.address().to_owned(),
        feature_level_max: metadata.feature_level_max(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    match propose(metadata, Action::StartNode(start)).await? {
        Outcome::Started(started) => metadata.set_boot(started.boot),
        other => return Err(unexpected(&other)),
    }
    Ok(())
}

async fn bootstrap(metadata: &Metadata) -> Result<Settings, BootstrapError> {
    let found = FoundCluster {
        cluster_id: Uuid::new_v4().to_string(),
        grace_ms: milliseconds(GRACE),
        feature_level: metadata.initial_feature_level().await,
    };
    propose(metadata, Action::FoundCluster(found)).await?;
    Ok(metadata.settings().await?)
}

/// Writes the marker the first time, and requires it from then on.
#[boxed]
pub async fn ensure_marker(
    metadata: &Metadata,
    store: &dyn BlobStore,
    settings: &Settings,
) -> Result<(), BootstrapError> {
    let own = settings.cluster_id.clone();
    let corrupt = || BootstrapError::StoreEmptied { own: own.clone() };
    let cluster_id = Uuid::try_parse(&settings.cluster_id).map_err(|_| corrupt())?;
    let expected = Marker {
        cluster_id,
        incarnation: settings.incarnation,
    };
    match store.read_marker().await? {
        Some(marker) if marker == expected => {}
        Some(marker) => {
            return Err(BootstrapError::StoreOfAnother {
                found: marker.cluster_id,
                found_incarnation: marker.incarnation,
                own,
                own_incarnation: settings.incarnation,
            });
        }
        None if settings.marker_written => return Err(corrupt()),
        None => {}
    }
    if !settings.marker_written {
        // Write it even if it exists: the earlier writer may not have fsynced its directory entry.
        store.write_marker(&expected).await?;
        let (cluster_id, incarnation) = (settings.cluster_id.clone(), settings.incarnation);
        let confirm = ConfirmMarker {
            cluster_id,
            incarnation,
        };
        propose(metadata, Action::ConfirmMarker(confirm)).await?;
    }
    Ok(())
}

async fn propose(metadata: &Metadata, action: Action) -> Result<Outcome, BootstrapError> {
    outcome(metadata.propose(action).await?)
        .map_err(|refused| BootstrapError::Refused(refusal_advice(refused.reason())))
}

/// Returns advice for the operator on a rejected command.
fn refusal_advice(reason: Reason) -> &'static str {
    match reason {
        Reason::IdentityMismatch => {
            "it was removed, or `cluster.datadir` is not its original data directory; to rejoin, \
             run `roadstead cluster remove`, empty the directory and set `cluster.join`"
        }
        Reason::FeatureLevel => {
            "this version of roadstead does not support the cluster's feature level; upgrade it"
        }
        other => other.as_str_name(),
    }
}

fn unexpected(outcome: &Outcome) -> BootstrapError {
    let source = format!("unexpected command outcome: {outcome:?}");
    BootstrapError::Metadata(roadstead_cluster::Error::Stopped(source.into()))
}
