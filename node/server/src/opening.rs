//! Opens the store and the metadata at startup, and applies the configured cluster settings.

pub(crate) mod directories;
mod joining;
pub(crate) mod listeners;
mod nfs;
pub(crate) mod spare;
mod store_outage;
pub(crate) mod stores;
mod unmounted;

use std::path::PathBuf;
use std::sync::Arc;

use roadstead_base::error::{Source, Stopped, with_causes};
use roadstead_base::integrity::{bootstrap, ownership};
use roadstead_base::net::{Bound, Listener};
use roadstead_base::runtime::limits::{LOG_ENTRIES_KEPT, SNAPSHOT_AFTER_ENTRIES};
use roadstead_base::runtime::quorum::with_quorum;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_base::telemetry::Metrics;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::{Cluster, Metadata, Options, Tls, TlsFiles, read};
use roadstead_config::limits::PROPOSAL_TIMEOUT;
use roadstead_config::{Group, NodeConfig};
use roadstead_crash::bound;
use roadstead_distribution::import;
use roadstead_http::StartupListener;
use roadstead_maintenance::{archive, gc};
use roadstead_restore::stateless;
use roadstead_storage::BlobStore;

use self::listeners::Listeners;
use self::stores::Stores;
use crate::closing::Closing;
use crate::serving::{events, policies, remotes};
use crate::signals::Signals;
use crate::{Environment, start_error, system_error};

/// Opens the store and the metadata, and waits until the cluster has a quorum. Returns `None` if a
/// signal interrupts the wait.
pub(crate) async fn find_cluster(
    environment: &Environment<'_>,
    listeners: &mut Listeners,
    signals: &mut Signals,
) -> Result<Option<(Stores, Metadata)>, Stopped> {
    let Environment {
        config, capacity, ..
    } = environment;
    let group = config.cluster.group.clone().zip(listeners.group.take());
    // A single node with a data directory has nothing to wait for.
    let startup_listener = if group.is_some() || config.archive.is_only_copy {
        let debug = listeners
            .debug
            .iter()
            .chain(&listeners.metrics)
            .map(Listener::plain);
        let http = [listeners.http.try_clone()].into_iter().chain(debug);
        let http = StartupListener::start(http, *capacity);
        let admin = roadstead_admin::Waiting::start(
            &environment.board,
            listeners.administration.as_ref(),
            listeners.remote_administration.as_ref(),
            environment.runtime.handle(),
        );
        let failed = system_error("start the startup listener");
        Some((http.map_err(&failed)?, admin.map_err(&failed)?))
    } else {
        None
    };
    let mut opening = environment.runtime.spawn_boxed(open_or_restore(
        environment.board.clone(),
        config.clone(),
        environment.directories.metadata.clone(),
        group,
        Arc::clone(&environment.metrics),
        environment.closing.clone(),
    ));
    // Finding the peers can take indefinitely, so a signal must be able to interrupt it.
    let opened = tokio::select! {
        opened = &mut opening => opened.map_err(|error| start_error(&error))?,
        () = signals.next() => {
            opening.abort();
            tracing::info!("stopped while waiting for the cluster");
            return Ok(None);
        }
    };
    let (stores, metadata) = opened.map_err(open_error)?;
    let configured = async {
        apply_ages(&metadata, config)
            .await
            .map_err(|error| start_error(&error))?;
        schedule_import(config, &metadata, stores.serving.as_ref()).await?;
        policies::apply_first(config, &metadata).await?;
        remotes::register(config, &metadata).await?;
        events::register(&environment.webhooks, &metadata).await
    };
    tokio::select! {
        configured = configured => configured?,
        () = signals.next() => {
            tracing::info!("stopped while waiting for quorum");
            return Ok(None);
        }
    }
    if let Some((http, admin)) = startup_listener {
        tokio::join!(http.stop(), admin.stop());
    }
    Ok(Some((stores, metadata)))
}

