//! What a comparison of listings costs, and how soon it finds a change.

use roadstead_tests::cli::run_cli;
use roadstead_tests::proxy::Fault;
use roadstead_tests::{Proxy, Registry, Setup, fixture};
use serde_json::json;

use super::scenario::{
    attach, caught_up, changes, eventually, has, note, pull, put, replicating, site, status, url,
};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::PASSWORD;

/// Returns a source and a target, the index of the one that has a manual rule, and the rule's link.
fn linked(direction: &str) -> ([Registry; 2], usize, Proxy) {
    let other = Registry::start(Setup::default().with("http", "relativeurls: true"));
    let link = Proxy::in_front_of(&other.address());
    let owner = replicating(
        direction,
        &format!("http://{}", link.address()),
        json!({ "manual": true }),
    );
    match direction {
        "push" => ([owner, other], 0, link),
        _ => ([other, owner], 1, link),
    }
}

#[test]
fn a_first_copy_sends_each_blob_and_manifest_in_one_request() {
    for direction in ["push", "pull"] {
        let (sites, owner, link) = linked(direction);
        let app = sites[0].repository("app");
        let images = Vec::from_iter((1..=10).map(|seed| app.push_image(&format!("v{seed}"), seed)));
        assert_eq!(changes(&sites[owner]).len(), images.len());
        let parts: usize = images.iter().map(|it| it.layers.len() + 2).sum();
        // Besides, it asks what the site is, for its position, for its listing, and perhaps its catalog.
        assert_eq!(link.requests().len(), parts + 3 + owner, "{direction}");
        images
            .iter()
            .for_each(|it| pull(&sites[1].repository("app"), it));
    }
}

#[test]
fn a_run_without_changes_costs_one_request_and_a_check_few() {
    for direction in ["push", "pull"] {
        let (sites, owner, link) = linked(direction);
        let app = sites[0].repository("app");
        let images =
            Vec::from_iter((0..40).map(|it| put(&app, &format!("v{it}"), note(&it.to_string()))));
        changes(&sites[owner]);
        assert_eq!(changes(&sites[owner]), [""; 0]);
        link.clear_requests();
        assert_eq!(changes(&sites[owner]), [""; 0]);
        assert_eq!(link.requests().len(), 1, "{direction}");

        link.clear_requests();
        run_cli(&sites[owner], &["replication", "run", "--check"]).expect_exit(0);
        assert_eq!(link.requests().len(), 2, "{direction}");

        attach(&app, &images[3], 1);
        sites[1].repository("app").delete_manifest("v7").expect(202);
        assert_eq!(changes(&sites[owner]), ["copy app:v3", "copy app:v7"]);
    }
}

#[test]
fn a_shared_blob_is_uploaded_once() {
    let (sites, _, link) = linked("push");
    let base = fixture::descriptor(fixture::LAYER, b"base");
    for (name, tag) in ["one", "two", "three"]
        .into_iter()
        .flat_map(|name| ["a", "b", "c"].map(|tag| (name, tag)))
    {
        let (app, config) = (sites[0].repository(name), format!("{name}:{tag}"));
        app.push_blob(b"base");
        app.push_blob(config.as_bytes());
        let config = fixture::descriptor(fixture::CONFIG, config.as_bytes());
        put(
            &app,
            tag,
            fixture::image(&config, std::slice::from_ref(&base)),
        );
    }
    assert_eq!(changes(&sites[0]).len(), 9);
    // Nine configs, the base, and two mounts of it.
    assert_eq!(link.count(|it| it.method == "POST"), 12);
}

#[test]
fn one_more_referrer_costs_the_same_among_many() {
    let (sites, _, link) = linked("push");
    let (app, image) = (sites[0].repository("app"), note("image"));
    put(&app, "v1", image.clone());
    let cost = |numbers: std::ops::Range<usize>| {
        for number in numbers {
            let referrer = note(&number.to_string()).with("subject", image.descriptor());
            put(&app, referrer.digest().as_str(), referrer);
        }
        link.clear_requests();
        assert_eq!(changes(&sites[0]), ["copy app:v1"]);
        link.requests().len()
    };
    assert!(cost(0..100) < 110);
    assert!(cost(100..101) < 10);
}

