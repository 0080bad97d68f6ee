//! An outside service is reported while real calls to it fail.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::digest;
use roadstead_tests::visitor::Visitor;
use roadstead_tests::{Registry, Setup, process};

use super::scenario::{eventually, findings, wait_for_condition, wait_until_cleared};

const FAILING: &str = "dependency_failing";

#[test]
fn a_stopped_upstream_is_a_warning_until_it_serves_again() {
    let mut upstream = Registry::start(Setup::default());
    upstream.client().repository("app").push_image("old", 1);
    upstream.client().repository("app").push_image("new", 2);
    let proxy = format!("remoteurl: http://{}", upstream.address());
    let cache = Registry::start(Setup::default().with_debug().with("proxy", &proxy));
    let cached = cache.client().repository("app");
    cached.get_manifest("old").expect(200);
    for tag in ["a", "b", "c", "d"] {
        cached.get_manifest(tag).expect(404);
    }
    assert_eq!(findings(&cache, "services"), "");

    upstream.kill();
    assert!(cached.get_manifest("new").status >= 500);
    let condition = wait_for_condition(&cache, FAILING, "cached images are still served");
    assert_eq!(condition["severity"], "warning");
    run_cli(&cache, &["doctor", "--strict"]).expect_exit(8);
    cache.client().get("/readyz").expect(200);
    cached.get_manifest("old").expect(200);

    upstream.run();
    eventually("the upstream is used", || {
        cached.get_manifest("new").status == 200
    });
    wait_until_cleared(&cache, FAILING);
}

/// Starts a proxy that responds to every request with its own page.
fn gateway(status: u16, declared_length: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let _ = BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .find(String::is_empty);
            let headers = format!("content-length: {declared_length}\r\nconnection: close");
            let _ = write!(stream, "HTTP/1.1 {status} -\r\n{headers}\r\n\r\n<html>");
        }
    });
    url
}

#[test]
fn a_gateway_in_place_of_the_upstream_is_reported() {
    for (status, length, kind) in [
        (407, 6, "manifests"),
        (401, 6, "manifests"),
        (403, 6, "manifests"),
        (404, 6, "manifests"),
        (200, 6, "manifests"),
        (200, 6, "blobs"),
        (200, 9, "blobs"),
    ] {
        let proxy = format!("remoteurl: {}", gateway(status, length));
        let cache = Registry::start(Setup::default().with("proxy", &proxy));
        for content in 0..3 {
            let path = format!("/v2/app/{kind}/{}", digest(&[content]));
            assert_ne!(cache.client().get(&path).status, 200);
        }
        let found = findings(&cache, "services");
        assert!(found.contains("the upstream"), "{status} {length} {kind}");
    }
}

#[test]
fn an_unreachable_issuer_is_reported_until_nobody_needs_it() {
    let issuer = format!("http://127.0.0.1:{}", process::free_port());
    let auth = format!("oidc: {{issuer: '{issuer}', clientid: registry}}");
    let setup = Setup::default().with_debug().with("auth", &auth);
    let setup = setup.with("access", "rules: []");
    let registry = Registry::start(setup.variable("ROADSTEAD_DEPENDENCY_QUIET_MS", "4000"));
    eventually("the issuer is reported", || {
        Visitor::of(&registry).get("/ui/login/oidc").expect(503);
        findings(&registry, "services").contains(&issuer)
    });
    wait_until_cleared(&registry, FAILING);
}
