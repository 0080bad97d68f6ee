//! The trash: every kind of deletion can be undone until it expires.

use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::json;

use super::scenario::{
    apply, blob, cli, column, expect_signed, json, manifest, push, push_signed, signature_tag,
    start, tags, used,
};

fn with_gc(lines: &str) -> Registry {
    Registry::start(Setup::default().with("gc", lines))
}

#[test]
fn a_deleted_repository_outlives_its_links_and_a_restart() {
    let mut registry = with_gc("grace: 1s\nreadingdelay: 0s\ntrash: 1h");
    let app = registry.repository("team/app");
    let parts = push_signed(&app, "v1", 1);
    push(&app, "old", 9);
    cli(&registry, "image delete team/app:old --yes").expect_exit(0);
    let pushed =
        json(&registry, "tag list team/app --filter v1")["tags"][0]["pushed_at_unix_ms"].take();
    cli(&registry, "repository delete team/app --yes").expect_exit(0);
    app.tags("").expect(404);
    app.get_blob(&fixture::digest(&blob(1))).expect(404);
    assert_eq!(used(&registry, "team"), 0);
    cli(&registry, "gc run --sweep").expect_exit(0);
    registry.restart();

    let items = json(&registry, "trash list")["items"].take();
    assert_eq!(column(&items, "kind"), json!(["repository", "tag"]));
    assert_eq!(column(&items, "size"), json!([4_000, 1_000]));
    assert!(items[0]["expires_in_ms"].as_u64() > Some(3_000_000));
    let restored = json(&registry, "trash restore team/app");
    assert_eq!(
        (&restored["tags"], &restored["manifests"]),
        (&json!(2), &json!(5))
    );
    let app = registry.repository("team/app");
    expect_signed(&app, &parts, 1, 200);
    assert_eq!(tags(&app), json!([signature_tag(&parts[0]), "v1"]));
    assert_eq!(used(&registry, "team"), 4_000);
    assert_eq!(
        json(&registry, "tag list team/app --filter v1")["tags"][0]["pushed_at_unix_ms"],
        pushed
    );
    assert_eq!(
        column(&json(&registry, "trash list")["items"], "tag"),
        json!(["old"])
    );
}

#[test]
fn a_retention_run_is_undone_and_then_left_alone() {
    let registry = start("retention: [{repositories: ['**'], keep: {last: 1}}]");
    let [app, other] = ["app", "other"].map(|name| registry.repository(name));
    let parts = push_signed(&app, "v1", 1);
    for (repository, tag, seed) in [(&app, "v2", 10), (&other, "a", 11), (&other, "b", 12)] {
        push(repository, tag, seed);
    }
    let run = json(&registry, "retention run")["run"].take();
    expect_signed(&app, &parts, 1, 404);
    let items = json(&registry, &format!("trash list --run {run}"))["items"].take();
    assert_eq!(column(&items, "tag"), json!(["a", "v1"]));
    assert_eq!(column(&items, "cause"), json!(["retention", "retention"]));

    let restored = cli(&registry, &format!("trash restore --run {run}")).expect_exit(0);
    assert!(restored.stderr.contains("only for `gc.trash`"));
    let total = json(&registry, "retention preview")["total"].take();
    assert_eq!(total["tags"], 0);
    assert_eq!(total["postponed"], 2);
    assert_eq!(json(&registry, "retention run")["tags"], 0);
    expect_signed(&app, &parts, 1, 200);
    assert_eq!(tags(&other), json!(["a", "b"]));
    cli(&registry, &format!("trash restore --run {run}")).expect_failure(5, &["nothing of run"]);
}

#[test]
fn a_tag_that_points_elsewhere_is_reported_and_kept() {
    let registry = start("{}");
    let app = registry.repository("app");
    let old = push(&app, "latest", 1);
    app.put_manifest("v1", &old).expect(201);
    app.delete_manifest(old.digest()).expect(202);
    let new = push(&app, "latest", 2);
    let output = cli(&registry, "trash restore app:v1").expect_exit(8);
    assert!(
        output.stdout.contains(&format!(
            "app:latest: the tag now points to {}",
            new.digest()
        )),
        "{output:?}"
    );
    assert_eq!(app.get_manifest("latest").body, new.bytes());
    assert_eq!(app.get_manifest("v1").body, old.bytes());
}

