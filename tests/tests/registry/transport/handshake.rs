//! Protocol versions, cipher suites and client certificates.

use std::fs;
use std::net::IpAddr;
use std::process::Command;

use reqwest::Version;
use roadstead_tests::raw::Raw;
use roadstead_tests::tls::Authority;
use roadstead_tests::{Client, Registry, Setup, fixture};

#[test]
fn blobs_round_trip_over_both_protocols() {
    let ca = Authority::new();
    let registry = Registry::start(Setup::default().with_tls(&ca, ""));
    let content = fixture::random(1, 9_000_001);
    for (settings, version) in [
        (ca.builder().http2_prior_knowledge(), Version::HTTP_2),
        (ca.builder(), Version::HTTP_11),
    ] {
        let repository =
            Client::https(&registry.address(), settings.pool_max_idle_per_host(1)).repository("a");
        let location = repository.start_upload().location;
        assert!(
            location.starts_with(&format!("https://{}/", registry.address())),
            "{location}"
        );
        let digest = repository.push_blob(&content);
        let whole = repository.get_blob(&digest).expect(200);
        assert_eq!(whole.version, version);
        assert!(whole.body == content);
        let part = repository
            .request("GET", &format!("blobs/{digest}"))
            .header("Range", "bytes=7-2100000");
        assert!(part.send().expect(206).body == content[7..=2_100_000]);
    }
}

#[test]
fn of_the_clients_that_offer_both_protocols_only_a_trusted_proxy_gets_http2() {
    let ca = Authority::new();
    for (lines, of_proxy) in [
        ("", Version::HTTP_2),
        ("\nhttp2:\n  disabled: true", Version::HTTP_11),
    ] {
        let http = format!("trustedproxies: [127.0.7.1]{lines}");
        let registry = Registry::start(Setup::default().with_tls(&ca, "").with("http", &http));
        for (source, version) in [(1, of_proxy), (2, Version::HTTP_11)] {
            let settings = ca
                .builder()
                .local_address(IpAddr::from([127, 0, 7, source]));
            let client = Client::https(&registry.address(), settings);
            assert_eq!(client.get("/v2/").expect(200).version, version);
        }
    }
}

#[test]
fn plain_http_and_garbage_are_refused() {
    let registry = Registry::start(Setup::default().with_tls(&Authority::new(), ""));
    let mut plain = Raw::connect(&registry.address());
    plain.send("GET /v2/ HTTP/1.1\r\nHost: a\r\n\r\n");
    let response = String::from_utf8(plain.read_to_end().0).unwrap();
    assert!(
        response.contains(" 400 ") && response.contains("HTTPS"),
        "{response}"
    );
    let mut garbage = Raw::connect(&registry.address());
    garbage.send([0xff; 100]);
    registry.wait_for_log(&["TLS handshake failed", "corrupt"]);
    registry.assert_serving();
}

#[test]
fn versions_and_cipher_suites_are_enforced() {
    let ca = Authority::new();
    for (lines, expected) in [
        ("", [true, true, true]),
        ("minimumtls: tls1.0", [true, true, true]),
        ("minimumtls: tls1.3", [false, false, true]),
        (
            "ciphersuites: [TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, TLS_RSA_WITH_AES_128_CBC_SHA]",
            [false, true, true],
        ),
        (
            "ciphersuites: [TLS_AES_128_GCM_SHA256]",
            [false, false, true],
        ),
    ] {
        let registry = Registry::start(Setup::default().with_tls(&ca, lines));
        let offers = [
            "--tls-max 1.2 --ciphers ECDHE-ECDSA-AES128-GCM-SHA256",
            "--tls-max 1.2 --ciphers ECDHE-ECDSA-AES256-GCM-SHA384",
            "--tlsv1.3",
        ];
        let connects = offers.map(|options| {
            let mut curl = Command::new("curl");
            curl.args(["--fail", "--noproxy", "*", "--cacert"])
                .arg(ca.path());
            curl.args(options.split(' '))
                .arg(format!("https://{}/v2/", registry.address()));
            curl.output().unwrap().status.success()
        });
        assert_eq!(connects, expected, "{lines}");
    }
}

#[test]
fn each_client_auth_mode_admits_the_right_clients() {
    let ca = Authority::new();
    let (trusted, expired) = (ca.issue("alice", &[]), ca.issue_until(2001));
    let foreign = Authority::new().issue("alice", &[]);
    for (mode, admits_none, admits_invalid) in [
        ("", false, false),
        ("require-and-verify-client-cert", false, false),
        ("verify-client-cert-if-given", true, false),
        ("require-any-client-cert", false, true),
        ("request-client-cert", true, true),
    ] {
        let lines = format!("clientcas: [{}]\nclientauth: '{mode}'", ca.path().display());
        let registry = Registry::start(Setup::default().with_tls(&ca, &lines));
        let admits = |issued| ca.client_as(&registry.address(), issued).is_ready();
        assert!(admits(&trusted), "{mode}");
        assert_eq!(registry.client().is_ready(), admits_none, "{mode}");
        assert_eq!(
            [&expired, &foreign].map(admits),
            [admits_invalid; 2],
            "{mode}"
        );
    }
}

#[test]
fn replaced_client_ca_locks_out_its_clients() {
    let (ca, next) = (Authority::new(), Authority::new());
    let setup = Setup::default().with_tls(&ca, &format!("clientcas: [{}]", ca.path().display()));
    let registry = Registry::start(setup.variable("ROADSTEAD_RELOAD_MS", "20"));
    let clients =
        [&ca, &next].map(|issuer| ca.client_as(&registry.address(), &issuer.issue("alice", &[])));
    assert_eq!(clients.each_ref().map(Client::is_ready), [true, false]);
    fs::copy(next.path(), ca.path()).unwrap();
    registry.wait_for_log(&["reloaded", "http.tls.clientcas"]);
    assert_eq!(clients.each_ref().map(Client::is_ready), [false, true]);
}
