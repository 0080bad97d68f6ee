//! The rules of projects.

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::digest;
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::*;
use crate::exchange::mirror::scenario::pull;
use crate::policy::signatures::fixture::{UNSIGNED, key, sign_by_tag};

/// Projects require access rules. These let a client with an anonymous token do everything.
fn start() -> Registry {
    let mut registry = Registry::prepare(Setup::default());
    let rules = json!([{"repositories": ["**"], "actions": ["pull", "push"], "anonymous": true}]);
    restrict(&mut registry, &["ci"], &rules);
    registry.run();
    registry
}

fn set_policy(registry: &Registry, project: &str, policy: &Value) {
    let project = json!({"kind": "Project", "name": project, "policy": policy});
    run_cli(
        registry,
        &["apply", "-f", &file(registry, project.to_string())],
    )
    .expect_exit(0);
}

/// Asserts that a pull with an anonymous token is denied. Without one it would get a challenge.
#[track_caller]
fn refused(registry: &Registry, repository: &str, path: &str, reason: &str) {
    let client = registry.client();
    let issued = client
        .get(&format!("/v2/token?scope=repository:{repository}:pull"))
        .json();
    let token = format!("Bearer {}", issued["token"].as_str().expect("a token"));
    let request = registry.repository(repository).request("GET", path);
    request
        .header("authorization", &token)
        .send()
        .expect_error(403, "DENIED")
        .mentions(reason);
}

#[test]
fn a_block_list_applies_only_under_its_project() {
    let registry = start();
    let [inside, nested, outside] = ["shop/app", "shop/sdk/app", "shopping/app"];
    let [image, ..] =
        [inside, nested, outside].map(|it| registry.repository(it).push_image("v1", 1));
    let layer = digest(&image.layers[0]);
    set_policy(&registry, "shop", &blocking(&layer));
    set_policy(&registry, "shop/sdk", &json!({}));
    for repository in [inside, nested] {
        for path in ["manifests/v1", &format!("blobs/{layer}")] {
            refused(&registry, repository, path, "compromised release");
        }
    }
    pull(&registry.repository(outside), &image);
    set_policy(&registry, "shop", &json!({}));
    pull(&registry.repository(inside), &image);
}

#[test]
fn a_project_adds_rules_and_weakens_none() {
    let registry = start();
    let (app, key) = (registry.repository("shop/app"), key());
    let image = app.push_image("v1", 1);
    let signed = json!([{"repositories": ["shop/**"], "cosign": {"keys": [key.public_key_pem()]}}]);
    let lenient =
        json!([{"repositories": ["shop/**"], "age": "1ms", "mode": "audit", "inuse": "allow"}]);
    set_policy(
        &registry,
        "shop",
        &json!({"signatures": signed, "minimumage": lenient}),
    );
    refused(&registry, "shop/app", "manifests/v1", UNSIGNED);
    sign_by_tag(&app, &image.manifest, &key);
    pull(&app, &image);
    report_in_use(&registry, &image.manifest);
    apply(&registry, &aging());
    refused(&registry, "shop/app", "manifests/v1", TOO_NEW);
}
