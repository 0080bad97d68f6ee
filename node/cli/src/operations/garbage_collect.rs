//! `roadstead garbage-collect`: Distribution's command line for a forced collection.
//!
//! It finds the leader from the configuration. A single node that is stopped is started in this
//! process for the duration of the run, without its public listeners and background work.

use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, thread};

use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, Args};
use roadstead_base::error::{CollectionError, Stopped, with_causes};
use roadstead_base::integrity::store::location;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::milliseconds;
use roadstead_config::{
    Address, AdminAccess, Auth, DataDirectory, Driver, Group, ImportMode, Level, LoadedConfig,
};
use roadstead_proto::rpc::admin::migration_client::MigrationClient;
use roadstead_proto::rpc::admin::{ClusterStatus, FreeSpaceRequest, GetImportStatusRequest};
use rustix::process::{Signal, geteuid, getpid, kill_process};

use super::collection::run::{consequences, force};
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print};
use crate::limits::{STARTUP_POLL, VERIFICATION_WAIT};
use crate::{RunNode, print_note};

const NO_FILE_WARNING: &str = "warning: no registry was found, because no configuration file was \
    given. Run `roadstead garbage-collect CONFIG`, or `roadstead gc run --older-than DURATION` for \
    the registry that you are logged in to";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES, mut_args(with_optional_value))]
pub(crate) struct Arguments {
    /// Configuration file of the node.
    config: Option<PathBuf>,
    /// Report what would be deleted without deleting it.
    #[arg(short, long)]
    dry_run: bool,
    /// Also delete manifests that no tag, index or subject holds.
    #[arg(short = 'm', long)]
    delete_untagged: bool,
    /// Print errors only.
    #[arg(short, long)]
    quiet: bool,
    /// Keep content that became unreferenced more recently. Defaults to `gc.backupretention` of the
    /// cluster or of the configuration, whichever is longer, and to `0s` without one. With an age,
    /// the command also destroys what retention and replication moved to the trash.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    older_than: Option<Duration>,
}

/// Lets a flag take an optional value, because Go's flag parser also accepts `--flag=true` and
/// `--flag=false`.
fn with_optional_value(argument: Arg) -> Arg {
    if !matches!(argument.get_action(), ArgAction::SetTrue) {
        return argument;
    }
    argument
        .num_args(0..=1)
        .require_equals(true)
        .value_name("BOOL")
        .value_parser(BoolishValueParser::new())
        .hide_possible_values(true)
}

pub(crate) async fn run(arguments: Arguments, run_node: RunNode) -> Result<(), CliError> {
    let loaded =
        crate::load(arguments.config).map_err(|error| CliError::config(error.to_string()))?;
    let config = &loaded.config;
    let older_than = arguments.older_than.or(config.collection.backup_retention);
    let has_explicit_age = arguments.older_than.is_some();
    let request = FreeSpaceRequest {
        older_than_ms: milliseconds(older_than.unwrap_or_default()),
        dry_run: arguments.dry_run,
        delete_untagged: arguments.delete_untagged,
        // Distribution's procedure is to make the registry read-only first.
        ignore_read_only: true,
        spares_automatic_removals: !has_explicit_age,
    };
    let output = (!arguments.quiet).then_some(Output::Table);
    let inform = |text: &str| output.map_or(Ok(()), |_| print(text));
    let Some(cluster_id) = cluster_id(&loaded).await? else {
        // The exit code stays 0, because a scheduled job can run before the node's first start.
        if loaded.source.file.is_none() {
            print_note(NO_FILE_WARNING);
        }
        let store = location(&config.storage.driver);
        return inform(&format!(
            "nothing to collect: no Roadstead node has used this store ({store})"
        ));
    };
    let verifies_at_start = config.archive.is_only_copy && !request.dry_run;
    let collect = async |node: Node| {
        if verifies_at_start {
            wait_for_verification(&node).await?;
        }
        let mut request = request;
        if !has_explicit_age {
            let retention_ms = node.collection_status().await?.backup_retention_ms;
            request.older_than_ms = request.older_than_ms.max(retention_ms);
        }
        inform(&consequences(request))?;
        force(&node, request, output).await?;
        if awaits_finalizing(&node).await {
            inform("Imported content frees no space until you run `roadstead import finalize`.")?;
        }
        Ok(())
    };
    let local = connect(
        config.cluster.administration.addr.clone(),
        None,
        &cluster_id,
    )
    .await;
    match (local, &config.cluster.group) {
        (local, Some(group)) => collect(leader(local, group, &cluster_id).await?).await,
        (Ok((node, _)), None) => collect(node).await,
        (Err(error), None) if error.is_refused() => Err(error),
        (Err(_), None) => {
            with_private_node(run_node, loaded, request.dry_run, &cluster_id, collect).await
        }
    }
}

/// Returns whether Distribution's files are still protected. A failed query does not fail the run.
async fn awaits_finalizing(node: &Node) -> bool {
    let status = MigrationClient::new(node.channel.clone())
        .get_import_status(GetImportStatusRequest {})
        .await;
    status.is_ok_and(|status| status.get_ref().phase != "none" && !status.get_ref().is_finalized)
}

/// Waits until the store is verified. A node without a data directory verifies it after each start,
/// and cannot collect before that.
async fn wait_for_verification(node: &Node) -> Result<(), CliError> {
    let started = Instant::now();
    while started.elapsed() < VERIFICATION_WAIT {
        if node.collection_status().await?.alarm != CollectionError::Unverified.to_string() {
            break;
        }
        tokio::time::sleep(STARTUP_POLL).await;
    }
    Ok(())
}

