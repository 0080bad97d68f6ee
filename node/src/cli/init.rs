//! `roadstead init`: writes everything that a secure single node or cluster needs.

mod haproxy;
mod local;
mod templates;

use std::collections::BTreeSet;
use std::error::Error;
use std::fs::{self, DirBuilder};
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use clap::Args;
use ipnet::IpNet;
use rustls::pki_types::ServerName;
use url::Url;

use super::cluster::certs::{self, Authority, CLIENT, Issued, PEER, SERVER};
use super::htpasswd;
use super::limits::CERTIFICATE_DAYS;
use super::remote::{CliError, print};
use crate::auth::secret;
use crate::config::ADMINISTRATION_PORT;

const PUBLIC: u32 = 0o644;
const PRIVATE: u32 = 0o600;
const METRICS_PORT: u16 = 5002;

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

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Output directory. It must be empty or absent.
    #[arg(default_value = "roadstead-setup")]
    directory: PathBuf,
    /// Set up a registry for this machine alone, without TLS and without root.
    #[arg(long, conflicts_with_all = NOT_LOCAL)]
    local: bool,
    /// Host name or IP address at which clients reach the registry. Required without --local.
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
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u16).range(1024..))]
    port: u16,
    /// Port of each node for traffic between nodes.
    #[arg(long, value_name = "PORT", default_value_t = 7400, value_parser = clap::value_parser!(u16).range(1024..))]
    peer_port: u16,
    /// Port of each node for administration from other machines. With --local, the default is 5055.
    #[arg(long, value_name = "PORT", default_value_t = crate::config::REMOTE_ADMIN_PORT, value_parser = clap::value_parser!(u16).range(1024..))]
    admin_port: u16,
    /// Port of each node for Prometheus. Defaults to 5002, or the next port that no option uses.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    metrics_port: Option<u16>,
    /// HTTPS port of HAProxy.
    #[arg(long, value_name = "PORT", default_value_t = 443, value_parser = clap::value_parser!(u16).range(1..))]
    proxy_port: u16,
    /// Directory in which a node's files will be installed.
    #[arg(long, value_name = "DIR", default_value = "/etc/roadstead", value_parser = directory)]
    config_dir: String,
    /// Directory for a node's data, on a local disk.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/roadstead", value_parser = directory)]
    data_dir: String,
}

fn host(text: &str) -> Result<String, &'static str> {
    match ServerName::try_from(text) {
        Ok(_) => Ok(text.trim_end_matches('.').to_ascii_lowercase()),
        Err(_) => Err("expected a host name or IP address, without a scheme or port"),
    }
}

/// Accepts paths that need no quoting in a systemd unit or a shell.
fn directory(text: &str) -> Result<String, &'static str> {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+".contains(c);
    let text = text.trim_end_matches('/');
    if text.starts_with('/') && text.chars().all(is_plain) {
        return Ok(text.to_owned());
    }
    Err("expected an absolute path of letters, digits and the characters . _ - +")
}

fn network(text: &str) -> Result<IpNet, &'static str> {
    let network = text
        .parse()
        .or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    network.map_err(|_| "expected an IP address or a network, such as 10.0.0.0/24")
}

