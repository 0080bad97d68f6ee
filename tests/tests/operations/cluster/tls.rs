//! Nodes and operators authenticate with certificates from the cluster's CA.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, Issuer, KeyPair};
use roadstead_tests::cli::CliOutput;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Group, process};

/// Generates certificates with `cluster certs`, as an operator would.
fn certs(directory: &Path, hosts: &[&str]) -> String {
    let made = process::command()
        .args(["cluster", "certs", "--folder"])
        .arg(directory)
        .args(hosts)
        .output();
    let made: CliOutput = made.expect("the binary can be started").into();
    made.expect_exit(0).stdout
}

/// Prepares nodes that use mutual TLS. Their certificates are in `certs` in the shared directory.
fn group(count: usize) -> Group {
    Group::prepare_with(count, |directory| {
        let directory = directory.join("certs");
        let output = certs(&directory, &["127.0.0.1", "operator"]);
        assert_eq!(
            output.lines().count(),
            3,
            "a CA and two certificates: {output}"
        );
        let file = |name: &str| directory.join(name).display().to_string();
        format!(
            "tls:\n  ca: {}\n  certificate: {}\n  key: {}",
            file("ca.pem"),
            file("127.0.0.1.pem"),
            file("127.0.0.1.key")
        )
    })
}

/// Runs a CLI command against the first node's peer port, with the given certificate files or none.
fn run_cli(group: &Group, files: Option<(&Path, &str)>, arguments: &[&str]) -> CliOutput {
    let mut command = process::command();
    command
        .args(arguments)
        .args(["--address", group.address(0)]);
    if let Some((directory, name)) = files {
        command.arg("--ca").arg(directory.join("ca.pem"));
        let own = |extension| directory.join(format!("{name}.{extension}"));
        command.arg("--certificate").arg(own("pem"));
        command.arg("--key").arg(own("key"));
    }
    command.output().expect("the binary can be started").into()
}

/// Returns the first node's certificate expiry metric.
fn expiry(group: &Group) -> String {
    let client = Client::new(&group.nodes[0].debug_address());
    let metrics = client.request("GET", "/metrics").send().expect(200);
    let text = String::from_utf8_lossy(&metrics.body).into_owned();
    let mut lines = text.lines();
    let line = lines.find(|line| line.starts_with("roadstead_cluster_certificate_expiry"));
    line.expect("the metric is there").to_owned()
}

#[test]
fn nodes_with_certificates_form_a_cluster_and_are_administered() {
    let mut group = group(3);
    for node in &mut group.nodes {
        node.spawn();
    }
    group.wait_until_ready();
    group.client(0).repository("a/b").push_image("t", 1);
    let there = group.client(2).repository("a/b");
    there.get_manifest("t").expect(200);
    let directory = group.directory().join("certs");
    let operator = Some((directory.as_path(), "operator"));
    let shown = run_cli(&group, operator, &["cluster", "status"]).expect_exit(0);
    assert!(
        shown.stdout.contains("3 of 3 voters reachable"),
        "{}",
        shown.stdout
    );
}

#[test]
fn client_without_a_valid_certificate_is_rejected_and_logged() {
    let mut group = group(1);
    group.nodes[0].run();
    let directory = group.directory().join("certs");
    // No certificate: a plaintext connection fails the handshake.
    run_cli(&group, None, &["cluster", "status"])
        .expect_failure(6, &["pass --ca, --certificate and --key"]);
    group.nodes[0].wait_for_log(&["connection to `cluster.listen` rejected"]);
    // A certificate from another CA, from a client that trusts the node's CA.
    let foreign = group.directory().join("foreign");
    certs(&foreign, &["operator"]);
    fs::copy(directory.join("ca.pem"), foreign.join("ca.pem")).expect("a copy");
    let refused = run_cli(&group, Some((&foreign, "operator")), &["cluster", "status"]);
    refused.expect_exit(6);
    group.nodes[0].wait_for_log(&["rejected", "UnknownIssuer"]);
    // An expired certificate.
    expired(&directory, "late");
    let refused = run_cli(&group, Some((&directory, "late")), &["cluster", "status"]);
    refused.expect_exit(6);
    group.nodes[0].wait_for_log(&["rejected", "certificate expired"]);
    // The client also rejects a node whose CA it does not trust.
    let untrusted = group.directory().join("unbelieved");
    certs(&untrusted, &["operator"]);
    let refused = run_cli(
        &group,
        Some((&untrusted, "operator")),
        &["cluster", "status"],
    );
    refused.expect_exit(6);
    group.nodes[0].assert_serving();
}

