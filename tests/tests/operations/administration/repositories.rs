//! `roadstead repository`: listing, and deletion during concurrent pushes.

use std::os::unix::process::ExitStatusExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use roadstead_proto::rpc::admin::DeleteRepositoryRequest;
use roadstead_tests::cli::{run_cli, run_cli_events, run_cli_json};
use roadstead_tests::wait::{self, LONG, SetOnDrop};
use roadstead_tests::{Registry, Repository, Setup};
use serde_json::json;

use super::grpc::{client, wait as on_runtime};

/// Several times as long as it would take to finish an interrupted deletion.
const READ_ONLY: Duration = Duration::from_secs(3);

/// Pushes an image with many tags, and many additional manifests.
fn fill(repository: &Repository, tags: usize) {
    let image = repository.push_image("tag-0", 1);
    let tag = |number| format!("tag-{number}");
    // Every fourth tag points to a distinct manifest.
    let (distinct, shared): (Vec<_>, Vec<_>) = (1..tags).partition(|number| number % 4 == 0);
    repository.put_tags(shared.into_iter().map(tag), &image.manifest);
    for number in distinct {
        let annotations = json!({ "number": number.to_string() });
        let manifest = image.manifest.clone().with("annotations", annotations);
        repository.put_manifest(tag(number), &manifest).expect(201);
    }
}

#[test]
fn repositories_are_listed_page_by_page() {
    let registry = Registry::start(Setup::default());
    let empty = run_cli_json(&registry, &["repository", "list"]);
    assert_eq!(empty, json!({ "repositories": [], "has_more": false }));
    for name in ["c", "a/b", "a"] {
        registry.repository(name).push_image("latest", 1);
    }
    let page = run_cli_json(&registry, &["repository", "list", "--limit", "2"]);
    assert_eq!(page["has_more"], true);
    assert_eq!(page["repositories"][0]["name"], "a");
    assert_eq!(page["repositories"][0]["tags"], 1);
    assert_eq!(page["repositories"][0]["manifests"], 1);
    let rest = run_cli_json(&registry, &["repository", "list", "--last", "a/b"]);
    assert_eq!(rest["has_more"], false);
    assert_eq!(rest["repositories"][0]["name"], "c");
    let output = run_cli(&registry, &["repository", "list", "--limit", "1"]).expect_exit(0);
    assert!(output.stdout.starts_with("NAME"), "{output:?}");
    assert!(output.stderr.contains("--last a"), "{output:?}");
}

#[test]
fn deletion_requires_confirmation() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("dear/one");
    repository.push_image("latest", 1);
    run_cli(&registry, &["repository", "delete", "dear/one"]).expect_failure(2, &["--yes"]);
    repository.get_manifest("latest").expect(200);
    let words = &["not found", "none", "repository list"];
    run_cli(&registry, &["repository", "delete", "none", "--yes"]).expect_failure(5, words);
    run_cli(&registry, &["repository", "delete", "NONE", "--yes"]).expect_exit(2);
}

#[test]
fn deletion_interrupted_by_a_crash_resumes_after_restart() {
    let mut registry = Registry::start(Setup::default());
    fill(&registry.repository("going/away"), 1_600);
    registry.stop();
    // Crash during the deletion: startup makes fewer than six proposals, and the deletion exceeds
    // that.
    registry.variable("ROADSTEAD_CRASH", "proposed:6");
    registry.run();
    let output = run_cli(&registry, &["repository", "delete", "going/away", "--yes"]);
    assert_ne!(output.code, Some(0), "{output:?}");
    assert_eq!(
        registry.wait_for_exit().signal(),
        Some(9),
        "by the crash point"
    );
    registry.variable("ROADSTEAD_CRASH", "");
    registry.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY_ENABLED", "true");
    registry.run();
    let is_listed = || {
        let page = run_cli_json(&registry, &["repository", "list"]);
        page["repositories"][0]["is_deleting"] == true
    };
    let gone = wait::poll(READ_ONLY, || (!is_listed()).then_some(()));
    assert_eq!(gone, None, "a registry that is read-only goes on deleting");
    registry.stop();
    registry.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY_ENABLED", "false");
    registry.run();
    let repository = registry.repository("going/away");
    repository.get_manifest("tag-1599").expect(404);
    registry.wait_for_log(&["resuming interrupted deletion", "going/away"]);
    // Pushes to the repository are rejected until the deletion finishes.
    wait::until("the name is free", LONG, || {
        let begun = repository.request("POST", "blobs/uploads/").send();
        (begun.status == 202).then_some(())
    });
    repository.push_image("new", 7);
    assert_eq!(
        repository.tags("").expect(200).json()["tags"],
        json!(["new"])
    );
    registry.stop();
}

