//! Assembles a node from its components and defines their startup and shutdown order.
//!
//! Raft, RocksDB and the storage drivers run on a multi-threaded Tokio runtime. Actix's workers and
//! arbiters run separately and reach them through handles that only send messages.

// Proving that a future is `Send` descends through every function that it awaits.
#![recursion_limit = "256"]

mod ca_files;
mod closing;
pub(crate) mod limits;
mod monitor;
mod opening;
#[cfg(test)]
mod reference;
mod reload;
mod serving;
mod signals;

use std::io;
use std::sync::Arc;

use actix_rt::System;
use roadstead_auth::authenticator::enforcement;
use roadstead_auth::{Authenticator, Backend};
use roadstead_base::conditions::STARTING;
use roadstead_base::error::{Stopped, with_causes};
use roadstead_base::integrity::store::open as open_store;
use roadstead_base::net::ListenSocket;
use roadstead_base::runtime::limits::{Capacity, FILE_DESCRIPTORS_MIN};
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_base::secrets::Keyring;
use roadstead_base::telemetry::logs::Logs;
use roadstead_base::telemetry::{Metrics, logs, traces};
use roadstead_cluster::Metadata;
use roadstead_cluster::conditions::Board;
use roadstead_config::{LoadedConfig, NodeConfig};
use roadstead_http::Guard;
use roadstead_maintenance::archive;
use roadstead_registry::Policy;
use roadstead_webhooks::Endpoints;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;

use self::closing::Closing;
use self::opening::directories::{Directories, absolute};
use self::opening::listeners::Listeners;
use self::opening::{find_cluster, stores};
use self::reload::Reloader;
use self::serving::Serving;
pub(crate) use self::serving::remotes::Remotes;
use self::signals::{Signals, wait};

/// Runs a node until it is told to stop or fails.
pub fn run_node(board: Board, loaded: LoadedConfig) -> Result<(), Stopped> {
    let policy = Policy::of(&loaded.config).map_err(Stopped::Config)?;
    // This must run before anything else opens files.
    let capacity = file_capacity()?;
    let inherited = ListenSocket::inherited().map_err(system_error("use the activation socket"))?;
    let logs = logs::install(&loaded.config.log).map_err(|error| start_error(&error))?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    let backend = Backend::load(&board, &loaded).map_err(Stopped::Config)?;
    let _ca_files = ca_files::watch(&board, &loaded.config).map_err(Stopped::Config)?;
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
    let has_default_listener = loaded.has_default_listener() && inherited.is_none();
    let resolved = runtime.spawn_boxed(stores::resolve(Box::new(loaded.config)));
    let (mut config, former) = resolved.await.map_err(|error| start_error(&error))?;
    let drain = config.cluster.group.as_ref().map(|group| group.drain);
    if let Some(timeout) = drain.and_then(|drain| drain.timeout) {
        config.http.drain_timeout = timeout;
    }
    let mut signals = Signals::listen().map_err(system_error("listen for signals"))?;
    let mut listeners = Listeners::bind(&board, &config, inherited)?;
    let (url, address) = (listeners.http.to_string(), listeners.http.address());
    let mut environment = Environment {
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
    opening::isolate_rehearsal(&mut environment.config, &metadata);
    let guard = tokio::select! {
        guard = start_guard(&environment, backend, address, &policy, &metadata) => guard?,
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
    if has_default_listener {
        tracing::info!(
            "only this machine can connect; to serve others, run `roadstead init` for a setup with \
             a login, or set REGISTRY_HTTP_ADDR=:5000 to let everyone pull, push and delete"
        );
    }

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
    listener: Option<std::net::SocketAddr>,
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
            let datadir = &environment.directories.metadata;
            let local_after = policy.reads().local_after;
            let keyring = &environment.keyring;
            let started =
                Authenticator::start(backend, config, datadir, metadata, keyring, local_after);
            Some(started.await.map_err(Stopped::Start)?)
        }
        None => None,
    };
    Ok(Guard::new(
        authenticator,
        &config.http,
        listener,
        &environment.metrics,
    ))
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
        blobs = %roadstead_base::integrity::store::location(&environment.config.storage.driver),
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
