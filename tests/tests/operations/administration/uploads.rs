//! `roadstead upload`: listing uploads, and canceling one in any state.

use std::time::{Duration, Instant};

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::raw::Raw;
use roadstead_tests::wait::poll;
use roadstead_tests::{Registry, Setup, Upload, fixture};
use serde_json::json;

fn id_of(upload: &Upload) -> String {
    let path = upload.path();
    let id = path.rsplit('/').next().unwrap_or_default();
    id.split('?').next().unwrap_or_default().to_owned()
}

#[test]
fn uploads_are_listed_and_cancelled_while_they_are_open() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("up/here");
    let mut upload = repository.start_upload();
    upload.patch(&fixture::random(1, 70_000)).expect(202);
    let kept = repository.start_upload();
    let listed = run_cli_json(&registry, &["upload", "list"]);
    let uploads = listed["uploads"].as_array().expect("a list");
    assert_eq!(uploads.len(), 2, "{listed}");
    let row = uploads
        .iter()
        .find(|row| row["id"] == id_of(&upload).as_str());
    let row = row.expect("the upload");
    assert_eq!(row["repository"], "up/here");
    assert_eq!(row["offset"], 70_000);
    let table = run_cli(&registry, &["upload", "list"])
        .expect_exit(0)
        .stdout;
    assert!(table.contains("68.36 KiB"), "{table}");

    let cancelled = run_cli_json(&registry, &["upload", "cancel", &id_of(&upload)]);
    assert_eq!(cancelled["is_cancelled"], true);
    upload
        .patch(b"more")
        .expect_error(404, "BLOB_UPLOAD_UNKNOWN");
    registry.wait_for_objects(0);
    let words = &["not found", "upload list"];
    run_cli(&registry, &["upload", "cancel", &id_of(&upload)]).expect_failure(5, words);
    run_cli(&registry, &["upload", "cancel", "nonsense"]).expect_failure(5, words);
    let listed = run_cli_json(&registry, &["upload", "list"]);
    assert_eq!(listed["uploads"][0]["id"], id_of(&kept).as_str());
    assert_eq!(listed["has_more"], false);
}

#[test]
fn an_upload_without_a_session_is_cancelled_too() {
    let mut registry = Registry::start(Setup::default());
    let repository = registry.repository("up/before");
    let mut upload = repository.start_upload();
    upload.patch(b"some bytes").expect(202);
    registry.kill();
    registry.run();
    run_cli(&registry, &["upload", "cancel", &id_of(&upload)]).expect_exit(0);
    upload
        .patch(b"more")
        .expect_error(404, "BLOB_UPLOAD_UNKNOWN");
    let listed = run_cli_json(&registry, &["upload", "list"]);
    assert_eq!(listed, json!({ "uploads": [], "has_more": false }));
}

#[test]
fn upload_with_a_stalled_client_can_be_canceled() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("up/slow");
    let upload = repository.start_upload();
    let mut connection = Raw::connect(&registry.address());
    let head = format!(
        "PATCH {} HTTP/1.1\r\nHost: {}\r\nContent-Length: 1000\r\n\
         Content-Type: application/octet-stream\r\n\r\nhalf of it",
        upload.path(),
        registry.address()
    );
    assert!(connection.send(head));
    let begun = Instant::now();
    run_cli(&registry, &["upload", "cancel", &id_of(&upload)]).expect_exit(0);
    assert!(
        begun.elapsed() < Duration::from_secs(20),
        "{:?}",
        begun.elapsed()
    );
    let listed = run_cli_json(&registry, &["upload", "list"]);
    assert_eq!(listed, json!({ "uploads": [], "has_more": false }));
    // The rest of the body arrives after the cancellation.
    connection.send(vec![b'x'; 990]);
    let response = connection.response();
    assert_eq!(response.status, 404);
}

/// With `uploadpurging.dryrun`, each purge logs the uploads that it would delete, and deletes
/// nothing.
#[test]
fn uploads_that_would_expire_are_listed_once_and_not_during_a_pause() {
    const PURGING: &str = "{enabled: true, dryrun: true, age: 1s, interval: 1h}";
    let purging = format!("maintenance:\n  uploadpurging: {PURGING}");
    let mut registry = Registry::start(Setup::default().with("storage", &purging));
    let mut upload = registry.repository("up/dry").start_upload();
    run_cli(&registry, &["gc", "pause"]).expect_exit(0);
    registry.restart();
    let listed = |registry: &Registry| {
        let logs = registry.stderr() + &registry.stdout();
        let lines = logs
            .lines()
            .filter(|line| line.contains("would purge abandoned upload"));
        lines.count()
    };
    let early = poll(Duration::from_secs(4), || {
        (listed(&registry) > 0).then_some(())
    });
    assert!(early.is_none(), "{}", registry.logs());
    run_cli(&registry, &["gc", "resume"]).expect_exit(0);
    registry.wait_for_log(&["would purge abandoned upload", &id_of(&upload)]);
    let again = poll(Duration::from_secs(3), || {
        (listed(&registry) > 1).then_some(())
    });
    assert!(again.is_none(), "{}", registry.logs());
    assert_eq!(upload.status().status, 204);
}
