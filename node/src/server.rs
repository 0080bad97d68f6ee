//! Assembles a node from its components and defines their startup and shutdown order.
//!
//! Raft, RocksDB and the storage drivers run on a multi-threaded Tokio runtime. Actix's workers and
//! arbiters run separately and reach them through handles that only send messages.

mod blob_cache;
pub mod bootstrap;
mod closing;
mod diagnostics;
mod directories;
mod events;
pub(crate) mod limits;
mod listeners;
mod maintenance;
mod monitor;
mod nfs;
pub(crate) mod offline;
mod policies;
pub(crate) mod recovery;
mod reload;
mod remotes;
mod resources;
pub mod restore;
mod scratch;
mod serving;
mod spare;
mod stateless;
mod store_outage;
mod stores;
mod unmounted;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use actix_rt::System;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::{Cluster, Metadata, Options, Tls, TlsFiles};
use roadstead_crash::bound;
use roadstead_storage::BlobStore;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;

use self::closing::Closing;
use self::directories::{Directories, absolute};
use self::limits::{LOG_ENTRIES_KEPT, SNAPSHOT_AFTER_ENTRIES};
use self::listeners::Listeners;
use self::reload::Reloader;
pub(crate) use self::remotes::Remotes;
use self::serving::Serving;
use self::stores::Stores;
use crate::auth::{Authenticator, Backend, enforcement};
use crate::base::conditions::STARTING;
use crate::base::error::{Source, with_causes};
use crate::base::net::{Bound, ListenSocket, Listener};
use crate::base::runtime::limits::{Capacity, FILE_DESCRIPTORS_MIN};
use crate::base::runtime::quorum::with_quorum;
use crate::base::secrets::Keyring;
pub use crate::base::store::open as open_store;
use crate::base::telemetry::Metrics;
use crate::base::telemetry::logs::{self, Logs};
use crate::base::telemetry::traces;
pub use crate::compat::config::run;
use crate::config::limits::PROPOSAL_TIMEOUT;
use crate::config::{Group, LoadedConfig, NodeConfig};
use crate::content::registry::Policy;
use crate::exchange::import;
use crate::exchange::notifications::Endpoints;
use crate::http::{Guard, StartupListener};
use crate::maintenance::archive;
use crate::maintenance::gc;

/// The reason why a node failed to start or stopped with an error.
#[derive(Debug)]
pub enum Stopped {
    /// The configuration is invalid.
    Config(String),
    /// The node could not start.
    Start(String),
    /// The node failed while running.
    Failed(String),
}

/// Runs a node until it is told to stop or fails.
pub(crate) fn run_node(board: Board, loaded: LoadedConfig) -> Result<(), Stopped> {
    let policy = Policy::of(&loaded.config).map_err(Stopped::Config)?;
    // This must run before anything else opens files.
    let capacity = file_capacity()?;
    let inherited = ListenSocket::inherited().map_err(system_error("use the activation socket"))?;
    let logs = logs::install(&loaded.config.log).map_err(|error| start_error(&error))?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    let backend = Backend::load(&board, &loaded).map_err(Stopped::Config)?;
    board.facts().authentication = enforcement::configured(&loaded.config);
    // Peers can request the status before the monitor has run.
    board.facts().health.not_ready_reason = STARTING.to_owned();
    // Outlives the runtime, whose tasks could otherwise write to a removed temporary directory.
    let directories = Directories::of(&loaded.config)?;
    let runtime = Builder::new_multi_thread()
        .thread_name("roadstead")
        .enable_all()
        .build()
        .map_err(system_error("start the runtime"))?;
    let exporter = traces::install(runtime.handle());
    let closing = Closing::default();
    let prepared = Prepared {
        loaded,
        board,
        policy,
        backend,
        inherited,
        capacity,
    };
    let serving = serve(prepared, &directories, closing.clone(), &runtime, &logs);
    let result = System::new().block_on(serving);
    drop(exporter);
    closing.close(runtime);
    drop(logs);
    result
}

fn start_error(error: &dyn std::error::Error) -> Stopped {
    Stopped::Start(with_causes(error))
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

/// Returns a function that converts an OS error into a startup error naming the failed action.
fn system_error(what: &'static str) -> impl Fn(io::Error) -> Stopped {
    move |error| {
        let hint = match error.kind() {
            io::ErrorKind::WouldBlock => {
                "; the thread limit may be exhausted: check `ulimit -u` and the task limit of \
                 the service or container"
            }
            _ => "",
        };
        Stopped::Start(format!("cannot {what}: {error}{hint}"))
    }
}

/// What a node loads before it has a runtime.
struct Prepared {
    loaded: LoadedConfig,
    board: Board,
    policy: Policy,
    backend: Option<Backend>,
    inherited: Option<ListenSocket>,
    capacity: Capacity,
}

/// The dependencies shared by all components at startup.
struct Environment<'a> {
    board: Board,
    config: NodeConfig,
    capacity: Capacity,
    runtime: &'a Runtime,
    logs: &'a Logs,
    metrics: Arc<Metrics>,
    directories: &'a Directories,
    webhooks: Endpoints,
    remotes: Remotes,
    keyring: Keyring,
    closing: Closing,
}

