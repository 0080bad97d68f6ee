//! The command-line interface.
//!
//! Exit codes: 0 success; 1 runtime failure; 2 invalid command line; 3 invalid configuration; 4 the
//! node could not start. Commands that contact a running node also use: 5 not found; 6 the node is
//! unreachable; 7 the node refused the request; 8 `verify` found a problem, or a restore was
//! partial.

// Proving that a future is `Send` descends through every function that it awaits.
#![recursion_limit = "256"]

mod accounts;
mod connection;
mod content;
mod exchange;
mod grammar;
pub(crate) mod limits;
mod operations;
mod policies;
mod setup;
mod terminal;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use clap_complete::Shell;
use roadstead_auth::Backend;
use roadstead_auth::authenticator::enforcement;
use roadstead_base::error::{Stopped, with_causes};
use roadstead_base::format;
use roadstead_cluster::conditions::Board;
use roadstead_config::{
    ConfigError, DataDirectory, FileKind, LoadedConfig, NodeConfig, UnknownKeys, policy_document,
};
use roadstead_registry::Policy;
use roadstead_webhooks::Endpoints;

use self::accounts::resources::{kinds, members};
use self::accounts::{access, resources, robots, tokens, users};
use self::connection::{credential_provider, login, remote};
use self::content::{browse, images, in_use, repositories, tags, trash, uploads, usage};
use self::exchange::{bundle, export, import, notifications, replication, site, upstream};
use self::grammar::{examples, groups, guesses};
use self::limits::{FREED_BYTES_KEPT, LARGE_BUFFER_BYTES};
use self::operations::{audit, cache, cluster, collection, doctor, garbage_collect, store, verify};
use self::policies::{policy, retention, scanner, vulnerabilities};
use self::setup::{health, htpasswd, init, tls_files};

/// The environment variable that names the configuration file if no argument does.
const CONFIGURATION_PATH: &str = "REGISTRY_CONFIGURATION_PATH";

/// Runs a node until it stops. The binary supplies it, so that the commands compile beside the server.
pub type RunNode = fn(Board, LoadedConfig) -> Result<(), Stopped>;