#[test]
fn a_repository_of_many_tags_is_deleted_while_others_push() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("going/away");
    fill(&repository, 600);
    let other = registry.repository("staying/here");
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _over = SetOnDrop(&is_over);
        let pushing = scope.spawn(|| {
            let mut pushed = 0;
            while !is_over.load(Ordering::Acquire) {
                let tag = format!("tag-{pushed}");
                let image = other.push_image(&tag, 1_000 + pushed);
                let response = other.get_manifest(&tag).expect(200);
                assert_eq!(response.body, image.manifest.bytes());
                pushed += 1;
            }
            pushed
        });
        let events = run_cli_events(&registry, &["repository", "delete", "going/away", "--yes"]);
        assert_eq!(events[0]["tags"], 600, "{events:?}");
        let last = events.last().expect("an event");
        assert_eq!(last["is_finished"], true);
        let left = |event: &serde_json::Value| {
            ["tags", "manifests", "blobs"].map(|what| event[what].as_u64().unwrap())
        };
        let sums = events.iter().map(|event| left(event).iter().sum::<u64>());
        assert!(sums.is_sorted_by(|one, next| one >= next), "{events:?}");
        repository.get_manifest("tag-0").expect(404);
        repository.tags("").expect(404);
        is_over.store(true, Ordering::Release);
        assert!(pushing.join().expect("no push failed") > 0);
    });
    let listed = run_cli_json(&registry, &["repository", "list"]);
    assert_eq!(
        listed["repositories"].as_array().unwrap().len(),
        1,
        "{listed}"
    );
    // The name can be reused.
    let image = repository.push_image("new", 5);
    let response = repository.get_manifest("new").expect(200);
    assert_eq!(response.body, image.manifest.bytes());
    let tags = repository.tags("").expect(200).json();
    assert_eq!(tags["tags"], json!(["new"]));
    let output =
        run_cli(&registry, &["repository", "delete", "going/away", "--yes"]).expect_exit(0);
    assert_eq!(output.stdout, "deleted going/away\n");
}

#[test]
fn repository_being_deleted_rejects_pulls_and_pushes() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("closing/down");
    fill(&repository, 400);
    on_runtime(async {
        let mut client = client(&registry).await;
        let request = DeleteRepositoryRequest {
            repository: repository.name().to_owned(),
            purge: false,
        };
        let deleting = client.delete_repository(request).await;
        let mut events = deleting.expect("it begins").into_inner();
        let first = events.message().await.expect("an event").expect("one");
        assert_eq!(first.tags, 400);
        // The blocking HTTP client must not run inside the async runtime, so use separate threads.
        let (pulled, pushed) = thread::scope(|scope| {
            let pull = scope.spawn(|| repository.get_manifest("tag-0").status);
            let push = scope.spawn(|| repository.request("POST", "blobs/uploads/").send().status);
            (
                pull.join().expect("an answer"),
                push.join().expect("an answer"),
            )
        });
        assert_eq!(pulled, 404);
        // The deletion may have finished already.
        assert!([202, 503].contains(&pushed), "{pushed}");
        let mut is_finished = false;
        while let Some(event) = events.message().await.expect("an event") {
            is_finished = event.is_finished;
        }
        assert!(is_finished);
    });
    repository.push_image("again", 9);
    repository.get_manifest("again").expect(200);
    repository.get_manifest("tag-0").expect(404);
}