/// Starts a node, waits for a reason to stop, and shuts it down.
async fn serve(
    prepared: Prepared,
    directories: &Directories,
    closing: Closing,
    runtime: &Runtime,
    logs: &Logs,
) -> Result<(), Stopped> {
    let Prepared {
        loaded,
        board,
        policy,
        backend,
        inherited,
        capacity,
    } = prepared;
    let reloader = Reloader::listen(&board, &loaded, logs.filter());
    let reloader = reloader.map_err(system_error("listen for signals"))?;
    let resolved = runtime.spawn(stores::resolve(Box::new(loaded.config)));
    let (mut config, former) = resolved.await.map_err(|error| start_error(&error))?;
    let drain = config.cluster.group.as_ref().map(|group| group.drain);
    if let Some(timeout) = drain.and_then(|drain| drain.timeout) {
        config.http.drain_timeout = timeout;
    }
    let mut signals = Signals::listen().map_err(system_error("listen for signals"))?;
    let mut listeners = Listeners::bind(&board, &config, inherited)?;
    let (url, address) = (listeners.http.to_string(), listeners.http.address());
    let environment = Environment {
        keyring: Keyring::load(&board, &config).map_err(Stopped::Config)?,
        remotes: Remotes::new(&config).map_err(Stopped::Config)?,
        webhooks: Endpoints::new(&config.notifications)
            .map_err(|error| Stopped::Config(with_causes(&error)))?,
        directories,
        metrics: closing.new_metrics(),
        closing,
        board,
        config: *config,
        capacity,
        runtime,
        logs,
    };
    let found = find_cluster(&environment, &mut listeners, &mut signals).await?;
    let Some((mut stores, metadata)) = found else {
        return Ok(());
    };
    stores.configured.former = former;
    let guard = tokio::select! {
        guard = start_guard(&environment, backend, &policy, &metadata) => guard?,
        () = signals.next() => return Ok(()),
    };
    let serving = Serving::start(
        &environment,
        listeners,
        policy,
        guard,
        stores,
        metadata.clone(),
    )?;
    enforcement::warn_if_open(&environment.board, &environment.config, address);
    log_startup(&url, address, &environment);

    let result = tokio::select! {
        result = wait(&mut signals, &metadata) => result,
        never = Box::pin(reloader.run(&metadata)) => never,
        () = serving.fenced() => Err(Stopped::Failed(archive::Error::Fenced.to_string())),
    };
    // Forwarded connections need no metadata, so they can finish after a removal.
    let can_finish = result.is_ok() || serving.is_forwarding_its_last_clients();
    serving.drain();
    if let Err(Stopped::Failed(cause)) = &result {
        monitor::report_failure(&metadata, cause).await;
    }
    if let (Ok(()), Some(drain)) = (&result, drain) {
        // Give load balancers time to notice the drain before requests are rejected.
        tokio::select! {
            () = sleep(drain.notice) => {}
            () = signals.interrupted() => {}
        }
    }
    let is_graceful = can_finish && !environment.config.http.drain_timeout.is_zero();
    serving.stop(is_graceful, signals.interrupted()).await;
    tracing::info!("stopped");
    result
}

/// Sets up authentication and rate limits. It may wait for a quorum.
async fn start_guard(
    environment: &Environment<'_>,
    backend: Option<Backend>,
    policy: &Policy,
    metadata: &Metadata,
) -> Result<Guard, Stopped> {
    let config = &environment.config;
    let may_serve = enforcement::may_serve(config, &environment.directories.metadata, metadata);
    if !may_serve.await.map_err(Stopped::Start)? {
        return Ok(Guard::closed());
    }
    let authenticator = match backend {
        Some(backend) => {
            let (access, datadir) = (config.access.as_ref(), &environment.directories.metadata);
            let local_after = policy.reads().local_after;
            let started = Authenticator::start(backend, access, datadir, metadata, local_after);
            Some(started.await.map_err(Stopped::Start)?)
        }
        None => None,
    };
    Ok(Guard::new(
        authenticator,
        &config.http,
        &environment.metrics,
    ))
}