/// A container registry that runs as a cluster.
#[derive(Debug, Parser)]
#[command(name = "roadstead", version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node. Defaults to 127.0.0.1:5000 with data in ./data.
    Serve {
        /// Configuration file in CNCF Distribution format.
        config: Option<PathBuf>,
    },
    /// Write a secure setup for this machine, one server or a cluster.
    Init(init::Arguments),
    /// Validate configuration, and print the schemas of files.
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Log in to a registry, and save the connection as a context.
    Login(login::Login),
    /// Show your user and role, and the node that commands connect to.
    #[command(after_help = remote::EXIT_CODES)]
    Whoami(remote::Options),
    /// End a context's session and delete the context.
    Logout(login::Logout),
    /// List and select the connections that `login` saved.
    Context(login::Arguments),
    /// Create or update projects, users and other resources from files.
    ///
    /// Either all resources change or none does; a Policy document is a separate change.
    /// Exits with status 3 if a file is invalid.
    Apply(resources::Apply),
    /// Print resources for a file that `apply` reads.
    Get(resources::Get),
    /// Manage projects and their members.
    Project(members::Arguments<members::ProjectCommand>),
    /// Manage groups of users.
    Group(members::Arguments<members::GroupCommand>),
    #[command(skip)]
    Resource(kinds::Call),
    /// Manage cluster members, backups and certificates.
    Cluster(cluster::Arguments),
    /// Inspect and control garbage collection.
    Gc(collection::Arguments),
    /// Delete unreferenced content now, on a running or stopped node, like Distribution's command.
    GarbageCollect(garbage_collect::Arguments),
    /// List, copy and delete repositories.
    Repository(repositories::Arguments),
    /// List, delete and restore tags, or show the history of one.
    Tag(tags::Arguments),
    /// List, show, copy, block and delete images.
    Image(images::Arguments),
    /// Carry images to a registry without a network link, whole or as increments.
    Bundle(bundle::Arguments),
    /// List, restore and purge deleted tags, images and repositories.
    Trash(trash::Arguments),
    /// Report the images that clusters run, so that the registry keeps them.
    InUse(in_use::Arguments),
    /// Load images into the nodes' blob caches, or show the caches.
    Cache(cache::Arguments),
    /// Move the registry to another object store.
    Store(store::Arguments),
    /// Search repositories by name, tag or digest.
    Search(browse::Search),
    /// Find the images that have a vulnerability, show the status of scans, or request one.
    Vulnerabilities(vulnerabilities::Arguments),
    /// Run a worker that scans the registry's images with Trivy or Grype.
    Scanner(scanner::Arguments),
    /// Apply or show the rules for retention, quotas, tags and pulls.
    Policy(policy::Arguments),
    /// Preview or run the retention rules.
    Retention(retention::Arguments),
    /// Show sizes and quotas, or pulls, traffic and storage over time.
    Usage(usage::Arguments),
    /// Search the audit log.
    Audit(audit::Arguments),
    /// Manage webhooks and their deliveries.
    Webhook(notifications::Arguments),
    /// Manage and run replication rules.
    Replication(replication::Arguments),
    /// Pair two sites, check the pair, and fail over.
    Site(site::Arguments),
    /// Carry projects, users, robots and the policy to a site that is not paired.
    Accounts(resources::accounts::Arguments),
    /// Manage the registries that pull-through caches fetch from, and test connections.
    Upstream(upstream::Arguments),
    /// List and cancel uploads in progress.
    Upload(uploads::Arguments),
    /// Manage robot accounts.
    Robot(robots::Arguments),
    /// Manage users, their sessions and their personal tokens.
    User(users::Arguments),
    /// Manage your own personal tokens.
    Token(tokens::Arguments),
    /// Test access rules.
    Access(access::Arguments),
    /// Check a running registry, and print a remedy for each problem.
    Doctor(doctor::Arguments),
    /// Check the object store against the metadata while the registry runs.
    Verify(verify::Arguments),
    /// Index the CNCF Distribution data in this registry's store, without copying layers.
    Import(import::Arguments),
    /// Write all images in the storage layout of CNCF Distribution.
    Export(export::Arguments),
    /// Check that the local node is ready. Exits with status 1 if it is not.
    Health {
        /// Configuration file that the node was started with.
        config: Option<PathBuf>,
    },
    /// Let the kubelet pull images with each pod's service account token.
    CredentialProvider(credential_provider::Arguments),
    /// Print an htpasswd entry for the password on standard input.
    Htpasswd {
        /// User name.
        user: String,
    },
    /// Print the version.
    Version,
    /// Print a completion script for a shell.
    Completions {
        /// Shell to generate completions for.
        shell: Shell,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Validate a configuration file and the environment without starting a node.
    ///
    /// Before an upgrade, run it with the new binary on each node. It names the steps that apply.
    Check {
        /// Configuration file. If omitted, only the environment is checked.
        config: Option<PathBuf>,
    },
    /// Print the JSON Schema of a kind of file, with which an editor completes and checks its keys.
    Schema {
        /// The kind of file.
        #[arg(value_enum, default_value_t = FileKind::Config)]
        kind: FileKind,
    },
}