/// Makes a rehearsal ignore `http.host`. In a copy of the production configuration, it would send
/// the rehearsal's clients to production for their tokens and uploads.
pub(crate) fn isolate_rehearsal(config: &mut NodeConfig, metadata: &Metadata) {
    if let Ok(Some(settings)) = metadata.read_local(|view| read::settings(view))
        && ownership::is_rehearsal(settings.incarnation)
        && let Some(host) = config.http.host.take()
    {
        tracing::info!(%host, "ignoring http.host in a rehearsal");
    }
}

/// Like [`open`], but a node without a data directory first restores its metadata from the archive.
async fn open_or_restore(
    board: Board,
    config: NodeConfig,
    datadir: PathBuf,
    group: Option<(Group, Bound)>,
    metrics: Arc<Metrics>,
    closing: Closing,
) -> Result<(Stores, Metadata), Source> {
    let mut takeover = None;
    if config.archive.is_only_copy {
        takeover = Box::pin(stateless::restore(&config, &datadir)).await?;
    }
    let lacks_marker = takeover.as_ref().is_some_and(|it| it.former != it.own);
    let existed = datadir.exists();
    let opened = Box::pin(open(
        &board,
        &config,
        datadir.clone(),
        group,
        metrics,
        &closing,
        lacks_marker,
    ))
    .await;
    if let Err(bootstrap::BootstrapError::Open(roadstead_cluster::OpenError::Refused(_))) = &opened
        && Metadata::discard_unused(&datadir).is_ok()
        && !existed
    {
        // Fails if the node has metadata.
        let _ = std::fs::remove_dir(&datadir);
    }
    let (mut stores, metadata) = opened?;
    if lacks_marker {
        stores.takeover = takeover;
    } else if config.archive.is_only_copy {
        match stateless::claim(metadata.clone(), Arc::clone(&stores.serving)).await {
            // The marker may fit into a store that has no room for the metadata.
            Err(archive::Error::Store(_)) if takeover.is_some() => stores.takeover = takeover,
            claimed => drop(claimed?),
        }
    }
    Ok((stores, metadata))
}

/// Opens the object store and the metadata, and checks that they belong to the same cluster.
async fn open(
    board: &Board,
    config: &NodeConfig,
    datadir: PathBuf,
    group: Option<(Group, Bound)>,
    metrics: Arc<Metrics>,
    closing: &Closing,
    lacks_marker: bool,
) -> Result<(Stores, Metadata), bootstrap::BootstrapError> {
    let is_member = group.is_some() && Metadata::has_joined(&datadir);
    let (mut stores, outage) = Stores::open(board, config, &datadir, is_member, metrics).await?;
    let failure = stores.failure.take();
    let main = stores.main.as_ref();
    let proposal_timeout = group.as_ref().map(|(group, _)| group.proposal_timeout);
    let allowed = group.as_ref().and_then(|(group, _)| group.feature_level);
    let feature_level = bootstrap::feature_level(allowed);
    let cluster = match group {
        Some((group, bound)) => Some(cluster_of(board, group, bound, main, is_member).await?),
        None if Metadata::is_fresh(&datadir) => {
            bootstrap::check_fresh(main).await?;
            None
        }
        None => None,
    };
    let options = Options {
        datadir,
        proposal_timeout: proposal_timeout.unwrap_or(PROPOSAL_TIMEOUT),
        snapshot_after_entries: bound("ROADSTEAD_SNAPSHOT_AFTER", SNAPSHOT_AFTER_ENTRIES),
        keep_entries: bound("ROADSTEAD_LOG_KEPT", LOG_ENTRIES_KEPT),
        feature_level_max: feature_level,
        cluster,
    };
    spare::release_if_needed(&options.datadir);
    let metadata = Metadata::open(board, &options).await?;
    closing.own_metadata(metadata.clone());
    if let Some(error) = failure {
        with_quorum(|| stores.check(&metadata)).await?;
        if !stores.can_leave_main().await {
            return Err(error.into());
        }
    }
    let start = || async {
        stores.check(&metadata).await?;
        if lacks_marker {
            return bootstrap::start_node(&metadata, &metadata.settings().await?).await;
        }
        let joined = match &outage {
            Some(outage) => outage.join_or_bootstrap(&metadata).await,
            None => joining::join_or_bootstrap(&metadata, stores.serving.as_ref()).await,
        };
        let is_emptied = matches!(joined, Err(bootstrap::BootstrapError::StoreEmptied { .. }));
        if is_emptied && stores.can_leave_main().await {
            bootstrap::start_node(&metadata, &metadata.settings().await?).await?;
        } else {
            joined?;
        }
        stores.check(&metadata).await
    };
    loop {
        match with_quorum(start).await {
            Err(bootstrap::BootstrapError::Store(error)) if is_member && error.is_outage() => {
                store_outage::wait(with_causes(&error)).await;
            }
            started => break started?,
        }
    }
    metadata.reach_floor().await?;
    // Become a voter only after the store check. A node with the wrong store exits above, and the
    // cluster would lose its vote.
    metadata.vote().await?;
    metadata.formed().await;
    Ok((stores, metadata))
}

