//! A client can read the manifest that it has just pushed.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::fixture::index;
use roadstead_tests::{Group, Registry, Setup};
use serde_json::json;

use super::fixture::*;

/// Sends `PUT` with an empty index, or `GET`, as `user`.
fn send(registry: &Registry, user: &str, method: &str, path: &str) -> u16 {
    let credentials = format!("Basic {}", STANDARD.encode(format!("{user}:secret")));
    let mut request = registry
        .client()
        .request(method, &format!("/v2/prod/{path}"));
    if method == "PUT" {
        request = request
            .header("content-type", "application/vnd.oci.image.index.v1+json")
            .body(index(&[]).bytes());
    }
    request.header("authorization", &credentials).send().status
}

fn authenticate(registry: &mut Registry) {
    let path = registry.directory().join("htpasswd");
    let hash = bcrypt::hash("secret", 4).expect("a hash");
    fs::write(&path, format!("alice:{hash}\nbob:{hash}\n")).expect("a writable directory");
    let auth = json!({"htpasswd": {"realm": "test", "path": path}});
    registry.variable("REGISTRY_AUTH", &auth.to_string());
}

#[test]
fn only_the_pusher_reads_it_back_through_any_node() {
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        authenticate(node);
        node.spawn();
    }
    group.wait_until_ready();
    let nodes = &group.nodes;
    apply(&nodes[0], &[rule(&key())]);
    assert_eq!(send(&nodes[0], "alice", "PUT", "app/manifests/v1"), 201);
    assert_eq!(send(&nodes[0], "bob", "PUT", "other/manifests/v1"), 201);
    let by_digest = format!("app/manifests/{}", index(&[]).digest());
    for node in nodes {
        for path in ["app/manifests/v1", &by_digest] {
            assert_eq!(send(node, "alice", "GET", path), 200);
            assert_eq!(send(node, "bob", "GET", path), 403);
        }
    }
    // Pushing a manifest that already exists counts too.
    assert_eq!(send(&nodes[1], "bob", "PUT", "app/manifests/v1"), 201);
    assert_eq!(send(&nodes[2], "bob", "GET", &by_digest), 200);
}

#[test]
fn reading_back_survives_a_restart_and_then_ends() {
    let mut registry = Registry::prepare(Setup::default());
    authenticate(&mut registry);
    registry.run();
    apply(&registry, &[rule(&key())]);
    assert_eq!(send(&registry, "alice", "PUT", "app/manifests/v1"), 201);
    registry.restart();
    assert_eq!(send(&registry, "alice", "GET", "app/manifests/v1"), 200);
    registry.variable("ROADSTEAD_READ_BACK_MS", "1");
    registry.restart();
    assert_eq!(send(&registry, "alice", "GET", "app/manifests/v1"), 403);
}

#[test]
fn without_accounts_only_helm_reads_back() {
    let (_registry, app, _) = protected();
    let digest = app.push_image("v1", 1).manifest.digest();
    for (agent, status) in [("Helm/3.19.0", 200), ("containerd/2.1", 403)] {
        let request = app.request("GET", &format!("manifests/{digest}"));
        request.header("user-agent", agent).send().expect(status);
    }
}