/// Runs the program with the given arguments, of which the first is the program name.
pub fn run(arguments: Vec<OsString>, run_node: RunNode) -> ExitCode {
    // Only help and usage errors need the whole tree with its examples, which takes a while to build.
    let name = arguments.get(1).cloned().unwrap_or_default();
    let matches = grammar::tree_for(&name).try_get_matches_from(&arguments);
    let matches = matches.or_else(|_| {
        groups::attach(examples::attach(grammar::tree())).try_get_matches_from(&arguments)
    });
    let command = match matches.and_then(|matches| grammar::select(&matches)) {
        Ok(command) => command,
        Err(mut error) => {
            guesses::explain(&mut error, &arguments);
            // clap also returns `--help` and `--version` as errors, but they are not failures.
            let code = if error.use_stderr() { 2 } else { 0 };
            // A closed terminal must not change the exit code.
            let _ = error.print();
            return ExitCode::from(code);
        }
    };
    match command {
        Command::Serve { config } => serve(config, run_node),
        Command::Config {
            command: ConfigCommand::Check { config },
        } => check(config),
        Command::Config {
            command: ConfigCommand::Schema { kind },
        } => write_line(io::stdout(), &format!("{:#}", kind.json_schema())),
        Command::Login(arguments) => remote::run(login::login(arguments)),
        Command::Whoami(options) => remote::run(login::show(&options)),
        Command::Logout(arguments) => remote::run(login::logout(arguments)),
        Command::Context(arguments) => remote::exit_code(login::context(arguments)),
        Command::Apply(arguments) => remote::run(resources::apply(arguments)),
        Command::Get(arguments) => remote::run(resources::get(arguments)),
        Command::Project(arguments) => remote::run(members::project(arguments)),
        Command::Group(arguments) => remote::run(members::group(arguments)),
        Command::Resource(call) => remote::run(kinds::run(call)),
        Command::Cluster(arguments) => cluster::run(arguments),
        Command::Gc(arguments) => remote::run(collection::run(arguments)),
        Command::GarbageCollect(arguments) => {
            remote::run(garbage_collect::run(arguments, run_node))
        }
        Command::Repository(arguments) => remote::run(repositories::run(arguments)),
        Command::Robot(arguments) => remote::run(robots::run(arguments)),
        Command::User(arguments) => remote::run(users::run(arguments)),
        Command::Token(arguments) => remote::run(tokens::run(arguments)),
        Command::Access(arguments) => remote::run(access::run(arguments)),
        Command::Tag(arguments) => remote::run(tags::run(arguments)),
        Command::Image(arguments) => remote::run(images::run(arguments)),
        Command::Bundle(arguments) => remote::run(bundle::run(arguments)),
        Command::Trash(arguments) => remote::run(trash::run(arguments)),
        Command::InUse(arguments) => remote::run(in_use::run(arguments)),
        Command::Cache(arguments) => remote::run(cache::run(arguments)),
        Command::Store(arguments) => remote::run(store::run(arguments)),
        Command::Policy(arguments) => remote::run(policy::run(arguments)),
        Command::Retention(arguments) => remote::run(retention::run(arguments)),
        Command::Usage(arguments) => remote::run(usage::run(arguments)),
        Command::Search(arguments) => remote::run(browse::search(arguments)),
        Command::Vulnerabilities(arguments) => remote::run(vulnerabilities::run(arguments)),
        Command::Scanner(arguments) => remote::run(scanner::run(arguments)),
        Command::Audit(arguments) => remote::run(audit::run(arguments)),
        Command::Webhook(arguments) => remote::run(notifications::run(arguments)),
        Command::Replication(arguments) => remote::run(replication::run(arguments)),
        Command::Site(arguments) => remote::run(site::run(arguments)),
        Command::Accounts(arguments) => remote::run(resources::accounts::run(arguments)),
        Command::Upstream(arguments) => remote::run(upstream::run(arguments)),
        Command::Upload(arguments) => remote::run(uploads::run(arguments)),
        Command::Import(arguments) => remote::run(import::run(arguments)),
        Command::Export(arguments) => remote::run(export::run(arguments)),
        Command::Init(arguments) => remote::exit_code(init::run(&arguments)),
        Command::Doctor(arguments) => remote::run(doctor::run(arguments)),
        Command::Verify(arguments) => remote::run(verify::run(arguments)),
        Command::Health { config } => remote::run(health::run(config)),
        Command::CredentialProvider(arguments) => {
            remote::exit_code(credential_provider::run(&arguments))
        }
        Command::Htpasswd { user } => remote::exit_code(htpasswd::run(&user)),
        Command::Version => write_line(
            io::stdout(),
            &format!("roadstead {}", env!("CARGO_PKG_VERSION")),
        ),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut grammar::tree(), "roadstead", &mut script);
            write_line(io::stdout(), String::from_utf8_lossy(&script).trim_end())
        }
    }
}

fn load(path: Option<PathBuf>) -> Result<LoadedConfig, ConfigError> {
    load_with(UnknownKeys::IgnoreHarmless, path)
}

