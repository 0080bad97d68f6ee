//! Certificate files: formats, reloading and bad input.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use roadstead_tests::tls::{Authority, Issued, trusting};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Registry, Setup, process};

pub(super) fn expiry(registry: &Registry) -> i64 {
    let metrics = registry.debug_client().get("/metrics").expect(200).body;
    let mut lines = str::from_utf8(&metrics).unwrap().lines();
    let value =
        lines.find_map(|line| line.strip_prefix("roadstead_http_certificate_expiry_seconds "));
    value.unwrap().parse().unwrap()
}

fn shell(ca: &Authority, script: &str) {
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(ca.file(""))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn openssl_key_formats_are_served() {
    for (generate, label) in [
        ("genrsa -traditional 2048", "BEGIN RSA PRIVATE KEY"),
        ("ecparam -genkey -name secp384r1", "BEGIN EC PRIVATE KEY"),
        ("genpkey -algorithm RSA", "BEGIN PRIVATE KEY"),
        ("genpkey -algorithm ed25519", "BEGIN PRIVATE KEY"),
    ] {
        let ca = Authority::new();
        shell(
            &ca,
            &format!("openssl {generate} > tls.key; grep '{label}' tls.key"),
        );
        shell(
            &ca,
            "openssl req -x509 -key tls.key -out tls.crt -subj /CN=test \
             -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
        );
        let mut registry = Registry::prepare(Setup::default().with_tls(&ca, ""));
        registry.spawn();
        registry.wait_for_log(&["https://"]);
        let settings = trusting(&fs::read(ca.file("tls.crt")).unwrap());
        Client::https(&registry.address(), settings)
            .get("/v2/")
            .expect(200);
    }
}

#[test]
fn secret_volume_is_reloaded_and_a_bad_update_is_ignored() {
    let (ca, next) = (Authority::new(), Authority::new());
    // As the kubelet does: write a new directory, then replace the `..data` link.
    let publish = |version: &str, issued: Issued| {
        fs::create_dir(ca.file(version)).unwrap();
        fs::write(ca.file(version).join("tls.crt"), issued.certificate).unwrap();
        fs::write(ca.file(version).join("tls.key"), issued.key).unwrap();
        symlink(version, ca.file("..tmp")).unwrap();
        fs::rename(ca.file("..tmp"), ca.file("..data")).unwrap();
    };
    publish("1", ca.issue_until(2100));
    shell(
        &ca,
        "ln -sf ..data/tls.crt tls.crt; ln -sf ..data/tls.key tls.key",
    );
    let setup = Setup::default().with_debug().with_tls(&ca, "");
    let registry = Registry::start(setup.variable("ROADSTEAD_RELOAD_MS", "20"));
    let connected = Client::https(&registry.address(), ca.builder().pool_max_idle_per_host(1));

    let key = next.issue_until(2200).key;
    publish(
        "2",
        Issued {
            key,
            ..next.issue_until(2200)
        },
    );
    registry.wait_for_log(&["reload failed", "tls.key", "does not match"]);
    connected.get("/v2/").expect(200);
    assert_eq!(expiry(&registry), 4_102_444_800);

    publish("3", next.issue_until(2200));
    let client = next.client(&registry.address());
    until("the new certificate is served", LONG, || {
        client.is_ready().then_some(())
    });
    assert_eq!(expiry(&registry), 7_258_118_400);
    connected.get("/v2/").expect(200);
}

#[test]
fn bad_files_fail_the_start_with_file_and_cause() {
    for (damage, words) in [
        ("rm tls.crt", ["tls.crt", "No such file"]),
        (
            "rm tls.key; mkdir tls.key",
            ["tls.key", "not a regular file"],
        ),
        ("cp tls.key tls.crt", ["tls.crt", "no PEM certificate"]),
        (
            "head -n 3 ca.crt >> tls.crt",
            ["tls.crt", "certificate 2 is truncated"],
        ),
        ("cp ca.crt tls.crt", ["tls.key", "does not match"]),
        (
            "sed -i '$d' tls.key",
            ["tls.key", "no complete PEM private key"],
        ),
        (
            "openssl genpkey -algorithm ed25519 -aes128 -pass pass:test > tls.key",
            ["tls.key", "encrypted"],
        ),
        ("openssl genrsa 1024 > tls.key", ["tls.key", "2048"]),
        (": > ca.crt", ["ca.crt", "no PEM certificate"]),
    ] {
        let ca = Authority::new();
        let key = fs::read_to_string(ca.file("tls.key")).unwrap();
        shell(&ca, damage);
        let setup =
            Setup::default().with_tls(&ca, &format!("clientcas: [{}]", ca.path().display()));
        let ended = Registry::prepare(setup).run_until_exit();
        ended.expect_failure(&words);
        assert!(!ended.stderr.contains(key.lines().nth(1).unwrap()));
    }
}

#[test]
fn bad_settings_fail_the_configuration_check() {
    for (settings, message) in [
        ("certificate: c", "http.tls.key is missing"),
        ("key: k", "http.tls.certificate is missing"),
        (
            "certificate: c, key: '-----BEGIN secret'",
            "http.tls.key is PEM data",
        ),
        ("clientcas: [ca]", "http.tls.certificate is missing"),
        (
            "clientauth: require-any-client-cert",
            "http.tls.clientcas is missing",
        ),
        ("clientauth: always", "expected request-client-cert"),
        ("minimumtls: ssl3", "expected tls1.2 or tls1.3"),
        ("ciphersuites: [TLS_AES_128_GCM_SHA256, AES]", "has \"AES\""),
        (
            "ciphersuites: [TLS_RSA_WITH_AES_128_CBC_SHA]",
            "expected any of",
        ),
        ("letsencrypt: {cachefile: d}", "hosts is missing"),
        ("letsencrypt: {hosts: [a.test]}", "cachefile is missing"),
        (
            "letsencrypt: {cachefile: d, hosts: [../a]}",
            "expected a DNS name",
        ),
        (
            "certificate: c, letsencrypt: {cachefile: d, hosts: [a.test]}",
            "remove one",
        ),
        (
            "letsencrypt: {cachefile: d, hosts: [a.test]}",
            "use http.tls.certificate",
        ),
    ] {
        let cluster =
            "name: a\ndatadir: m\nlisten: 127.0.0.1:{debug}\nmembers: [127.0.0.1:{debug}]";
        let setup = Setup::default().with("http", &format!("tls: {{{settings}}}"));
        let registry = Registry::prepare(setup.with("cluster", cluster));
        let output = process::command()
            .args(["config", "check"])
            .arg(registry.config())
            .output()
            .unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(3), "{settings}");
        assert!(
            stderr.contains(message) && !stderr.contains("secret"),
            "{settings}: {stderr}"
        );
    }
}

#[test]
fn empty_settings_leave_tls_off() {
    let lines = "tls: {certificate: '', key: '', minimumtls: tls1.2, letsencrypt: {cachefile: ''}}";
    Registry::start(Setup::default().with("http", lines)).assert_serving();
}
