//! What pushers, signers, replication and the UI can do under a rule that denies every image.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_proto::media_type::{OCI_IMAGE_INDEX as INDEX, OCI_IMAGE_MANIFEST as MANIFEST};
use roadstead_tests::cli::run_cli_json;
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::fixture::*;
use crate::exchange::mirror::scenario::{
    cache_of, caught_up, eventually, has, note, put, replicating, site, tags, url,
};

const AGENTS: [&str; 7] = [
    "cosign/v3",
    "notation/1",
    "oras/1",
    "Helm/4",
    "roadstead-replication",
    "containerd/2",
    "curl/8",
];

#[test]
fn only_pushers_and_listed_accounts_have_exemptions() {
    let mut registry = Registry::prepare(Setup::default());
    let rules = json!([
        {"repositories": ["**"], "actions": ["pull"], "users": ["node", "mirror"]},
        {"repositories": ["**"], "actions": ["pull", "push"], "users": ["ci"]},
    ]);
    restrict(&mut registry, &["ci", "node", "mirror"], &rules);
    registry.run();
    let mut policy = aging();
    policy["minimumage"][0]["exempt"] = json!(["mirror"]);
    apply(&registry, &policy);
    let (manifest, several) = (note("new"), format!("{MANIFEST}, {INDEX}, */*"));
    let send = |user: &str, method, agent, accept: &str| {
        let credentials = format!("Basic {}", STANDARD.encode(format!("{user}:secret")));
        let request = registry
            .repository("app")
            .request(method, &format!("manifests/{}", manifest.digest()))
            .header("authorization", &credentials)
            .header("user-agent", agent)
            .header("accept", accept);
        let request = match method {
            "PUT" => request.header("content-type", INDEX).body(manifest.bytes()),
            _ => request,
        };
        request.send().status
    };
    assert_eq!(send("ci", "PUT", "curl/8", "*/*"), 201);
    let statuses = |user, method, accept| AGENTS.map(|agent| send(user, method, agent, accept));
    for method in ["GET", "HEAD"] {
        assert_eq!(statuses("node", method, "*/*"), [403; 7]);
        assert_eq!(statuses("mirror", method, "*/*"), [200; 7]);
    }
    assert_eq!(
        statuses("ci", "GET", "*/*"),
        [200, 200, 200, 200, 200, 403, 403]
    );
    assert_eq!(statuses("ci", "HEAD", "*/*"), [200; 7]);
    assert_eq!(
        statuses("ci", "HEAD", &several),
        [200, 200, 200, 200, 200, 403, 200]
    );
}

#[test]
fn nobody_is_a_pusher_in_a_cache() {
    let upstream = site();
    let digest = put(&upstream.repository("app"), "v1", note("new")).digest();
    let cache = cache_of(&url(&upstream), "");
    apply(&cache, &aging());
    for (method, agent) in AGENTS
        .into_iter()
        .flat_map(|it| [("GET", it), ("HEAD", it)])
    {
        let request = cache
            .repository("app")
            .request(method, &format!("manifests/{digest}"));
        request.header("user-agent", agent).send().expect(403);
    }
}

#[test]
fn a_cache_passes_on_the_reason_of_a_gated_upstream() {
    let upstream = site();
    let digest = put(&upstream.repository("app"), "v1", note("bad")).digest();
    apply(&upstream, &blocking(&digest));
    let cache = cache_of(&url(&upstream), "");
    for reference in ["v1", digest.as_str()] {
        let reason = "at the upstream registry, the content is blocked: compromised release";
        denied(&cache.repository("app"), reference, reason);
    }
}

#[test]
fn a_refused_head_has_its_reason_in_the_status_line() {
    let registry = site();
    let digest = put(&registry.repository("app"), "v1", note("bad")).digest();
    apply(
        &registry,
        &json!({"blocklist": [{"digest": digest, "reason": "s\u{e9}rieux\r\nX: y"}]}),
    );
    let mut stream = TcpStream::connect(registry.address()).unwrap();
    stream
        .write_all(b"HEAD /v2/app/manifests/v1 HTTP/1.1\r\nHost: a\r\n\r\n")
        .unwrap();
    let line = BufReader::new(stream).lines().next().unwrap().unwrap();
    assert_eq!(
        line,
        "HTTP/1.1 403 Forbidden: the content is blocked: s?rieux X: y"
    );
}

#[test]
fn push_rules_copy_between_gated_sites_and_the_api_shows_the_image() {
    let target = site();
    let source = replicating("push", &url(&target), json!({}));
    let mut policy = aging();
    policy["vulnerabilities"] = json!([{"repositories": ["**"], "deny": "low"}]);
    apply(&source, &policy);
    apply(&target, &policy);
    for seed in [1, 2] {
        source.repository("app").push_image("v1", seed);
        caught_up(&source);
    }
    denied(&target.repository("app"), "v1", TOO_NEW);
    let image = source.repository("app").push_content(2).manifest;
    let shown = run_cli_json(&target, &["tag", "list", "app"]).to_string();
    assert!(shown.contains(image.digest().as_str()), "{shown}");
    apply(&target, &json!({}));
    has(&target.repository("app"), "v1", &image);
}

#[test]
fn a_pull_rule_skips_a_refused_image_and_keeps_its_earlier_copy() {
    let source = site();
    let app = source.repository("app");
    let [bad, _] = [("a", 1), ("c", 3)].map(|(tag, seed)| app.push_image(tag, seed));
    let target = replicating(
        "pull",
        &url(&source),
        json!({"delete": true, "interval": "1s"}),
    );
    caught_up(&target);
    apply(&source, &blocking(bad.manifest.digest()));
    put(&app, "b", bad.manifest);
    for (tag, seed) in [("d", 4), ("e", 5)] {
        app.push_image(tag, seed);
        eventually("the other image is copied", || {
            target.repository("app").head_manifest(tag).status == 200
        });
    }
    assert_eq!(tags(&target.repository("app")), json!(["a", "c", "d", "e"]));
}
