//! The texts that `roadstead init` writes.

use std::net::IpAddr;

use serde_json::json;

use super::Arguments;
use crate::cli::limits::CERTIFICATE_DAYS;
use crate::config::ADMINISTRATION_PORT;

const DEBUG_PORT: u16 = 5001;

/// The ports that a node opens on loopback.
pub(super) const LOCAL_PORTS: [u16; 2] = [DEBUG_PORT, ADMINISTRATION_PORT];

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
fn registry(arguments: &Arguments) -> String {
    let port = if arguments.is_cluster() {
        arguments.proxy_port
    } else {
        arguments.port
    };
    let address = address(&arguments.host, port);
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

/// Values are written as JSON, which is valid YAML for any text.
pub(super) fn config(arguments: &Arguments, host: &str) -> String {
    let file = |name: &str| json!(format!("{}/{name}", arguments.config_dir));
    let mut proxies = Vec::from_iter(arguments.proxies.iter().map(ToString::to_string));
    if proxies.is_empty() {
        proxies.push("127.0.0.0/8".to_owned());
    }
    format!(
        "\
# Validate changes with: roadstead config check {config_dir}/config.yml
version: 0.1
storage:
{store}
  delete:
    enabled: true
gc:
  backupretention: 48h
auth:
  htpasswd:
    realm: Roadstead
    # Add users with `roadstead htpasswd`, and copy the file to every node.
    path: {htpasswd}
access:
  # Whatever no rule allows is denied.
  rules:
    - repositories: [\"**\"]
      users: [{admin}]
      actions: [admin]
secrets:
  # Encrypts the credentials of webhooks, upstreams and replication rules. The same on every node.
  keyfile: {secrets_key}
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
    # While this is false, every user and process on this machine is an administrator on
    # 127.0.0.1:{ADMINISTRATION_PORT}. That port works even when nobody can log in.
    requireauth: false
{members}",
        config_dir = arguments.config_dir,
        store = store(arguments),
        htpasswd = file("htpasswd"),
        secrets_key = file("secrets.key"),
        admin = json!(arguments.admin),
        addr = json!(listener(host, arguments.port)),
        url = json!(format!("https://{}", registry(arguments))),
        admin_addr = json!(listener(host, arguments.admin_port)),
        metrics_addr = json!(listener(host, arguments.metrics_port())),
        certificate = file("https.pem"),
        key = file("https.key"),
        proxies = json!(proxies),
        datadir = json!(format!("{}/metadata", arguments.data_dir)),
        members = members(arguments, host),
    )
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

fn members(arguments: &Arguments, host: &str) -> String {
    if !arguments.is_cluster() {
        return String::new();
    }
    let file = |name: &str| json!(format!("{}/{name}", arguments.config_dir));
    let peer = |host: &str| address(host, arguments.peer_port);
    format!(
        "  listen: {}
  advertise: {}
  members: {}
  tls:
    ca: {}
    certificate: {}
    key: {}
",
        json!(listener(host, arguments.peer_port)),
        json!(peer(host)),
        json!(Vec::from_iter(arguments.nodes.iter().map(|it| peer(it)))),
        file("cluster-ca.pem"),
        file("peer.pem"),
        file("peer.key"),
    )
}

pub(super) fn unit(arguments: &Arguments) -> String {
    let config_dir = &arguments.config_dir;
    let shared = arguments.shared_directory.iter();
    let paths = shared.fold(arguments.data_dir.clone(), |all, it| format!("{all} {it}"));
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

pub(super) fn steps(arguments: &Arguments) -> String {
    let Arguments {
        host,
        admin,
        config_dir,
        data_dir,
        ..
    } = arguments;
    let balancer = if arguments.is_cluster() {
        "On the machine that has the name"
    } else {
        "Optionally, to serve another port of"
    };
    let metrics_port = arguments.metrics_port();
    let admin_api = address(host, arguments.admin_port);
    let registry = registry(arguments);
    let store = match (&arguments.shared_directory, &arguments.s3_bucket) {
        (Some(shared), _) => {
            format!(
                "   The user needs the same ID on every node, and write access to {shared}.\n   \
                 For NFS, export it with `sync`, and mount it with `hard,lookupcache=positive`.\n"
            )
        }
        (_, Some(_)) => {
            "   First put the bucket's credentials in its file `environment`.\n".to_owned()
        }
        _ => String::new(),
    };
    let proxies = if arguments.is_cluster() && arguments.proxies.is_empty() {
        "   Add its address to http.trustedproxies in each config.yml.\n"
    } else if arguments.is_cluster() {
        ""
    } else {
        "   Then change the port of http.host in config.yml.\n"
    };
    format!(
        "\
1. Copy each directory in nodes/ to its host, and run this in it as root.
{store}     useradd --system roadstead
     install -d -o roadstead -m 700 {data_dir}
     install -d {config_dir}
     install -g roadstead -m 640 * {config_dir}
     install -m 644 roadstead.service /etc/systemd/system
     systemctl daemon-reload && systemctl enable --now roadstead
2. {balancer} {host}, copy the files in haproxy/ to /etc/haproxy and restart HAProxy.
{proxies}3. Make clients trust ca/https-ca.pem, and log in. For Docker:
     sudo install -D -m 644 ca/https-ca.pem /etc/docker/certs.d/{registry}/ca.crt
     docker login {registry} --username {admin} --password-stdin < admin-password
4. Check the registry from any machine:
     roadstead login https://{admin_api} --ca ca/https-ca.pem --username {admin} --password-stdin < admin-password
     roadstead doctor
5. Scrape /metrics on port {metrics_port} of each node. It has no authentication, so open it only to Prometheus.

Every user and process on a node is an administrator on 127.0.0.1:{ADMINISTRATION_PORT}, without a password, so that
you can repair the registry when nobody can log in. If others use the machine, set
cluster.admin.requireauth to true in its config.yml (docs/guides/administration.md).

Keep ca/ and admin-password with your backups, not on the nodes. Back up one secrets.key too.
The certificates expire in {CERTIFICATE_DAYS} days; renew them with `roadstead cluster certs --ca`.
"
    )
}
