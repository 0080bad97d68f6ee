//! The texts that `roadstead init` writes.

use std::net::IpAddr;

use roadstead_config::setup::{DEBUG_PORT, Layout, Ports, Settings};
use roadstead_config::{ADMIN_GROUP, setup};
use serde_json::json;

use super::Arguments;
use super::files::SCHEMA;
use crate::limits::{CERTIFICATE_DAYS, RENEWAL_DAYS};

pub(super) const BLOBS: &str = "storage.filesystem.rootdirectory";

/// The trusted proxies of a setup that names none.
pub(super) const LOOPBACK: &str = "127.0.0.0/8";

pub(super) const GENERATED: &str = "# Generated from setup.yml by `roadstead init`. Do not edit.\n";

/// It names the package's copy, because one among a node's files would change with each release.
pub(super) const NODE_SCHEMA: &str =
    "# yaml-language-server: $schema=/usr/share/roadstead/schemas/config.schema.json\n";

pub(super) const INVENTORY: &str = "\
# How Ansible reaches the hosts. The playbooks add the nodes and proxies of setup.yml.
all:
  vars:
    #ansible_user: deploy
    ansible_pipelining: true
    ansible_python_interpreter: auto_silent
  hosts:
    localhost:
      ansible_connection: local
      ansible_become: false
      ansible_python_interpreter: \"{{ ansible_playbook_python }}\"
  children:
    # These hosts get roadstead.json and roadstead-alerts.yml in /etc/prometheus.
    roadstead_prometheus:
      hosts:
        #prometheus.example.com:
    # The playbooks fill these groups.
    roadstead_nodes:
    roadstead_proxies:
    roadstead_down:
    roadstead_sick:
    roadstead_ready:
";

/// The first line marks a `.gitignore` that has had these lines, which its owner may then change.
pub(super) const IGNORED: &str = "\
# Secrets of Roadstead, and what must not travel without them.
/.check/
/.checksums.json
/admin-password
/ca/
/haproxy/
/hosts/
/inventory.yml*
/nodes/
/package
/replaced/
/setup.yml*
/shared/
";

pub(super) const HISTORY: &str =
    "# The changes that this directory descends from. The playbooks add to it. Do not edit.\n";

pub(super) const ENVIRONMENT: &str = "\
# Credentials for the bucket. Leave them out to use the machine's IAM role.
#REGISTRY_STORAGE_S3_ACCESSKEY=
#REGISTRY_STORAGE_S3_SECRETKEY=
";

pub(super) fn address(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// Returns the host and port with which the names of images begin.
fn registry(layout: &Layout) -> String {
    let port = if layout.is_cluster() {
        layout.ports.proxy
    } else {
        layout.ports.registry
    };
    let address = address(&layout.host, port);
    address.strip_suffix(":443").unwrap_or(&address).to_owned()
}

/// A loopback host listens only on its own address. Other names may resolve to the address of a
/// NAT gateway, so they listen on all interfaces.
pub(super) fn listener(host: &str, port: u16) -> String {
    match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_loopback() => address(host, port),
        _ if host == "localhost" => address("127.0.0.1", port),
        _ => format!(":{port}"),
    }
}

/// Returns a node's own settings after the sections in `shared`.
///
/// Values are written as JSON, which is valid YAML for any text.
pub(super) fn config(layout: &Layout, host: &str, shared: &str) -> String {
    let file = |name: &str| json!(format!("{}/{name}", layout.config_dir));
    let mut proxies = Vec::from_iter(layout.proxies.iter().map(ToString::to_string));
    if proxies.is_empty() {
        proxies.push(LOOPBACK.to_owned());
    }
    format!(
        "\
{NODE_SCHEMA}# Validate changes with: roadstead config check {config_dir}/config.yml
version: 0.1
{shared}\
http:
  addr: {addr}
  # The URL at which clients reach the registry.
  host: {url}
  tls:
    certificate: {certificate}
    key: {key}
  # The machines that run HAProxy.
  trustedproxies: {proxies}
  debug:
    addr: 127.0.0.1:{DEBUG_PORT}
    prometheus:
      enabled: true
metrics:
  # Plain HTTP without authentication. Open this port only to Prometheus.
  addr: {metrics_addr}
cluster:
  datadir: {datadir}
  admin:
    # For `roadstead login`, with the certificate of http.tls.
    listen: {admin_addr}
{members}",
        config_dir = layout.config_dir,
        addr = json!(listener(host, layout.ports.registry)),
        url = json!(format!("https://{}", registry(layout))),
        admin_addr = json!(listener(host, layout.ports.admin)),
        metrics_addr = json!(listener(host, layout.ports.metrics)),
        certificate = file("https.pem"),
        key = file("https.key"),
        proxies = json!(proxies),
        datadir = json!(format!("{}/metadata", layout.data_dir)),
        members = members(layout, host),
    )
}

