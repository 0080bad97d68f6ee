//! `http.tls.letsencrypt` against Pebble, which performs real TLS-ALPN-01 validation.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use roadstead_tests::process::free_port;
use roadstead_tests::tls::{Authority, trusting};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Registry, Setup};
use serde_json::json;

use super::certificates::expiry;
use super::sockets::Running;
use crate::operations::upkeep::scenario::eventually;

const HOSTS: [&str; 2] = ["one.example.test", "two.example.test"];
const DAY: u64 = 24 * 60 * 60;

struct Stage {
    ca: Authority,
    acme_address: String,
    registry: Registry,
}

struct Pebble {
    root: Vec<u8>,
    _processes: [Running; 2],
}

fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

impl Stage {
    fn new() -> Self {
        let (ca, acme_address) = (Authority::new(), free_address());
        let settings = json!({"letsencrypt": {
            "cachefile": "acme",
            "email": "ops@example.test",
            "hosts": HOSTS,
            "directoryurl": format!("https://{acme_address}/dir"),
        }});
        let setup = Setup::default()
            .with_debug()
            .with("http", &format!("tls: {settings}"))
            .variable("SSL_CERT_FILE", ca.path().to_str().unwrap())
            .variable("ROADSTEAD_ACME_CHECK_MS", "200");
        Self {
            ca,
            acme_address,
            registry: Registry::prepare(setup),
        }
    }

    fn address(&self) -> SocketAddr {
        self.registry.address().parse().unwrap()
    }

    /// Starts a CA that validates on `port`, and a DNS server that resolves all names to loopback.
    fn pebble(&self, port: u16, validity_seconds: u64) -> Pebble {
        let (dns, management) = (free_address(), free_address());
        let resolver = Running::spawn(
            Command::new("pebble-challtestsrv")
                .args(["-dns01", &dns, "-management", &free_address()])
                .args(["-http01=", "-https01=", "-tlsalpn01="])
                .args(["-defaultIPv4=127.0.0.1", "-defaultIPv6="]),
        );
        let config = json!({"pebble": {
            "listenAddress": self.acme_address,
            "managementListenAddress": management,
            "certificate": "tls.crt",
            "privateKey": "tls.key",
            "tlsPort": port,
            "certificateValidityPeriod": validity_seconds,
        }});
        fs::write(self.ca.file("pebble.json"), config.to_string()).unwrap();
        let server = Running::spawn(
            Command::new("pebble")
                .args(["-config", "pebble.json", "-dnsserver", &dns])
                .env("PEBBLE_VA_NOSLEEP", "1")
                .current_dir(self.ca.file("")),
        );
        until("Pebble listens", LONG, || {
            TcpStream::connect(&management).ok()
        });
        let root = self.ca.client(&management).get("/roots/0").expect(200).body;
        Pebble {
            root: root.to_vec(),
            _processes: [resolver, server],
        }
    }

    fn serves_all_hosts(&self, root: &[u8]) {
        for host in HOSTS {
            let settings = trusting(root).resolve(host, self.address());
            let client = Client::https(&format!("{host}:{}", self.address().port()), settings);
            until("a valid certificate is served", LONG, || {
                client.is_ready().then_some(())
            });
        }
    }
}

#[test]
fn certificates_are_obtained_after_an_outage_and_cached() {
    let mut stage = Stage::new();
    let cache = stage.registry.directory().join("acme");
    fs::create_dir(&cache).unwrap();
    fs::write(cache.join(HOSTS[0]), "damaged").unwrap();
    stage.registry.variable("ROADSTEAD_JOB_FAILURE_MS", "100");
    stage.registry.spawn();
    stage.registry.wait_for_log(&["ACME order failed"]);
    let is_raised = |stage: &Stage, name: &str| {
        let metrics = stage.registry.debug_client().get("/metrics").body;
        String::from_utf8_lossy(&metrics).contains(&format!("roadstead_condition{{name=\"{name}\""))
    };
    for name in ["job_stuck", "dependency_failing"] {
        eventually(name, || is_raised(&stage, name));
    }
    assert_eq!(expiry(&stage.registry), 0);

    let pebble = stage.pebble(stage.address().port(), DAY);
    for host in HOSTS {
        stage
            .registry
            .wait_for_log(&["ACME certificate obtained", host]);
    }
    stage.serves_all_hosts(&pebble.root);
    eventually("the alert ends", || !is_raised(&stage, "job_stuck"));
    let files = fs::read_dir(cache).unwrap();
    let modes = files.map(|file| file.unwrap().metadata().unwrap().permissions().mode() & 0o777);
    assert_eq!(modes.collect::<Vec<_>>(), [0o600; 3]);

    let root = pebble.root.clone();
    drop(pebble);
    stage.registry.kill();
    stage.registry.spawn();
    stage.serves_all_hosts(&root);
    assert!(!stage.registry.logs().contains("ACME"));
}

#[test]
fn certificates_are_renewed_even_if_the_ca_lost_the_account() {
    let mut stage = Stage::new();
    let pebble = stage.pebble(stage.address().port(), 6);
    stage.registry.spawn();
    stage.serves_all_hosts(&pebble.root);
    let first = expiry(&stage.registry);
    until("renewal", LONG, || {
        (expiry(&stage.registry) > first + 2).then_some(())
    });
    // A restarted Pebble has a new root and no accounts.
    drop(pebble);
    let pebble = stage.pebble(stage.address().port(), DAY);
    stage.serves_all_hosts(&pebble.root);
}

#[test]
fn failed_validation_is_logged_with_its_cause() {
    let mut stage = Stage::new();
    let other = Registry::start(Setup::default().with_tls(&stage.ca, ""));
    let port = other.address().parse::<SocketAddr>().unwrap().port();
    let _pebble = stage.pebble(port, DAY);
    stage.registry.spawn();
    stage
        .registry
        .wait_for_log(&["ACME order failed", HOSTS[0], "tls-alpn-01"]);
}

#[test]
fn unusable_cache_fails_the_start() {
    let mut stage = Stage::new();
    fs::write(stage.registry.directory().join("acme"), "{}").unwrap();
    stage
        .registry
        .run_until_exit()
        .expect_failure(&["cachefile acme", "not a writable directory"]);
}
