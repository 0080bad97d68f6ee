//! A restore brings back no signature that was revoked, and every other one.

use rcgen::KeyPair;
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::Document;
use roadstead_tests::{Registry, Repository};
use serde_json::Value;

use super::scenario::{back_up, now, restore};
use crate::signatures::fixture::{
    SIGN, SIMPLE_SIGNING, UNSIGNED, attest, blob, denied, protected, sign_by_tag, signature_tag,
};

fn images<const N: usize>(repository: &Repository) -> [Document; N] {
    std::array::from_fn(|at| repository.push_image(&format!("v{at}"), at as u64).manifest)
}

fn sign_by_referrer(repository: &Repository, image: &Document, key: &KeyPair) -> Document {
    attest(repository, image, key, SIGN)
}

/// Adds a second signature to cosign's tag.
fn countersign(repository: &Repository, image: &Document, list: &Document) {
    let mut layers = serde_json::from_slice::<Value>(&list.bytes()).expect("JSON")["layers"].take();
    let added = blob(repository, SIMPLE_SIGNING, "another payload");
    layers.as_array_mut().expect("a list").push(added);
    let list = list.clone().with("layers", layers);
    repository
        .put_manifest(signature_tag(image), &list)
        .expect(201);
}

/// Returns the lines of a report's list that concern one signature each.
fn lines<'a>(report: &'a Value, list: &str) -> Vec<&'a str> {
    let lines = report[list].as_array().expect("a list").iter();
    let lines = lines.map(|line| line.as_str().expect("text"));
    lines.filter(|line| line.contains("signature of")).collect()
}

#[track_caller]
fn assert_names(lines: &[&str], images: &[&Document]) {
    assert_eq!(lines.len(), images.len(), "{lines:?}");
    for image in images {
        let name = format!("prod/app@{}", image.digest());
        assert!(lines.iter().any(|line| line.contains(&name)), "{lines:?}");
    }
}

fn undo(registry: &Registry, line: &str) {
    let command = line.split('`').nth(1).expect("a command");
    let arguments = Vec::from_iter(command.split(' ').skip(1));
    run_cli(registry, &arguments).expect_exit(0);
}

#[test]
fn a_revoked_signature_goes_to_the_trash_unless_everything_is_rewound() {
    let (mut registry, app, key) = protected();
    let [by_tag, by_referrer, kept] = images(&app);
    sign_by_tag(&app, &by_tag, &key);
    sign_by_tag(&app, &kept, &key);
    let referrer = sign_by_referrer(&app, &by_referrer, &key);
    back_up(&registry);
    let revoke = || {
        app.delete_manifest(signature_tag(&by_tag)).expect(202);
        app.delete_manifest(referrer.digest()).expect(202);
    };
    revoke();
    let revoked = [&by_tag, &by_referrer];

    let report = restore(&mut registry, "backup --rewind-all", 0);
    assert_names(&lines(&report, "widened"), &revoked);
    for image in revoked {
        app.get_manifest(image.digest()).expect(200);
    }

    let report = restore(&mut registry, "backup", 0);
    assert_names(&lines(&report, "carried"), &revoked);
    assert_names(&lines(&report, "widened"), &[]);
    for image in revoked {
        denied(&app, image.digest(), UNSIGNED);
    }
    app.get_manifest(kept.digest()).expect(200);
    run_cli(&registry, &["verify"]).expect_exit(0);

    for line in lines(&report, "carried") {
        let is_named = |image: &&Document| line.contains(&format!("@{};", image.digest()));
        let image = revoked.into_iter().find(is_named).unwrap();
        denied(&app, image.digest(), UNSIGNED);
        undo(&registry, line);
        app.get_manifest(image.digest()).expect(200);
    }

    revoke();
    let report = restore(&mut registry, "backup", 0);
    let last = report["carried"].as_array().unwrap().last().unwrap();
    denied(&app, by_tag.digest(), UNSIGNED);
    undo(&registry, last.as_str().unwrap());
    for image in revoked {
        app.get_manifest(image.digest()).expect(200);
    }
}

#[test]
fn a_signature_returns_if_its_image_was_deleted_or_signed_again() {
    let (mut registry, app, key) = protected();
    let images: [_; 4] = images(&app);
    for image in &images {
        sign_by_tag(&app, image, &key);
    }
    let [deleted_later, pushed_again, signed_again, _] = &images;
    back_up(&registry);
    for image in &images[..3] {
        app.delete_manifest(signature_tag(image)).expect(202);
    }
    sign_by_referrer(&app, signed_again, &key);
    for image in [deleted_later, pushed_again] {
        app.delete_manifest(image.digest()).expect(202);
    }
    app.push_image("v1", 1);
    run_cli(&registry, &["image", "delete", "prod/app:v3", "--yes"]).expect_exit(0);

    let report = restore(&mut registry, "backup", 0);
    assert_names(&lines(&report, "carried"), &[]);
    let doubtful = [deleted_later, pushed_again, signed_again];
    assert_names(&lines(&report, "widened"), &doubtful);
    for image in &images {
        app.get_manifest(image.digest()).expect(200);
    }
}

#[test]
fn returning_to_the_newer_state_revokes_only_the_signatures_that_were_deleted() {
    let (mut registry, app, key) = protected();
    let [revoked, newer, reverted] = images(&app);
    let first = sign_by_tag(&app, &revoked, &key);
    let valid = sign_by_tag(&app, &reverted, &key);
    countersign(&app, &reverted, &valid);
    back_up(&registry);
    countersign(&app, &revoked, &first);
    sign_by_tag(&app, &newer, &key);
    app.put_manifest(signature_tag(&reverted), &valid)
        .expect(201);
    let point = now();
    restore(&mut registry, "backup", 0);
    app.delete_manifest(signature_tag(&revoked)).expect(202);

    let report = restore(&mut registry, &format!("--from-store --at {point}"), 0);
    assert_names(&lines(&report, "carried"), &[&revoked]);
    denied(&app, revoked.digest(), UNSIGNED);
    assert_names(&lines(&report, "widened"), &[]);
    for image in [newer, reverted] {
        app.get_manifest(image.digest()).expect(200);
    }
}