fn load_with(unknown: UnknownKeys, path: Option<PathBuf>) -> Result<LoadedConfig, ConfigError> {
    let path = path.or_else(|| std::env::var_os(CONFIGURATION_PATH).map(PathBuf::from));
    // Variables that are not valid UTF-8 cannot be registry settings.
    let variables = std::env::vars_os();
    let variables = variables
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    NodeConfig::load_with(unknown, path.as_deref(), variables)
}

fn serve(path: Option<PathBuf>, run_node: RunNode) -> ExitCode {
    // This must run first, while the process has only one thread.
    roadstead_malloc::limit_retained_memory(LARGE_BUFFER_BYTES, FREED_BYTES_KEPT);
    let loaded = match load(path) {
        Ok(loaded) => loaded,
        Err(error) => return config_error(&error),
    };
    match run_node(Board::default(), loaded) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Stopped::Config(message)) => {
            print_error(&message);
            ExitCode::from(3)
        }
        Err(Stopped::Start(message)) => {
            print_error(&message);
            ExitCode::from(4)
        }
        Err(Stopped::Failed(message)) => {
            print_error(&message);
            ExitCode::from(1)
        }
    }
}

fn check(path: Option<PathBuf>) -> ExitCode {
    // Files that the configuration names report their warnings in the log.
    let log = tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_max_level(tracing::Level::WARN);
    let _log = tracing::subscriber::set_default(log.without_time().with_target(false).finish());
    let loaded = match load_with(UnknownKeys::Refuse, path) {
        Ok(loaded) => loaded,
        Err(error) => return config_error(&error),
    };
    for warning in &loaded.warnings {
        print_warning(warning);
    }
    let board = Board::default();
    if let Err(message) = Policy::of(&loaded.config).and_then(|_| Backend::load(&board, &loaded)) {
        print_error(&message);
        return ExitCode::from(3);
    }
    if let Some(file) = &loaded.config.policies.file {
        match policy_document::load_with_warnings(file) {
            Ok((_, warnings)) => warnings.iter().for_each(|it| print_warning(it)),
            Err(error) => return config_error(&error),
        }
    }
    let keyring = roadstead_base::secrets::Keyring::load(&board, &loaded.config);
    let clients = keyring
        .and_then(|_| roadstead_cache::clients(&loaded.config.proxy))
        .and_then(|_| roadstead_replication::clients(&loaded.config.replication));
    if let Err(message) = clients {
        print_error(&message);
        return ExitCode::from(3);
    }
    if let Err(message) = tls_files::check(&loaded.config) {
        print_error(&message);
        return ExitCode::from(3);
    }
    if let Err(error) = Endpoints::new(&loaded.config.notifications) {
        print_error(&with_causes(&error));
        return ExitCode::from(3);
    }
    if let DataDirectory::At(datadir) = &loaded.config.cluster.data
        && enforcement::has_lost_rules(&loaded.config, datadir)
    {
        print_warning(enforcement::MISSING_RULES);
    }
    let source = loaded
        .source
        .file
        .map_or_else(|| "defaults".to_owned(), |file| file.display().to_string());
    write_line(io::stdout(), &format!("{source}: configuration is valid"))
}

/// Says that a test uses settings from the environment, which a running node may not have loaded.
fn note_implicit_file() {
    print_error(
        "note: this tests the configuration that the environment names, not a running node; to \
         ask one, unset REGISTRY_CONFIGURATION_PATH",
    );
}

fn config_error(error: &ConfigError) -> ExitCode {
    for warning in error.warnings() {
        print_warning(warning);
    }
    print_error(&error.to_string());
    ExitCode::from(3)
}

/// Writes a line. Unlike `println!`, it does not panic on a closed pipe.
fn write_line(mut out: impl Write, text: &str) -> ExitCode {
    match writeln!(out, "{text}") {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn print_error(message: &str) {
    print_note(&format!("roadstead: {message}"));
}

/// Says what a command is doing, apart from its output.
fn print_note(message: &str) {
    let _ = write_line(io::stderr(), message);
}

fn print_warning(message: &str) {
    print_note(&format!("warning: {message}"));
}