/// Returns the sections that the nodes of a new setup share.
pub(super) fn shared(arguments: &Arguments) -> String {
    let file = |name: &str| json!(format!("{}/{name}", arguments.config_dir));
    format!(
        "\
storage:
{store}
  delete:
    enabled: true
gc:
  backupretention: 48h
auth:
  htpasswd:
    realm: Roadstead
    # Add users to shared/htpasswd with `roadstead htpasswd`.
    path: {htpasswd}
access:
  # Whatever no rule allows is denied.
  rules:
    - repositories: [\"**\"]
      # This user can always sign in. Add further people to the group, in the web UI.
      users: [{admin}]
      groups: [{ADMIN_GROUP}]
      actions: [admin]
secrets:
  # Encrypts the credentials of webhooks, upstreams and replication rules. The same on every node.
  keyfile: {secrets_key}
",
        store = store(arguments),
        htpasswd = file("htpasswd"),
        secrets_key = file("secrets.key"),
        admin = json!(arguments.admin),
    )
}

/// Returns `setup.yml`.
pub(super) fn description(layout: &Layout, shared: &str) -> String {
    let Ports {
        registry,
        peer,
        admin,
        metrics,
        proxy,
    } = layout.ports;
    // Without a dot, a name could be read as a boolean or as null.
    let scalar = |text: &str| {
        if text.contains('.') && !text.contains(':') {
            text.to_owned()
        } else {
            json!(text).to_string()
        }
    };
    let item = |text: &String| format!("\n  - {}", scalar(text));
    let proxies = layout
        .proxies
        .iter()
        .map(|network| item(&setup::machine(network).unwrap_or_else(|| network.to_string())));
    format!(
        "\
# yaml-language-server: $schema={SCHEMA}
# After a change, run the playbook site.yml or `roadstead init --update` (docs/reference/setup.md).

# The name at which clients reach the registry.
host: {host}
# The IP addresses of the machines that run HAProxy.
proxies:{proxies}
# The nodes of a cluster. Without any, one node runs on `host`.
nodes:{nodes}

ports: {{registry: {registry}, peer: {peer}, admin: {admin}, metrics: {metrics}, proxy: {proxy}}}
configdir: {config_dir}
datadir: {data_dir}

# The configuration of every node. The files in shared/ are installed in `configdir`.
config:
{config}",
        host = scalar(&layout.host),
        proxies = String::from_iter(proxies),
        nodes = String::from_iter(layout.nodes.iter().map(item)),
        config_dir = layout.config_dir,
        data_dir = layout.data_dir,
        config = String::from_iter(shared.lines().flat_map(|line| ["  ", line, "\n"])),
    )
}

/// Returns the nodes in the format of Prometheus's `file_sd_configs`.
pub(super) fn targets(layout: &Layout) -> String {
    let targets = layout
        .hosts()
        .iter()
        .map(|host| address(host, layout.ports.metrics));
    format!("{:#}\n", json!([{ "targets": Vec::from_iter(targets) }]))
}

/// Returns the directory that a key names, unless it is the one that a single node creates.
fn mounted<'a>(layout: &Layout, shared: &'a Settings, key: &str) -> Option<&'a str> {
    let own = format!("{}/blobs", layout.data_dir);
    shared
        .text(key)
        .filter(|path| layout.is_cluster() || *path != own)
}

fn store(arguments: &Arguments) -> String {
    let Some(bucket) = &arguments.s3_bucket else {
        let local = || format!("{}/blobs", arguments.data_dir);
        let root = arguments.shared_directory.clone().unwrap_or_else(local);
        return format!("  filesystem:\n    rootdirectory: {}", json!(root));
    };
    let endpoint = arguments.s3_endpoint.as_ref().map(|url| {
        format!(
            "
    regionendpoint: {}
    forcepathstyle: true
  # Remove this if clients can reach the endpoint.
  redirect:
    disable: true",
            json!(url.as_str().trim_end_matches('/'))
        )
    });
    format!(
        "  s3:\n    bucket: {}\n    region: {}{}",
        json!(bucket),
        json!(arguments.s3_region),
        endpoint.unwrap_or_default()
    )
}