#[test]
fn a_pull_rule_follows_a_roadstead_source_and_reports_its_outage() {
    let source = Registry::start(Setup::default().with("http", "relativeurls: true"));
    let link = Proxy::in_front_of(&source.address());
    let target = replicating(
        "pull",
        &format!("http://{}", link.address()),
        json!({ "interval": "24h" }),
    );
    caught_up(&target);
    link.inject(|_| Some(Fault::Reset));
    status(&target, |it| {
        it["last_error"]
            .as_str()
            .is_some_and(|it| it.contains("connection"))
    });
    let image = put(&source.repository("app"), "v1", note("new"));
    link.heal();
    eventually("the tag arrives", || {
        target.repository("app").head_manifest("v1").status == 200
    });
    has(&target.repository("app"), "v1", &image);
    caught_up(&target);
}

#[test]
fn a_check_covers_a_referrer_without_its_subject() {
    let target = site();
    let source = replicating("push", &url(&target), json!({ "manual": true }));
    put(&source.repository("app"), "v1", note("image"));
    changes(&source);
    let referrer = attach(&source.repository("app"), &note("absent"), 1);
    let report = run_cli(&source, &["replication", "run", "--check"]).expect_exit(8);
    assert!(
        report.stdout.contains(referrer.manifest.digest().as_str()),
        "{report:?}"
    );
    changes(&source);
    pull(&target.repository("app"), &referrer);
    run_cli(&source, &["replication", "run", "--check"]).expect_exit(0);
}

#[test]
fn a_pull_rule_deletes_the_digests_and_repositories_that_a_client_has_deleted() {
    let source = site();
    let target = replicating(
        "pull",
        &url(&source),
        json!({ "manual": true, "delete": true }),
    );
    let [app, other] = ["app", "other"].map(|name| source.repository(name));
    let bad = put(&app, "v1", note("bad"));
    put(&other, "v1", note("other"));
    changes(&target);
    put(&app, "v1", note("fix"));
    app.delete_manifest(bad.digest()).expect(202);
    run_cli(&source, &["repository", "delete", "other", "--yes"]).expect_exit(0);
    let report = run_cli(&target, &["replication", "run", "--check"]).expect_exit(8);
    assert!(report.stdout.contains("other:v1"), "{report:?}");
    let deleted = format!("delete app@{}", bad.digest());
    assert_eq!(
        changes(&target),
        ["copy app:v1", &deleted, "delete other:v1"]
    );
    run_cli(&target, &["replication", "run", "--check"]).expect_exit(0);
}

#[test]
fn a_pull_rule_that_loses_one_of_its_repositories_says_so() {
    let access = |name: &str| {
        format!(
            "rules: [{{users: [root], repositories: ['**'], actions: [pull, push]}}, {{users: [reader], repositories: ['{name}'], actions: [pull]}}]"
        )
    };
    let mut source = auth::start(Setup::default().with("access", &access("shop/**")));
    for name in ["shop/a", "shop/b"] {
        put(
            &auth::user(&source, "root").repository(name),
            "v1",
            note(name),
        );
    }
    let rule = json!({ "manual": true, "username": "reader", "password": PASSWORD });
    let target = replicating("pull", &url(&source), rule);
    assert_eq!(changes(&target).len(), 2);
    let rules = access("shop/a");
    source.variable("REGISTRY_ACCESS_RULES", rules.trim_start_matches("rules: "));
    source.restart();
    changes(&target);
    status(&target, |it| it["warnings"].to_string().contains("shop/b"));
    let report = run_cli(&target, &["replication", "run", "--check"]).expect_exit(1);
    assert!(report.stdout.contains("shop/b"), "{report:?}");
}
