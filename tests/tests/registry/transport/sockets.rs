//! Unix sockets, socket activation and HTTP/1.0.

use std::fs;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use reqwest::blocking::ClientBuilder;
use roadstead_tests::raw::Raw;
use roadstead_tests::tls::Authority;
use roadstead_tests::{Client, Registry, Setup, fixture, process};

/// A child process that is killed on drop.
pub(super) struct Running(Child);

impl Running {
    pub(super) fn spawn(command: &mut Command) -> Self {
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Self(child.expect("`deploy/setup test` installs the program"))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn on_unix_socket() -> Setup {
    let lines = "net: unix\naddr: {folder}/api.sock\nh2c:\n  enabled: true";
    Setup::empty()
        .with_data_in("{folder}/data")
        .with("http", lines)
}

fn unix_client(path: &Path, settings: ClientBuilder) -> Client {
    Client::with("localhost", &settings.unix_socket(path).build().unwrap())
}

fn round_trip(client: &Client) {
    let (repository, content) = (client.repository("a"), fixture::random(3, 3_000_000));
    let digest = repository.push_blob(&content);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

#[test]
fn unix_socket_is_served_again_after_a_crash() {
    let mut registry = Registry::prepare(on_unix_socket());
    for settings in [
        ClientBuilder::new(),
        ClientBuilder::new().http2_prior_knowledge(),
    ] {
        registry.spawn();
        registry.wait_for_log(&["http+unix://", "api.sock"]);
        round_trip(&unix_client(
            &registry.directory().join("api.sock"),
            settings,
        ));
        registry.kill();
    }
}

#[test]
fn unix_socket_carries_tls() {
    let ca = Authority::new();
    let mut registry = Registry::prepare(on_unix_socket().with_tls(&ca, ""));
    registry.spawn();
    registry.wait_for_log(&["https+unix://"]);
    let settings = ca
        .builder()
        .unix_socket(registry.directory().join("api.sock"));
    round_trip(&Client::https("localhost", settings));
}

#[test]
fn file_or_live_socket_is_not_replaced() {
    let mut registry = Registry::prepare(on_unix_socket());
    let path = registry.directory().join("api.sock");
    fs::write(&path, "data").unwrap();
    registry
        .run_until_exit()
        .expect_failure(&["api.sock", "not a socket"]);
    assert_eq!(fs::read(&path).unwrap(), b"data");
    fs::remove_file(&path).unwrap();
    let _live = UnixListener::bind(&path).unwrap();
    registry
        .run_until_exit()
        .expect_failure(&["api.sock", "in use"]);
    UnixStream::connect(&path).unwrap();
}

/// Passes the socket as descriptor 3, as sd_listen_fds(3) specifies.
fn activated(registry: &Registry, socket: impl Into<OwnedFd>) -> Command {
    let mut command = Command::new("sh");
    command
        .args([
            "-c",
            r#"LISTEN_PID=$$ exec "$0" serve "$1" 3<&0 </dev/null"#,
        ])
        .args([process::binary(), registry.config()])
        .env("LISTEN_FDS", "1")
        .env("REGISTRY_CLUSTER_ADMIN_ADDR", "127.0.0.1:0")
        .stdin(socket.into());
    command
}

#[test]
fn activation_socket_replaces_the_configured_address() {
    let registry = Registry::prepare(Setup::default());
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    let path = registry.directory().join("api.sock");
    for (client, socket) in [
        (
            Client::new(&tcp.local_addr().unwrap().to_string()),
            OwnedFd::from(tcp),
        ),
        (
            unix_client(&path, ClientBuilder::new()),
            UnixListener::bind(&path).unwrap().into(),
        ),
    ] {
        let _node = Running::spawn(&mut activated(&registry, socket));
        // No wait: the socket queues connections until the node accepts them.
        round_trip(&client);
        assert!(!registry.client().is_ready());
    }
}

#[test]
fn unusable_activation_sockets_fail_the_start() {
    let registry = Registry::prepare(Setup::default());
    for (count, message) in [("1", "Accept=no"), ("2", "expected one")] {
        let mut command = activated(&registry, UnixStream::pair().unwrap().0);
        let output = command.env("LISTEN_FDS", count).output().unwrap();
        assert_eq!(output.status.code(), Some(4));
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(message),
            "{output:?}"
        );
    }
}

#[test]
fn http10_post_needs_no_content_length() {
    let registry = Registry::start(Setup::default());
    let digest = fixture::digest(b"abc");
    for (rest, status) in [
        (" HTTP/1.0\r\nHost: a\r\nConnection: close\r\n\r\n", 202),
        (" HTTP/1.0\r\n\r\n", 202),
        (
            &format!("?digest={digest} HTTP/1.0\r\nContent-Length: 3\r\n\r\nabc"),
            201,
        ),
        (
            " HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
            400,
        ),
    ] {
        let response = Raw::round_trip(
            &registry.address(),
            format!("POST /v2/a/blobs/uploads/{rest}"),
        );
        assert_eq!(response.status, status, "{rest}");
    }
}

#[test]
fn http1_headers_are_spelled_as_distribution_does() {
    let registry = Registry::start(Setup::default());
    registry.repository("a").push_image("1", 1);
    let request = "GET /v2/a/manifests/1 HTTP/1.1\r\nHost: a\r\n\r\n";
    let headers = Raw::round_trip(&registry.address(), request).headers;
    for name in [
        "Content-Length:",
        "Docker-Content-Digest:",
        "Docker-Distribution-Api-Version:",
        "Etag:",
    ] {
        assert!(headers.iter().any(|it| it.starts_with(name)), "{headers:?}");
    }
}
