//! The text and JSON output of `roadstead verify` for a store with one missing and one corrupt
//! object.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use roadstead_tests::cli::{run_cli, run_cli_events};
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::Value;

/// Returns the path of the object with this content.
#[track_caller]
fn object_path(registry: &Registry, content: &[u8]) -> String {
    let digest = fixture::digest(content);
    let mut found = registry.digests().into_iter();
    let found = found.find(|(_, of)| *of == digest);
    found.expect("it lies in the store").0
}

/// Pushing a lost blob repairs it, even if the loss has not been detected yet.
#[test]
fn push_repairs_a_missing_or_truncated_object() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("dear/blobs");
    let content = fixture::random(5, 5_000);
    let digest = fixture::digest(&content);
    repository.push_blob(&content);
    fs::remove_file(object_path(&registry, &content)).expect("an object can be removed");
    repository.push_blob(&content);
    assert!(repository.get_blob(&digest).expect(200).body == content);

    fs::write(object_path(&registry, &content), b"short").expect("an object can be written");
    let target = format!("blobs/uploads/?digest={digest}");
    let push = repository.request("POST", &target).body(content.clone());
    push.send().expect(201);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

/// This happens when another user has restored the files.
#[test]
fn push_repairs_an_unreadable_object() {
    let registry = Registry::start_unprivileged(Setup::default());
    let repository = registry.repository("dear/blobs");
    let content = fixture::random(6, 5_000);
    let digest = repository.push_blob(&content);
    let no_access = fs::Permissions::from_mode(0o000);
    fs::set_permissions(object_path(&registry, &content), no_access).expect("root may change it");
    repository.get_blob(&digest).expect_any_error(503);
    repository.push_blob(&content);
    assert!(repository.get_blob(&digest).expect(200).body == content);
}

#[test]
fn damage_is_reported_and_the_next_push_repairs_it() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("dear/image");
    let image = repository.push_image("latest", 1);
    let clean = run_cli_events(&registry, &["verify", "--hash"]);
    let report = &clean.last().expect("a report")["report"];
    assert_eq!(report["is_clean"], true, "{report}");

    let lost = &image.layers[0];
    let mount = format!("blobs/uploads/?mount={}", fixture::digest(lost));
    for number in 0..5 {
        let other = registry.repository(&format!("other/holder{number}"));
        other.request("POST", &mount).send().expect(201);
    }
    let changed = repository.push_content(2).layers.remove(0);
    let (lost_at, changed_at) = (
        object_path(&registry, lost),
        object_path(&registry, &changed),
    );
    fs::remove_file(lost_at).expect("an object can be removed");
    fs::write(changed_at, vec![0; changed.len()]).expect("an object can be written");

    let found = run_cli(&registry, &["verify"]).expect_exit(8);
    let words = format!("missing: {} in dear/image", fixture::digest(lost));
    assert!(found.stdout.contains(&words), "{found:?}");
    // Only `VERIFY_REPOSITORIES_NAMED` of the six repositories are listed.
    assert_eq!(found.stdout.matches("other/holder").count(), 4, "{found:?}");
    let found = run_cli(&registry, &["verify", "--hash", "--output", "json"]).expect_exit(8);
    let events: Vec<Value> = found
        .stdout
        .lines()
        .map(|line| serde_json::from_str(line).expect("one document on a line"))
        .collect();
    let wrong = events.iter().find(|event| event["finding"] == "wrong_hash");
    let wrong = wrong.expect("it is found");
    assert_eq!(wrong["digest"], fixture::digest(&changed).as_str());
    assert_eq!(wrong["repositories"][0], "dear/image");
    assert_eq!(
        events.last().expect("a report")["report"]["is_clean"],
        false
    );

    for content in [lost, &changed] {
        let digest = fixture::digest(content);
        repository.head_blob(&digest).expect(404);
        repository.push_blob(content);
        assert!(repository.get_blob(&digest).expect(200).body == *content);
    }
    run_cli(&registry, &["verify", "--hash"]).expect_exit(0);
}

#[test]
fn incomplete_images_are_listed_by_tag_and_fail_only_on_request() {
    let registry = Registry::start(Setup::default().with("validation", "disabled: true"));
    let (app, other) = (registry.repository("app"), registry.repository("other"));
    let whole = app.push_image("whole", 1).manifest;
    run_cli(&registry, &["verify", "--require-complete"]).expect_exit(0);
    // Its blobs exist, but not in this repository.
    let hollow = other.push_image("whole", 2).manifest;
    app.put_manifest("hollow", &hollow).expect(201);
    let absent = other.push_content(3).manifest;
    for (tag, child) in [("nested", &hollow), ("sparse", &absent)] {
        let index = fixture::index(&[whole.descriptor(), child.descriptor()]);
        app.put_manifest(tag, &index).expect(201);
    }

    let events = run_cli_events(&registry, &["verify"]);
    let found = events.iter().filter(|it| it["finding"] == "incomplete");
    let tags: Vec<_> = found.map(|it| it["tag"].as_str().unwrap()).collect();
    assert_eq!(tags, ["hollow", "nested", "sparse"]);
    assert_eq!(events.last().unwrap()["report"]["incomplete"], 3);
    let strict = run_cli(&registry, &["verify", "--require-complete"]).expect_exit(8);
    let line = format!(
        "incomplete: app:sparse (manifest {} is absent)",
        absent.digest()
    );
    assert!(strict.stdout.contains(&line), "{strict:?}");
}