/// Opens the store and the metadata, and waits until the cluster has a quorum. Returns `None` if a
/// signal interrupts the wait.
async fn find_cluster(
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
        let http = StartupListener::start_on(http, None, *capacity);
        let admin = crate::admin::Waiting::start(
            listeners.administration.as_ref(),
            listeners.remote_administration.as_ref(),
            environment.runtime.handle(),
        );
        let failed = system_error("start the startup listener");
        Some((http.map_err(&failed)?, admin.map_err(&failed)?))
    } else {
        None
    };
    let mut opening = environment.runtime.spawn(open_or_restore(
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

/// Like [`open`], but a node without a data directory first restores its metadata from the archive.
async fn open_or_restore(
    board: Board,
    config: NodeConfig,
    datadir: PathBuf,
    group: Option<(Group, Bound)>,
    metrics: Arc<Metrics>,
    closing: Closing,
) -> Result<(Stores, Metadata), Source> {
    if config.archive.is_only_copy {
        Box::pin(stateless::restore(&config, &datadir)).await?;
    }
    let existed = datadir.exists();
    let opened = Box::pin(open(
        &board,
        &config,
        datadir.clone(),
        group,
        metrics,
        &closing,
    ))
    .await;
    if let Err(bootstrap::BootstrapError::Open(roadstead_cluster::OpenError::Refused(_))) = &opened
        && Metadata::discard_unused(&datadir).is_ok()
        && !existed
    {
        // Fails if the node has metadata.
        let _ = std::fs::remove_dir(&datadir);
    }
    let (stores, metadata) = opened?;
    if config.archive.is_only_copy {
        stateless::claim(metadata.clone(), Arc::clone(&stores.serving)).await?;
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
    let metadata = Metadata::open_on(board, &options).await?;
    closing.own_metadata(metadata.clone());
    if let Some(error) = failure {
        with_quorum(|| stores.check(&metadata)).await?;
        if !stores.can_leave_main().await {
            return Err(error.into());
        }
    }
    let start = || async {
        stores.check(&metadata).await?;
        let joined = match &outage {
            Some(outage) => outage.join_or_bootstrap(&metadata).await,
            None => bootstrap::join_or_bootstrap(&metadata, stores.serving.as_ref()).await,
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
        Tls::open_on(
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
    if let Some(period) = config.collection.trash
        && !with_quorum(|| gc::sync_trash(metadata, period)).await?
    {
        tokio::spawn(gc::sync_trash_later(metadata.clone(), period));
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

/// Raises the soft limit on open files to the hard limit. Fails if the resulting limit is too low.
fn file_capacity() -> Result<Capacity, Stopped> {
    let limit = getrlimit(Resource::Nofile);
    // If this fails, the existing limit is either sufficient or reported below.
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            maximum: limit.maximum,
        },
    );
    match getrlimit(Resource::Nofile).current {
        Some(found) if found < FILE_DESCRIPTORS_MIN => Err(Stopped::Start(format!(
            "the open file limit is {found}, but at least {FILE_DESCRIPTORS_MIN} is required; \
             raise it with `ulimit -n 65536` or systemd's `LimitNOFILE`"
        ))),
        // `None` means unlimited.
        found => Ok(Capacity::of(found)),
    }
}

/// Logs the listen address, the storage locations and a sample push command.
fn log_startup(url: &str, address: Option<std::net::SocketAddr>, environment: &Environment<'_>) {
    tracing::info!("roadstead {} listening on {url}", env!("CARGO_PKG_VERSION"));
    tracing::info!(
        blobs = %crate::base::store::location(&environment.config.storage.driver),
        metadata = %absolute(&environment.directories.metadata),
        "storage opened"
    );
    let Some(address) = address else { return };
    let port = address.port();
    // Docker keeps a login for each spelling of a host, and `init --local` prints this one.
    let host = if address.ip().is_unspecified() || address.ip() == std::net::Ipv4Addr::LOCALHOST {
        format!("localhost:{port}")
    } else {
        address.to_string()
    };
    tracing::info!("to push an image: docker tag IMAGE {host}/IMAGE && docker push {host}/IMAGE");
}

/// The signals that stop a node.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn listen() -> std::io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        Ok(Self {
            terminate,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for SIGINT, by which an operator at a terminal cuts the shutdown short. A second
    /// SIGTERM does not count, because a service manager may signal several processes of a group.
    async fn interrupted(&mut self) {
        self.interrupt.recv().await;
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Waits for a signal, a drain request or a failure of the metadata.
async fn wait(signals: &mut Signals, metadata: &Metadata) -> Result<(), Stopped> {
    tokio::select! {
        () = signals.next() => {
            tracing::info!("stopping: waiting for requests in flight");
            Ok(())
        }
        () = metadata.drained() => {
            tracing::info!("draining: waiting for requests in flight before stopping");
            Ok(())
        }
        error = metadata.failed() => {
            let message = with_causes(&error);
            tracing::error!("{message}");
            Err(Stopped::Failed(message))
        }
    }
}