/// More than the limit on concurrent handshakes.
const IDLE_CONNECTIONS: usize = 300;
/// Long enough for several rounds of handshake timeouts.
const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn idle_handshakes_block_other_clients_only_briefly() {
    let mut group = group(1);
    group.nodes[0].run();
    let connect = |_| TcpStream::connect(group.address(0)).expect("it is accepted");
    let silent: Vec<TcpStream> = (0..IDLE_CONNECTIONS).map(connect).collect();
    let directory = group.directory().join("certs");
    let operator = Some((directory.as_path(), "operator"));
    until("an operator is heard beside them", TIMEOUT, || {
        let output = run_cli(&group, operator, &["cluster", "status"]);
        (output.code == Some(0)).then_some(())
    });
    drop(silent);
}

/// Writes a certificate that expired an hour ago, signed by the CA in `directory`.
fn expired(directory: &Path, name: &str) {
    let read = |name: &str| fs::read_to_string(directory.join(name)).expect("it is there");
    let key = KeyPair::from_pem(&read("ca.key")).expect("a key");
    let issuer = Issuer::from_ca_cert_pem(&read("ca.pem"), key).expect("a CA");
    let mut params = CertificateParams::new(vec![name.to_owned()]).expect("a name");
    let hour = Duration::from_secs(3_600);
    params.not_before = (SystemTime::now() - 10 * hour).into();
    params.not_after = (SystemTime::now() - hour).into();
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
    let certificate = params.signed_by(&key, &issuer).expect("a certificate");
    let write = |extension: &str, text: String| {
        fs::write(directory.join(format!("{name}.{extension}")), text).expect("it can be written");
    };
    write("pem", certificate.pem());
    write("key", key.serialize_pem());
}

#[test]
fn renewed_certificate_is_used_without_a_restart() {
    let mut group = group(1);
    group.nodes[0].run();
    let before = expiry(&group);
    let directory = group.directory().join("certs");
    let renewed = process::command()
        .args(["cluster", "certs", "--days", "100", "--folder"])
        .arg(&directory)
        .arg("127.0.0.1")
        .output();
    let renewed: CliOutput = renewed.expect("the binary can be started").into();
    renewed.expect_exit(0);
    until("the metric is another", LONG, || {
        (expiry(&group) != before).then_some(())
    });
    let operator = Some((directory.as_path(), "operator"));
    run_cli(&group, operator, &["cluster", "status"]).expect_exit(0);
    // A partially written file is ignored, and the previous certificate stays in use.
    fs::write(directory.join("127.0.0.1.pem"), "half").expect("it can be written");
    run_cli(&group, operator, &["cluster", "status"]).expect_exit(0);
    group.nodes[0].wait_for_log(&["reload failed", "cluster.tls"]);
}

#[test]
fn invalid_certificate_file_is_reported_with_the_reason() {
    let mut group = group(1);
    let file = group.directory().join("certs/127.0.0.1.pem");
    fs::write(&file, "nothing").expect("it can be written");
    let ended = group.nodes[0].run_until_exit();
    assert_eq!(ended.status.code(), Some(4));
    for words in ["127.0.0.1.pem", "no PEM certificate", "cluster certs"] {
        assert!(ended.stderr.contains(words), "{words}: {}", ended.stderr);
    }
}

#[test]
fn certificate_for_another_host_is_rejected_at_startup() {
    let mut group = group(1);
    let directory = group.directory().join("certs");
    certs(&directory, &["elsewhere.example"]);
    for extension in ["pem", "key"] {
        let file = |name: &str| directory.join(format!("{name}.{extension}"));
        fs::copy(file("elsewhere.example"), file("127.0.0.1")).expect("a copy");
    }
    let ended = group.nodes[0].run_until_exit();
    assert_eq!(ended.status.code(), Some(4));
    let words = "not valid for 127.0.0.1";
    assert!(ended.stderr.contains(words), "{}", ended.stderr);
}

/// Tests the limit `CA_DAYS`: a certificate that outlived its CA would stop working without
/// warning.
#[test]
fn certificates_cannot_outlive_their_ca() {
    let mut command = process::command();
    command.args(["cluster", "certs", "--days", "3651", "here"]);
    let output: CliOutput = command.output().expect("the binary can be started").into();
    output.expect_failure(2, &["3651", "--days"]);
}
