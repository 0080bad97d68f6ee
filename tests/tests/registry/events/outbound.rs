//! The outbound HTTP client: certificate authorities, proxies and redirects.

use std::fs;
use std::sync::Arc;

use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use rustls::{ServerConnection, StreamOwned};
use serde_json::json;
use tempfile::NamedTempFile;

use super::scenario::{last_error, push, setup};

/// Starts an HTTPS receiver, and returns it with its URL and self-signed certificate.
fn https() -> (Receiver, String, NamedTempFile) {
    let issued =
        rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let ca = NamedTempFile::new().expect("a temporary file");
    fs::write(&ca, issued.cert.pem()).expect("a writable file");
    let config = roadstead_tests::tls::server_config(issued.cert.into(), issued.signing_key.into());
    let config = Arc::new(config);
    let receiver = Receiver::start_with(200, move |stream| {
        let session = ServerConnection::new(Arc::clone(&config));
        StreamOwned::new(session.expect("a TLS session"), stream)
    });
    let url = receiver.url().replace("http:", "https:");
    (receiver, url, ca)
}

#[test]
fn a_private_ca_is_trusted_only_by_its_endpoint() {
    let (receiver, url, ca) = https();
    let pem = fs::read_to_string(&ca).unwrap().replace('\n', "\r\n");
    fs::write(&ca, format!("\u{feff}{}", pem.trim_end())).unwrap();
    let mut registry = Registry::start(setup(json!([
        { "name": "trusting", "url": url, "ca": ca.path() },
        { "name": "other", "url": url, "timeout": "30s" },
    ])));
    push(&registry, "app", &["1"]);
    receiver.wait_for(1);
    assert!(last_error(&registry, "other").contains("certificate"));
    registry.stop();
    fs::write(&ca, "").unwrap();
    registry
        .run_until_exit()
        .expect_failure(&["trusting", "no PEM certificate"]);
}

#[test]
fn health_checks_support_https() {
    let (receiver, url, ca) = https();
    let check = format!("http: [{{uri: '{url}', interval: 100ms}}]");
    let setup = Setup::default().with("health", &check);
    let registry = Registry::start(setup.variable("SSL_CERT_FILE", ca.path().to_str().unwrap()));
    until("a check arrives", LONG, || receiver.deliveries().pop());
    receiver.respond_with(500);
    until("the node is unhealthy", LONG, || {
        (!registry.client().is_ready()).then_some(())
    });
}

#[test]
fn the_proxy_is_used_except_for_loopback() {
    let (proxy, direct) = (Receiver::start(200), Receiver::start(200));
    // Not recognized as loopback, but reaches only the test's own receiver without the proxy.
    let remote = direct.url().replace("127.0.0.1", "[::ffff:7f00:1]");
    let setup = setup(json!([
        { "name": "remote", "url": remote },
        { "name": "local", "url": direct.url() },
    ]));
    let registry = Registry::start(
        setup
            .variable("HTTP_PROXY", &proxy.url())
            .variable("NO_PROXY", ""),
    );
    push(&registry, "app", &["1"]);
    assert_eq!(proxy.wait_for(1), direct.wait_for(1));
    assert!(remote.contains(&proxy.deliveries()[0].headers["host"]));
}

#[test]
fn no_proxy_takes_a_port_and_an_error_names_the_proxy() {
    let (proxy, direct) = (Receiver::start(403), Receiver::start(200));
    let remote = direct.url().replace("127.0.0.1", "[::ffff:7f00:1]");
    let authority = |url: &str| url.split('/').nth(2).unwrap().to_owned();
    let address = authority(&proxy.url());
    let setup = setup(json!([
        { "name": "exempt", "url": remote },
        { "name": "refused", "url": "http://corp.test/" },
    ]));
    let registry = Registry::start(
        setup
            .variable("HTTP_PROXY", &format!("user:hunter2@{address}"))
            .variable("NO_PROXY", &format!("*.corp.test,{}", authority(&remote))),
    );
    push(&registry, "app", &["1"]);
    direct.wait_for(1);
    let error = last_error(&registry, "refused");
    assert!(error.contains(&format!("proxy {address}")), "{error}");
    let headers = &proxy.deliveries()[0].headers;
    assert_eq!(headers["proxy-authorization"], "Basic dXNlcjpodW50ZXIy");
}

#[test]
fn a_redirect_to_another_origin_is_a_failure() {
    let (receiver, target) = (Receiver::start(307), Receiver::start(200));
    receiver.redirect_to(target.url());
    let registry = Registry::start(setup(
        json!([{ "name": "ci", "url": receiver.url(), "timeout": "30s" }]),
    ));
    push(&registry, "app", &["1"]);
    assert!(last_error(&registry, "ci").contains("307"));
    assert!(target.deliveries().is_empty());
}
