//! Immutable tags.

use std::thread;

use roadstead_tests::cli::run_cli;
use roadstead_tests::{Group, fixture};
use serde_json::json;

use super::scenario::{apply, blob, manifest, push, start, tags, upload};

const POLICY: &str = "immutability: [{repositories: [prod/**], tags: [v*], except: ['*-dev']}]";

#[test]
fn no_request_moves_deletes_or_breaks_an_immutable_tag() {
    let registry = start("{}");
    let app = registry.repository("prod/app");
    let (other, child) = (push(&app, "v1", 1), push(&app, "amd64", 2));
    let index = fixture::index(&[child.descriptor()]);
    app.put_manifest("v1", &index).expect(201);
    apply(&registry, POLICY).expect_exit(0);

    for refused in [
        app.put_manifest("v1", &other),
        app.put_manifest("new?tag=v1", &other),
        app.delete_manifest("v1"),
        app.delete_manifest(index.digest()),
        app.delete_manifest(child.digest()),
    ] {
        refused
            .expect_error(403, "DENIED")
            .mentions("`v1` is immutable");
    }
    app.delete_blob(&fixture::digest(&blob(2)))
        .expect_error(405, "UNSUPPORTED");
    run_cli(&registry, &["tag", "restore", "prod/app:v1"]).expect_failure(7, &["immutable"]);
    run_cli(&registry, &["repository", "delete", "prod/app", "--yes"])
        .expect_failure(7, &["immutable"]);
    assert_eq!(tags(&app), json!(["amd64", "v1"]));
    assert_eq!(app.get_manifest("v1").expect(200).body, index.bytes());

    app.put_manifest("v1", &index).expect(201);
    app.delete_manifest("amd64").expect(202);
    app.delete_manifest(other.digest()).expect(202);
    for seed in [3, 4] {
        push(&app, "v2-dev", seed);
        push(&registry.repository("production/app"), "v1", seed);
    }
    apply(&registry, "{}").expect_exit(0);
    app.delete_manifest("v1").expect(202);
}

#[test]
fn an_immutable_tag_is_found_behind_many_others() {
    let registry = start(POLICY);
    let app = registry.repository("prod/app");
    let image = push(&app, "v1", 1);
    for batch in 0..10 {
        let query = Vec::from_iter((0..60).map(|it| format!("tag=a{batch}-{it}"))).join("&");
        app.put_manifest(format!("a?{query}"), &image).expect(201);
    }
    app.delete_manifest(image.digest())
        .expect_error(403, "DENIED");
    run_cli(&registry, &["repository", "delete", "prod/app", "--yes"]).expect_failure(7, &["`v1`"]);
}

#[test]
fn exactly_one_racing_first_push_wins() {
    let group = Group::start(3);
    apply(&group.nodes[(group.leader() + 1) % 3], POLICY).expect_exit(0);
    let nodes = [0, 1, 2].map(|node| (group.client(node).repository("prod/app"), node as u64));
    for (app, seed) in &nodes {
        upload(app, *seed).expect(201);
    }
    for round in 0..10 {
        let tag = &format!("v{round}");
        let mut results = thread::scope(|scope| {
            let racers = nodes.each_ref().map(|(app, seed)| {
                scope.spawn(move || (app.put_manifest(tag, &manifest(*seed)).status, *seed))
            });
            racers.map(|racer| racer.join().unwrap())
        });
        results.sort_unstable();
        assert_eq!(results.map(|(status, _)| status), [201, 403, 403]);
        for (app, _) in &nodes {
            assert_eq!(app.get_manifest(tag).body, manifest(results[0].1).bytes());
        }
    }
}