/// Builds the peer options for opening the metadata.
async fn cluster_of(
    board: &Board,
    group: Group,
    bound: Bound,
    store: &dyn BlobStore,
    is_member: bool,
) -> Result<Cluster, bootstrap::BootstrapError> {
    let found_refusal = match bootstrap::check_fresh(store).await {
        Ok(()) => None,
        Err(bootstrap::BootstrapError::Store(error)) if is_member => Some(error.to_string()),
        // This prevents only bootstrapping: a joining node expects to find its cluster's marker.
        Err(
            error @ (bootstrap::BootstrapError::StoreInUse { .. }
            | bootstrap::BootstrapError::StoreUnmarked),
        ) => Some(error.to_string()),
        Err(error) => return Err(error),
    };
    tracing::info!("advertising peer address {}", group.advertise);
    let tls = group.tls.map(|files| {
        Tls::open(
            board,
            TlsFiles {
                ca: files.ca,
                certificate: files.certificate,
                key: files.key,
            },
        )
    });
    let tls = tls.transpose()?.map(Arc::new);
    if let (Some(tls), Some(host)) = (&tls, group.advertise.host()) {
        tls.check(host)?;
    }
    Ok(Cluster {
        name: group.name,
        tls,
        listener: bound.into_listener(),
        address: group.advertise.to_string(),
        members: group.members.iter().map(ToString::to_string).collect(),
        join: group.join.map(|address| address.to_string()),
        found_refusal,
        timing: group.timing,
    })
}

/// Applies the configured ages to the cluster settings, waiting for a quorum if necessary.
async fn apply_ages(metadata: &Metadata, config: &NodeConfig) -> Result<(), gc::CollectionError> {
    let purging = &config.storage.upload_purging;
    with_quorum(|| gc::sync_ages(metadata, &config.collection, purging)).await?;
    if let Some(period) = config.collection.trash {
        with_quorum(|| gc::sync_trash(metadata, period)).await?;
    }
    Ok(())
}

/// Applies `import.mode`, waiting for a quorum if necessary.
async fn schedule_import(
    config: &NodeConfig,
    metadata: &Metadata,
    store: &dyn BlobStore,
) -> Result<(), Stopped> {
    let scheduled = with_quorum(|| import::schedule(config.import, metadata, store)).await;
    scheduled.map_err(|error| {
        Stopped::Start(format!(
            "set import.mode to `manual` until this is resolved: {}",
            with_causes(&error)
        ))
    })
}

/// No restart helps a node that its cluster has excluded, so it exits as for an invalid
/// configuration, after which service managers leave it stopped.
fn open_error(error: Source) -> Stopped {
    match error.downcast_ref() {
        Some(bootstrap::BootstrapError::Open(error)) if error.is_exclusion() => {
            Stopped::Config(with_causes(error))
        }
        _ => start_error(&*error),
    }
}