#[test]
fn a_restore_that_exceeds_a_quota_changes_nothing() {
    let registry = start("{}");
    let app = registry.repository("app");
    let parts = push_signed(&app, "v1", 1);
    cli(&registry, "repository delete app --yes").expect_exit(0);
    apply(&registry, "quotas: [{prefix: app, size: 500B}]").expect_exit(0);
    assert!(
        cli(&registry, "trash restore app")
            .expect_exit(8)
            .stdout
            .contains("quota exceeded")
    );
    apply(&registry, "quotas: [{prefix: app, size: 3500B}]").expect_exit(0);
    cli(&registry, "trash restore app:v1").expect_exit(8);
    expect_signed(&app, &parts, 1, 404);
    apply(&registry, "{}").expect_exit(0);
    cli(&registry, "trash restore app").expect_exit(0);
    expect_signed(&app, &parts, 1, 200);
}

#[test]
fn a_revoked_signature_does_not_return_with_its_image() {
    let registry = start("{}");
    let app = registry.repository("app");
    let parts = push_signed(&app, "v1", 1);
    app.delete_manifest(parts[4].digest()).expect(202);
    cli(&registry, "image delete app:v1 --yes").expect_exit(0);
    cli(&registry, "trash restore app").expect_exit(0);
    assert_eq!(tags(&app), json!(["v1"]));
    app.get_manifest(parts[3].digest()).expect(200);
    cli(
        &registry,
        &format!("trash restore app:{}", signature_tag(&parts[0])),
    )
    .expect_exit(0);
    expect_signed(&app, &parts, 1, 200);
}

#[test]
fn naming_a_foreign_blob_gives_no_access_to_it() {
    let registry = Registry::start(Setup::default().with("validation", "disabled: true"));
    let secret = push(&registry.repository("private"), "v1", 1);
    let app = registry.repository("app");
    app.put_manifest("v1", &secret).expect(201);
    app.delete_manifest(secret.digest()).expect(202);
    cli(&registry, "trash restore app:v1").expect_exit(0);
    app.get_blob(&fixture::digest(&blob(1))).expect(404);
}

#[test]
fn a_purge_removes_the_blobs_and_names_the_copies() {
    let registry = with_gc("readingdelay: 0s");
    let app = registry.repository("app");
    let parts = push_signed(&app, "v1", 1);
    push(&registry.repository("copy"), "v1", 1);
    cli(&registry, "image delete app:v1 --yes").expect_exit(0);
    cli(&registry, "trash purge app:v1")
        .expect_failure(2, &["would destroy 2 tags and 5 manifests", "--yes"]);

    // The leaked layer is in one platform, and the index is useless without it.
    let purged = json(
        &registry,
        &format!("trash purge app@{} --yes", &parts[1].digest().hex()[..12]),
    );
    assert_eq!(purged["manifests"], 5);
    assert!(
        purged["survivors"][0]
            .as_str()
            .unwrap()
            .starts_with("copy has 1 of the 5 manifests"),
        "{purged}"
    );
    app.get_blob(&fixture::digest(&blob(1))).expect(404);
    cli(&registry, "trash restore app").expect_exit(5);
    registry.wait_for_objects(1);

    cli(&registry, "repository delete copy --yes --purge").expect_exit(0);
    assert_eq!(json(&registry, "trash list")["total"], 0);
    registry.wait_for_objects(0);
}

#[test]
fn a_forced_run_destroys_only_older_trash_and_says_so() {
    let registry = start("{}");
    let app = registry.repository("app");
    push(&app, "v1", 1);
    cli(&registry, "repository delete app --yes").expect_exit(0);
    let output = cli(&registry, "gc run --older-than 1h --yes")
        .expect_exit(0)
        .stdout;
    assert!(
        !output.contains("destroyed") && output.contains("1000 B in 1 blob, kept for the trash"),
        "{output}"
    );
    for flag in ["--dry-run", "--yes"] {
        assert_eq!(registry.objects().finished, 1);
        let output = cli(&registry, &format!("gc run --older-than 0s {flag}"))
            .expect_exit(0)
            .stdout;
        assert!(
            output.contains("1 tag and 1 manifest") && output.contains("1000 B"),
            "{output}"
        );
    }
    assert_eq!(registry.objects().finished, 0);
    cli(&registry, "trash restore app").expect_exit(5);
}

#[test]
fn the_store_holds_nothing_once_the_trash_has_expired() {
    let registry = with_gc("grace: 1s\nreadingdelay: 0s");
    push_signed(&registry.repository("app"), "v1", 1);
    cli(&registry, "repository delete app --yes").expect_exit(0);
    registry.wait_for_objects(0);
    assert_eq!(json(&registry, "trash list")["total"], 0);
}