fn members(layout: &Layout, host: &str) -> String {
    if !layout.is_cluster() {
        return String::new();
    }
    let file = |name: &str| json!(format!("{}/{name}", layout.config_dir));
    let peer = |host: &str| address(host, layout.ports.peer);
    format!(
        "  listen: {}
  advertise: {}
  members: {}
  tls:
    ca: {}
    certificate: {}
    key: {}
",
        json!(listener(host, layout.ports.peer)),
        json!(peer(host)),
        json!(Vec::from_iter(layout.nodes.iter().map(|it| peer(it)))),
        file("cluster-ca.pem"),
        file("peer.pem"),
        file("peer.key"),
    )
}

pub(super) fn unit(layout: &Layout, shared: &Settings) -> String {
    let config_dir = &layout.config_dir;
    let stores = [BLOBS, "storage.next.filesystem.rootdirectory"];
    let stores = stores
        .into_iter()
        .filter_map(|key| mounted(layout, shared, key));
    let paths = stores.fold(layout.data_dir.clone(), |all, path| format!("{all} {path}"));
    format!(
        "\
[Unit]
Description=Roadstead container registry
Wants=network-online.target
After=network-online.target
RequiresMountsFor={paths}

[Service]
User=roadstead
ExecStart=/usr/bin/env roadstead serve {config_dir}/config.yml
ExecReload=/usr/bin/env kill -HUP $MAINPID
EnvironmentFile=-{config_dir}/environment
# A drained or removed node stays stopped, as does a node with an invalid configuration.
Restart=on-failure
RestartSec=2
RestartPreventExitStatus=2 3
# Longer than http.draintimeout (60 s), so that requests in flight can finish.
TimeoutStopSec=120
LimitNOFILE=65536
ReadWritePaths={paths}
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
PrivateTmp=yes

[Install]
WantedBy=multi-user.target
"
    )
}

pub(super) fn steps(layout: &Layout, shared: &Settings, admin: &str) -> String {
    let Layout {
        host,
        config_dir,
        data_dir,
        ..
    } = layout;
    let balancer = if layout.is_cluster() {
        "On the machine that has the name"
    } else {
        "Optionally, to serve another port of"
    };
    let metrics_port = layout.ports.metrics;
    let admin_api = address(host, layout.ports.admin);
    let registry = registry(layout);
    let store = match (mounted(layout, shared, BLOBS), shared.text("storage.s3.bucket")) {
        (Some(shared), _) => {
            format!(
                "   The user needs the same ID on every node, and write access to {shared}.\n   \
                 For NFS, export it with `sync`, and mount it with `hard,lookupcache=positive`.\n"
            )
        }
        (_, Some(_)) => {
            "   First put the bucket's credentials in shared/environment, and run `roadstead init --update .`\n".to_owned()
        }
        _ => String::new(),
    };
    let proxies = if layout.is_cluster() && layout.proxies.is_empty() {
        "   First add its address to `proxies` in setup.yml.\n"
    } else if layout.is_cluster() {
        ""
    } else {
        "   Then set http.host, with that port, under `config` in setup.yml.\n"
    };
    format!(
        "\
Edit only setup.yml, inventory.yml and the files in shared/. `roadstead init --update .` derives the others.
In this directory, one playbook does that and steps 1 and 2, now and after every change (docs/guides/ansible.md):
     ansible-playbook -i inventory.yml /usr/share/roadstead/ansible/site.yml -e roadstead_package=FILE

1. Copy each directory in nodes/ to its host, and run this in it as root.
{store}     useradd --system roadstead
     install -d -o roadstead -m 700 {data_dir}
     install -d {config_dir}
     install -g roadstead -m 640 * {config_dir}
     install -m 644 roadstead.service /etc/systemd/system
     systemctl daemon-reload && systemctl enable --now roadstead roadstead-backup.timer
2. {balancer} {host}, copy the files in haproxy/ to /etc/haproxy and restart HAProxy.
   For IPv6, first add ROADSTEAD_IPV6=1 to /etc/default/haproxy.
{proxies}3. Make clients trust ca/https-ca.pem, and log in. For Docker:
     sudo install -D -m 644 ca/https-ca.pem /etc/docker/certs.d/{registry}/ca.crt
     docker login {registry} --username {admin} --password-stdin < admin-password
4. Check the registry from any machine:
     roadstead login https://{admin_api} --ca ca/https-ca.pem --username {admin} --password-stdin < admin-password
     roadstead doctor
5. Scrape /metrics on port {metrics_port} of each node. It has no authentication, so open it only to Prometheus.

On a node, root needs no login, so that you can repair the registry when nobody can log in. To require
one from root too, set cluster.admin.requireauth to true under `config` in setup.yml.

Back up this directory, and keep ca/ and admin-password off the nodes.
The certificates expire in {CERTIFICATE_DAYS} days. An update renews them in their last {RENEWAL_DAYS} days.
"
    )
}
