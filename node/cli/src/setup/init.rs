//! `roadstead init`: writes everything that a secure single node or cluster needs.

mod adopt;
mod certificates;
mod derive;
mod environment;
mod files;
mod haproxy;
mod installed;
mod local;
mod plan;
mod report;
mod templates;
mod update;

use std::collections::BTreeSet;
use std::error::Error;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::SystemTime;
use std::{fs, io};

use clap::Args;
use files::{CHECKSUMS, Files, GITIGNORE, HISTORY, INVENTORY, PASSWORD, README};
use ipnet::IpNet;
use roadstead_auth::accounts::secret;
use roadstead_config::setup::{LOCAL_PORTS, Layout, Ports, directory, host, network};
use roadstead_config::{ADMINISTRATION_PORT, ConfigError, setup};
use url::Url;

use super::htpasswd;
use crate::connection::remote::{CliError, print};

type Fallible<T> = Result<T, Box<dyn Error>>;

/// Stands for an omitted `--host`. The name is reserved, so no registry can have it.
const NO_HOST: &str = "host.invalid";

/// The options that mean nothing with `--local`.
const NOT_LOCAL: [&str; 10] = [
    "host",
    "nodes",
    "shared_directory",
    "s3_bucket",
    "proxies",
    "peer_port",
    "metrics_port",
    "proxy_port",
    "config_dir",
    "data_dir",
];

/// The further options that mean nothing with `--update`.
const NOT_UPDATED: [&str; 6] = [
    "local",
    "admin",
    "port",
    "admin_port",
    "s3_region",
    "s3_endpoint",
];

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Output directory. Without --update, it must be empty or absent.
    #[arg(default_value = "roadstead-setup")]
    directory: PathBuf,
    /// Set up a registry for this machine alone, without TLS and without root.
    #[arg(long, conflicts_with_all = NOT_LOCAL)]
    local: bool,
    /// Host name or IP address at which clients reach the registry. Required without --local or --update.
    #[arg(long, value_parser = host, default_value = NO_HOST, hide_default_value = true)]
    host: String,
    /// Host names or IP addresses of three or five nodes. Omit it for a single node.
    #[arg(long = "node", value_name = "HOST", value_delimiter = ',', value_parser = host)]
    nodes: Vec<String>,
    /// User name of the administrator.
    #[arg(long, value_name = "NAME", default_value = "admin")]
    admin: String,
    /// Store blobs in this directory, which every node mounts.
    #[arg(long, value_name = "DIR", value_parser = directory, conflicts_with = "s3_bucket")]
    shared_directory: Option<String>,
    /// Store blobs in this S3 bucket.
    #[arg(long, value_name = "NAME", requires = "s3_region")]
    s3_bucket: Option<String>,
    /// Region of the bucket.
    #[arg(long, value_name = "NAME", requires = "s3_bucket")]
    s3_region: Option<String>,
    /// URL of an S3-compatible service.
    #[arg(long, value_name = "URL", requires = "s3_bucket")]
    s3_endpoint: Option<Url>,
    /// Addresses or networks of the machines that run HAProxy.
    #[arg(long = "proxy", value_name = "CIDR", value_delimiter = ',', value_parser = network)]
    proxies: Vec<IpNet>,
    /// Port of each node for clients.
    #[arg(long, default_value_t = Ports::DEFAULT.registry, value_parser = clap::value_parser!(u16).range(1024..))]
    port: u16,
    /// Port of each node for traffic between nodes.
    #[arg(long, value_name = "PORT", default_value_t = Ports::DEFAULT.peer, value_parser = clap::value_parser!(u16).range(1024..))]
    peer_port: u16,
    /// Port of each node for administration from other machines. With --local, the default is 5055.
    #[arg(long, value_name = "PORT", default_value_t = Ports::DEFAULT.admin, value_parser = clap::value_parser!(u16).range(1024..))]
    admin_port: u16,
    /// Port of each node for Prometheus. Defaults to 5002, or the next port that no option uses.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    metrics_port: Option<u16>,
    /// HTTPS port of HAProxy.
    #[arg(long, value_name = "PORT", default_value_t = Ports::DEFAULT.proxy, value_parser = clap::value_parser!(u16).range(1..))]
    proxy_port: u16,
    /// Directory in which a node's files will be installed.
    #[arg(long, value_name = "DIR", default_value = setup::CONFIG_DIR, value_parser = directory)]
    config_dir: String,
    /// Directory for a node's data, on a local disk.
    #[arg(long, value_name = "DIR", default_value = setup::DATA_DIR, value_parser = directory)]
    data_dir: String,
    #[command(flatten)]
    existing: update::Options,
}

impl Arguments {
    fn is_cluster(&self) -> bool {
        !self.nodes.is_empty()
    }

    fn layout(&self) -> Layout {
        let mut seen = BTreeSet::new();
        Layout {
            host: self.host.clone(),
            proxies: self
                .proxies
                .iter()
                .copied()
                .filter(|proxy| seen.insert(*proxy))
                .collect(),
            nodes: self.nodes.clone(),
            ports: Ports {
                registry: self.port,
                peer: self.peer_port,
                admin: self.admin_port,
                metrics: self.metrics_port(),
                proxy: self.proxy_port,
            },
            config_dir: self.config_dir.clone(),
            data_dir: self.data_dir.clone(),
        }
    }