#[test]
fn a_deletion_of_many_steps_is_restored_as_one() {
    let registry = start("{}");
    let app = registry.repository("app");
    push(&app, "t", 1);
    for batch in 0..30 {
        let query = Vec::from_iter((0..10).map(|it| format!("tag=t{batch}-{it}"))).join("&");
        app.put_manifest(format!("{}?{query}", manifest(1).digest()), &manifest(1))
            .expect(201);
    }
    cli(&registry, "repository delete app --yes").expect_exit(0);
    assert_eq!(json(&registry, "trash restore app")["tags"], 301);
    cli(&registry, "image delete app:t --yes").expect_exit(0);
    assert_eq!(json(&registry, "trash restore app:t")["tags"], 301);
}

#[test]
fn the_trash_begins_when_older_data_is_opened() {
    // Its log has the deletion of an image, from before there was a trash.
    let mut registry = roadstead_tests::release::unpack();
    registry.variable("REGISTRY_GC_TRASH", "100h");
    registry.run();
    let app = registry.repository("app");
    app.delete_manifest(push(&app, "v2", 2).digest())
        .expect(202);
    let items = until("the configured period applies", LONG, || {
        Some(json(&registry, "trash list")["items"].take())
            .filter(|it| it[0]["expires_in_ms"].as_u64() > Some(99 * 3_600_000))
    });
    assert_eq!(column(&items, "tag"), json!(["v2"]));
}

#[test]
fn a_purge_names_the_parts_that_were_never_deleted() {
    let registry = start("{}");
    let app = registry.repository("app");
    let parts = push_signed(&app, "v1", 1);
    let untagged = push(&app, "v2", 9);
    app.delete_manifest(parts[0].digest()).expect(202);
    app.delete_manifest("v2").expect(202);
    let output = cli(&registry, "trash purge app --yes")
        .expect_exit(0)
        .stdout;
    for part in [&parts[1], &parts[2], &parts[4], &untagged] {
        assert!(
            output.contains(&format!("app@{} was not deleted", part.digest())),
            "{output}"
        );
    }
    cli(&registry, "repository delete app --yes").expect_exit(0);
    cli(&registry, "repository delete app --yes --purge").expect_exit(0);
    assert_eq!(json(&registry, "trash list")["total"], 0);
    cli(&registry, "repository delete app --yes --purge").expect_exit(5);
}

#[test]
fn an_image_that_is_deleted_after_its_tag_is_listed_on_its_own() {
    let registry = start("{}");
    let app = registry.repository("app");
    let digest = push(&app, "v1", 1).digest();
    app.delete_manifest("v1").expect(202);
    let run = json(&registry, &format!("image delete app@{digest} --yes"))["run"].take();
    assert_eq!(
        column(
            &json(&registry, &format!("trash list --run {run}"))["items"],
            "kind"
        ),
        json!(["image"])
    );
}

#[test]
fn a_digest_selects_among_the_removed_values_of_a_tag() {
    let registry = start("{}");
    let app = registry.repository("app");
    let [good, _] = [1, 2].map(|seed| {
        let image = push(&app, "v1", seed);
        app.put_manifest(format!("also-{seed}"), &image).expect(201);
        // Replication deletes the tags before their manifest.
        for reference in ["v1", &format!("also-{seed}"), image.digest().as_str()] {
            app.delete_manifest(reference).expect(202);
        }
        image
    });
    cli(
        &registry,
        &format!("trash restore app:v1@{}", good.digest()),
    )
    .expect_exit(0);
    assert_eq!(app.get_manifest("v1").body, good.bytes());
    assert_eq!(tags(&app), json!(["also-1", "v1"]));
}

#[test]
fn a_tag_brings_back_the_signature_of_an_image_that_was_pushed_again() {
    let registry = start("{}");
    let app = registry.repository("app");
    let signature = signature_tag(&push(&app, "v1", 1));
    push(&app, &signature, 2);
    cli(&registry, "image delete app:v1 --yes").expect_exit(0);
    push(&app, "latest", 1);
    cli(&registry, "trash restore app:v1").expect_exit(0);
    assert_eq!(tags(&app), json!(["latest", signature, "v1"]));
}

#[test]
fn a_purge_names_the_earlier_values_of_its_tag_and_other_copies() {
    let registry = start("{}");
    let [app, copy] = ["app", "copy"].map(|name| registry.repository(name));
    let [leak, _] = [1, 2].map(|seed| push(&app, "latest", seed));
    push(&copy, "v1", 1);
    cli(&registry, "image delete app:latest --yes").expect_exit(0);
    let output = cli(&registry, "trash purge app:latest --yes")
        .expect_exit(0)
        .stdout;
    assert!(
        output.contains(&format!("app@{} was not deleted", leak.digest())),
        "{output}"
    );
    let output = cli(&registry, "repository delete app --yes --purge")
        .expect_exit(0)
        .stderr;
    assert!(output.contains("copy has 1 of the 1 manifests"), "{output}");
}