impl Arguments {
    fn is_cluster(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// The hosts of the nodes. A single node has the registry's name.
    fn hosts(&self) -> &[String] {
        if self.is_cluster() {
            &self.nodes
        } else {
            std::slice::from_ref(&self.host)
        }
    }

    fn metrics_port(&self) -> u16 {
        let taken = [self.port, self.peer_port, self.admin_port, self.proxy_port];
        let mut default = METRICS_PORT;
        while taken.contains(&default) {
            default += 1;
        }
        self.metrics_port.unwrap_or(default)
    }

    fn check(&self) -> Result<(), &'static str> {
        let distinct = BTreeSet::from_iter(&self.nodes).len();
        let ports = [self.port, self.peer_port, self.admin_port];
        let ports = BTreeSet::from_iter(ports.into_iter().chain(templates::LOCAL_PORTS));
        if !self.local && self.host == NO_HOST {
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

/// The files of a setup, with their permissions, by path below the output directory.
#[derive(Default)]
struct Files(Vec<(String, String, u32)>);

impl Files {
    fn add(&mut self, path: impl Into<String>, text: impl Into<String>, mode: u32) {
        self.0.push((path.into(), text.into(), mode));
    }

    fn add_pair(&mut self, stem: &str, issued: &Issued) {
        self.add(format!("{stem}.pem"), &issued.certificate, PUBLIC);
        self.add(format!("{stem}.key"), &issued.key, PRIVATE);
    }

    fn save(&self, directory: &Path) -> Result<(), Box<dyn Error>> {
        for (path, text, mode) in &self.0 {
            let path = directory.join(path);
            let parent = path.parent().unwrap_or(directory);
            let created = DirBuilder::new().recursive(true).mode(0o700).create(parent);
            created.map_err(|error| format!("{}: {error}", parent.display()))?;
            certs::write(&path, text, *mode)?;
        }
        Ok(())
    }
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CliError> {
    arguments.check().map_err(CliError::usage)?;
    let directory = arguments.directory.display();
    match fs::read_dir(&arguments.directory).map(|mut entries| entries.next()) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(CliError::general(format!("{directory}: {error}")));
        }
        Ok(Some(_)) => {
            return Err(CliError::general(format!(
                "{directory} is not empty; choose another directory, so that no key is replaced"
            )));
        }
        _ => {}
    }
    let password = secret::random::<16>().map_err(|error| CliError::general(error.to_string()))?;
    let users = htpasswd::entry(&arguments.admin, &password)? + "\n";
    let mut files = Files::default();
    files.add("admin-password", format!("{password}\n"), PRIVATE);
    if arguments.local {
        let steps = local::generate(arguments, (&users, &password), &mut files)?;
        // The images are private too, and the directory may have existed.
        let saved = files.save(&arguments.directory).and_then(|()| {
            Ok(fs::set_permissions(
                &arguments.directory,
                fs::Permissions::from_mode(0o700),
            )?)
        });
        saved.map_err(|error| CliError::general(error.to_string()))?;
        return print(&format!("Wrote the setup to {directory}.\n\n{steps}"));
    }
    generate(arguments, &users, &mut files)
        .and_then(|()| files.save(&arguments.directory))
        .map_err(|error| CliError::general(error.to_string()))?;
    print(&format!(
        "Wrote the setup to {directory}. Its README.txt repeats these steps.\n\n{}",
        templates::steps(arguments)
    ))
}

fn generate(arguments: &Arguments, users: &str, files: &mut Files) -> Result<(), Box<dyn Error>> {
    // The cluster's CA grants control of the cluster, so clients trust a different one.
    let (https, https_ca) = Authority::generate("HTTPS")?;
    files.add_pair("ca/https-ca", &https_ca);
    let mut cluster = None;
    if arguments.is_cluster() {
        let (authority, ca) = cluster.insert(Authority::generate("cluster")?);
        files.add_pair("ca/cluster-ca", ca);
        let operator = authority.issue(&["operator".to_owned()], CLIENT, CERTIFICATE_DAYS)?;
        files.add_pair("ca/operator", &operator);
    }
    let secrets_key = secret::random::<32>()? + "\n";
    for host in arguments.hosts() {
        let path = |name: &str| format!("nodes/{host}/{name}");
        let mut names = vec![host.clone(), arguments.host.clone()];
        names.dedup();
        files.add_pair(
            &path("https"),
            &https.issue(&names, SERVER, CERTIFICATE_DAYS)?,
        );
        if let Some((authority, ca)) = &cluster {
            let peer = authority.issue(&names[..1], PEER, CERTIFICATE_DAYS)?;
            files.add_pair(&path("peer"), &peer);
            files.add(path("cluster-ca.pem"), &ca.certificate, PUBLIC);
        }
        if arguments.s3_bucket.is_some() {
            files.add(path("environment"), templates::ENVIRONMENT, PRIVATE);
        }
        files.add(path("htpasswd"), users, PRIVATE);
        files.add(path("secrets.key"), &secrets_key, PRIVATE);
        files.add(
            path("config.yml"),
            templates::config(arguments, host),
            PUBLIC,
        );
        files.add(
            path("roadstead.service"),
            templates::unit(arguments),
            PUBLIC,
        );
    }
    let names = std::slice::from_ref(&arguments.host);
    let Issued { certificate, key } = https.issue(names, SERVER, CERTIFICATE_DAYS)?;
    files.add("haproxy/registry.pem", certificate + &key, PRIVATE);
    files.add("haproxy/https-ca.pem", https_ca.certificate, PUBLIC);
    files.add("haproxy/haproxy.cfg", haproxy::config(arguments), PUBLIC);
    files.add("README.txt", templates::steps(arguments), PUBLIC);
    Ok(())
}