    fn metrics_port(&self) -> u16 {
        let taken = [self.port, self.peer_port, self.admin_port, self.proxy_port];
        let mut default = Ports::DEFAULT.metrics;
        while taken.contains(&default) {
            default += 1;
        }
        self.metrics_port.unwrap_or(default)
    }

    fn check(&self) -> Result<(), &'static str> {
        let distinct = BTreeSet::from_iter(&self.nodes).len();
        let ports = [self.port, self.peer_port, self.admin_port];
        let ports = BTreeSet::from_iter(ports.into_iter().chain(LOCAL_PORTS));
        if self.existing.need_update() {
            Err("--dry-run, --adopt, --drop-name and --output require --update")
        } else if !self.local && self.host == NO_HOST {
            Err("pass --host NAME for a server, or --local for this machine alone")
        } else if distinct != self.nodes.len() || ![0, 3, 5].contains(&distinct) {
            Err("--node needs three or five different hosts; omit it for a single node")
        } else if self.is_cluster() && self.shared_directory.is_none() && self.s3_bucket.is_none() {
            Err("the nodes of a cluster share one store; pass --s3-bucket or --shared-directory")
        } else if self.admin == "*" {
            Err("the user name `*` would make every user an administrator")
        } else if self.local {
            let is_free = ![self.admin_port, ADMINISTRATION_PORT].contains(&self.port);
            is_free
                .then_some(())
                .ok_or("--port must differ from --admin-port, and 5055 is in use")
        } else if ports.len() < 5 {
            Err("--port, --peer-port and --admin-port must differ, and 5001 and 5055 are in use")
        } else if ports.contains(&self.metrics_port()) {
            Err("--metrics-port must differ from the other ports, and 5001 and 5055 are in use")
        } else {
            Ok(())
        }
    }
}

fn failure(error: Box<dyn Error>) -> CliError {
    match error.downcast::<ConfigError>() {
        Ok(invalid) => CliError::config(invalid.to_string()),
        Err(other) => CliError::general(other.to_string()),
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), CliError> {
    if arguments.existing.update {
        return update::run(&arguments.directory, &arguments.existing);
    }
    arguments.check().map_err(CliError::usage)?;
    let directory = arguments.directory.display();
    match fs::read_dir(&arguments.directory).map(|mut entries| entries.next()) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(CliError::general(format!("{directory}: {error}")));
        }
        Ok(Some(_)) => {
            return Err(CliError::general(format!(
                "{directory} is not empty; choose another directory, so that no key is replaced. \
                 To change a setup, edit its setup.yml and pass --update"
            )));
        }
        _ => {}
    }
    let password = secret::random::<16>().map_err(|error| CliError::general(error.to_string()))?;
    let users = htpasswd::entry(&arguments.admin, &password)? + "\n";
    let mut files = Files::default();
    files.add(PASSWORD, format!("{password}\n"));
    if arguments.local {
        files.add(GITIGNORE, "*\n");
        let steps = local::generate(arguments, (&users, &password), &mut files)?;
        // The images are private too, and the directory may have existed.
        let saved = files.save(&arguments.directory, |_| 0o600).and_then(|()| {
            Ok(fs::set_permissions(
                &arguments.directory,
                fs::Permissions::from_mode(0o700),
            )?)
        });
        saved.map_err(failure)?;
        return print(&format!("Wrote the setup to {directory}.\n\n{steps}"));
    }
    generate(arguments, &users, &mut files)
        .and_then(|()| files.save(&arguments.directory, files::mode))
        .map_err(failure)?;
    print(&format!(
        "Wrote the setup to {directory}. Its README.txt repeats these steps.\n\n{}",
        String::from_utf8_lossy(files.get(README).unwrap_or_default())
    ))
}

fn generate(arguments: &Arguments, users: &str, files: &mut Files) -> Fallible<()> {
    let layout = arguments.layout();
    let shared = templates::shared(arguments);
    files.add(setup::FILE, templates::description(&layout, &shared));
    files.add(INVENTORY, templates::INVENTORY);
    files.add(GITIGNORE, templates::IGNORED);
    files.add(HISTORY, templates::HISTORY);
    files.add("shared/htpasswd", users);
    files.add("shared/secrets.key", secret::random::<32>()? + "\n");
    if arguments.s3_bucket.is_some() {
        files.add("shared/environment", templates::ENVIRONMENT);
    }
    // Scripts edit the first configuration by its lines, so it has the layout of earlier releases.
    for host in layout.hosts() {
        files.add(
            format!("nodes/{host}/config.yml"),
            templates::config(&layout, host, &shared),
        );
    }
    let derived = derive::derive(files, SystemTime::now())?;
    files.extend(&derived.all_files());
    files.extend(&derive::schema(files));
    files.add(CHECKSUMS, plan::record(&derived.files));
    let record = installed::record(files, &[]);
    files.extend(&record);
    Ok(())
}
