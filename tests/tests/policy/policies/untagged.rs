//! Expiry of untagged images, beside pulls and signatures.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::json;

use super::scenario::{manifest, push, signature_tag, tags};

#[test]
fn a_pulled_image_does_not_expire() {
    let gc = "grace: 1s\nreadingdelay: 0s\nuntagged: {policy: expire, age: 6s}";
    let setup = Setup::default().with("gc", gc);
    let registry = Registry::start(setup);
    let app = registry.repository("app");
    let [used, _] = [1, 2].map(|seed| push(&app, manifest(seed).digest().as_str(), seed));
    let collect = || {
        run_cli(&registry, &["gc", "run"]).expect_exit(0);
        registry.objects().finished
    };
    until("the unused image is collected", LONG, || {
        app.get_manifest(used.digest()).expect(200);
        (collect() == 1).then_some(())
    });
    app.get_manifest(used.digest()).expect(200);
    until("the other follows once it is unused", LONG, || {
        (collect() == 0).then_some(())
    });
}

#[test]
fn expiry_waits_for_the_first_report_of_a_source() {
    let gc = "grace: 1s\ntrash: 1h\nuntagged: {policy: expire, age: 2s}";
    let registry = Registry::start(Setup::default().with("gc", gc));
    run_cli(&registry, &["in-use", "bind", "prod", "--repository=app"]).expect_exit(0);
    for (name, seed) in [("app", 1), ("other", 2)] {
        push(
            &registry.repository(name),
            manifest(seed).digest().as_str(),
            seed,
        );
    }
    let has_expired = |name: &str| {
        run_cli(&registry, &["gc", "run"]).expect_exit(0);
        (run_cli_json(&registry, &["trash", "list", name])["total"] == 1).then_some(())
    };
    until("the newer image expires", LONG, || has_expired("other"));
    assert_eq!(has_expired("app"), None);
    super::in_use::report(&registry, "app:absent").expect_exit(0);
    until("the older one follows", LONG, || has_expired("app"));
}

#[test]
fn an_untagged_image_goes_with_its_signature_unless_a_tag_needs_it() {
    let registry = Registry::start(Setup::default());
    let app = registry.repository("app");
    let platform = push(&app, "amd64", 1);
    let index = fixture::index(&[platform.descriptor()]);
    app.put_manifest(index.digest(), &index).expect(201);
    let unused = push(&app, manifest(2).digest().as_str(), 2);
    push(&app, &signature_tag(&index), 3);
    push(&app, &signature_tag(&unused), 4);
    let force = [
        "gc",
        "run",
        "--older-than",
        "0s",
        "--delete-untagged",
        "--yes",
    ];
    run_cli(&registry, &force).expect_exit(0);
    assert_eq!(tags(&app), json!(["amd64", signature_tag(&index)]));
    app.get_manifest(index.digest()).expect(200);
    registry.wait_for_objects(2);
}
