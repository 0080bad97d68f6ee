//! Expressions and versions in replication rules and bundles.

use roadstead_tests::Registry;
use roadstead_tests::cli::{run_cli, run_cli_json};
use serde_json::{Value, json};

use super::scenario::{apply_policy, changes, note, put, replicating, site, tags, url};
use crate::policy::policies::ranking::example;

const PER_MINOR: &str =
    "retention: [{repositories: [app], keep: {last: 1, order: version, per: minor}}]";

fn put_all(registry: &Registry, repository: &str, names: &str) {
    for tag in names.split(' ') {
        put(&registry.repository(repository), tag, note(tag));
    }
}

fn bundle(registry: &Registry, arguments: &[&str]) -> Value {
    run_cli_json(
        registry,
        &[&["bundle", "--registry", &url(registry)], arguments].concat(),
    )
}

#[test]
fn a_rule_mirrors_a_suffix_from_a_version_on() {
    let (source, target) = (site(), site());
    put_all(
        &source,
        "library/nginx",
        "1.9-alpine 1.20-alpine 1.21 stable-alpine 1.22.1-alpine",
    );
    let document = example("-alpine").replace("https://registry-1.docker.io", &url(&source));
    let path = target.directory().join("rule.yml");
    std::fs::write(&path, document + "manual: true\nexcept: ['1.22.*']\n").unwrap();
    run_cli(&target, &["apply", "-f", &path.to_string_lossy()]).expect_exit(0);
    changes(&target);
    put_all(&source, "library/nginx", "2.0.1-alpine");
    changes(&target);
    let copied = tags(&target.repository("library/nginx"));
    assert_eq!(copied, json!(["1.20-alpine", "2.0.1-alpine"]));
}

#[test]
fn a_rule_copies_an_expired_version_again_only_when_it_has_a_slot() {
    let source = site();
    put_all(&source, "app", "2.0.0 1.9.2 1.9.1");
    let target = replicating("pull", &url(&source), json!({ "manual": true }));
    changes(&target);
    apply_policy(&target, PER_MINOR);
    run_cli(&target, &["retention", "run"]).expect_exit(0);
    assert_eq!(changes(&target), [""; 0]);
    assert_eq!(tags(&target.repository("app")), json!(["1.9.2", "2.0.0"]));
    apply_policy(&target, &PER_MINOR.replace("last: 1", "last: 2"));
    assert_eq!(changes(&target).len(), 1);
}

#[test]
fn a_bundle_has_what_is_selected_and_what_the_receiver_would_keep() {
    let (sender, receiver) = (site(), site());
    let names = "1.9.2 0.9.0 1.8.0 1.9.1 1.9.3 2.0.0 2.1.0 2.1 latest";
    for (tag, seed) in names.split(' ').zip(1..) {
        sender.repository("app").push_image(tag, seed);
    }
    receiver.repository("app").push_image("1.9.2", 1);
    apply_policy(&receiver, PER_MINOR);
    let inventory = bundle(&receiver, &["inventory"])["inventory"].take();
    let inventory = inventory.as_str().unwrap();

    let [known, path] =
        ["known", "bundle"].map(|it| sender.directory().join(it).display().to_string());
    std::fs::write(&known, inventory).unwrap();
    let images = ["create", r"app:/^\d+\.\d+\.\d+$/", "app:latest"];
    let narrowing = ["--versions", ">=1", "--except", "2.0.*"];
    bundle(
        &sender,
        &[
            &images[..],
            &narrowing,
            &["--without", &known, "--to", &path],
        ]
        .concat(),
    );
    assert!(
        !bundle(&sender, &["show", &path])
            .to_string()
            .contains("1.9.1")
    );
    bundle(&receiver, &["import", &path]);
    assert_eq!(
        tags(&receiver.repository("app")),
        json!(["1.8.0", "1.9.2", "1.9.3", "2.1.0", "latest"])
    );
    for (mistake, place) in [
        ("app:/^(1$/", "character 3"),
        ("--versions=1 or 2", "character 3"),
    ] {
        run_cli(
            &sender,
            &["bundle", "create", "app", mistake, "--to", &path],
        )
        .expect_failure(2, &[place]);
    }
}