fn failure(error: impl std::error::Error) -> CliError {
    CliError::general(with_causes(&error))
}

/// Returns the ID of the cluster that owns the configured store.
async fn cluster_id(loaded: &LoadedConfig) -> Result<Option<String>, CliError> {
    let config = &loaded.config;
    // Opening the default store would create it in the working directory.
    if loaded.source.file.is_none()
        && config.storage.next.is_none()
        && matches!(&config.storage.driver, Driver::Filesystem { root } if root.is_relative() && !root.exists())
    {
        return Ok(None);
    }
    let store = roadstead_maintenance::store_move::settings::open_main(config)
        .await
        .map_err(failure)?;
    let marker = store.read_marker().await.map_err(failure)?;
    Ok(marker.map(|marker| marker.cluster_id.to_string()))
}

type Connected = Result<(Node, ClusterStatus), CliError>;

/// Connects to a node of the cluster. The default admin address may belong to another registry.
async fn connect(address: Address, group: Option<&Group>, cluster_id: &str) -> Connected {
    let tls = group.and_then(|group| group.tls.as_ref());
    let node = Options::of(address.clone(), tls).connect().await?;
    let status = node.cluster_status().await?;
    if status.cluster_id != cluster_id {
        return Err(CliError::general(format!(
            "the node at {address} belongs to another registry"
        )));
    }
    Ok((node, status))
}

/// Finds the leader through the local node, or through its peers if it is stopped.
async fn leader(mut found: Connected, group: &Group, cluster_id: &str) -> Result<Node, CliError> {
    for peer in [&group.advertise]
        .into_iter()
        .chain(&group.members)
        .chain(&group.join)
    {
        if found.is_err() {
            found = connect(peer.clone(), Some(group), cluster_id).await;
        }
    }
    let (node, status) = found?;
    if status.leader == status.answered_by {
        return Ok(node);
    }
    let leader = status
        .members
        .iter()
        .find(|member| member.node == status.leader);
    let address = leader.and_then(|leader| Address::parse(&leader.address));
    let address = address.ok_or_else(|| {
        CliError::general("the cluster has no leader; check `roadstead cluster status`")
    })?;
    Ok(connect(address, Some(group), cluster_id).await?.0)
}

/// Starts the node where no registry client can reach it, calls `work`, and stops it.
async fn with_private_node(
    run_node: RunNode,
    mut loaded: LoadedConfig,
    is_dry_run: bool,
    cluster_id: &str,
    work: impl AsyncFnOnce(Node) -> Result<(), CliError>,
) -> Result<(), CliError> {
    if let DataDirectory::At(datadir) = &loaded.config.cluster.data {
        run_as_owner(&datadir.join("identity"))?;
    }
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    let directory = tempfile::Builder::new()
        .permissions(private)
        .tempdir()
        .map_err(failure)?;
    let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|socket| socket.local_addr());
    let address = Address::loopback(free.map_err(failure)?.port());
    loaded.warnings.clear();
    // SIGHUP must not undo the changes below.
    loaded.source.file = None;
    let config = &mut loaded.config;
    let configured = std::mem::replace(&mut config.cluster.administration.addr, address.clone());
    config.cluster.administration.is_given = true;
    config.log.level = Level::Error;
    config.import = ImportMode::Manual;
    config.http.unix_socket = Some(directory.path().join("http.sock"));
    // A job's container often has the storage volume, but no certificates or password file.
    (config.http.tls, config.http.debug) = (None, None);
    (config.auth, config.access) = (Auth::None, None);
    config.cluster.admin_access = AdminAccess::default();
    let cannot_start = |reason: &str| {
        CliError::general(format!(
            "the node does not respond at {configured} (`cluster.admin.addr`); if it is running, \
             run this command on its host or in its container. Starting it failed: {reason}"
        ))
    };
    let prepared = Box::pin(roadstead_restore::offline::prepare(config, is_dry_run)).await;
    let _prepared = prepared.map_err(|error| cannot_start(&with_causes(&*error)))?;

    let server = thread::Builder::new()
        .spawn(move || run_node(Board::default(), loaded))
        .map_err(failure)?;
    let mut result = Err(CliError::general("interrupted"));
    while !server.is_finished() {
        if let Ok((node, _)) = connect(address.clone(), None, cluster_id).await {
            result = work(node).await;
            // The node handles this signal and shuts down gracefully.
            kill_process(getpid(), Signal::TERM).map_err(failure)?;
            break;
        }
        tokio::time::sleep(STARTUP_POLL).await;
    }
    // Join on another thread, because this one must close the connection that the node is waiting
    // for.
    match spawn_blocking(|| server.join()).await {
        Ok(Ok(Err(Stopped::Config(reason) | Stopped::Failed(reason)))) => {
            Err(CliError::general(reason))
        }
        Ok(Ok(Err(Stopped::Start(reason)))) => Err(cannot_start(&reason)),
        _ => result,
    }
}

/// Restarts this command as the owner of `path` if it runs as root, as cron jobs do. A registry
/// could not write to the files that root would leave there.
pub(crate) fn run_as_owner(path: &Path) -> Result<(), CliError> {
    match path.metadata() {
        Ok(owner) if geteuid().is_root() && owner.uid() != 0 => {
            let error = Command::new(env::current_exe().map_err(failure)?)
                .args(env::args_os().skip(1))
                .uid(owner.uid())
                .gid(owner.gid())
                .exec();
            Err(CliError::general(format!(
                "cannot run as the owner of {}: {error}",
                path.display()
            )))
        }
        _ => Ok(()),
    }
}
