//! A restore brings back no signature that was revoked, and every other one.

use rcgen::KeyPair;
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::Document;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Repository, Setup};
use serde_json::{Value, json};

use super::scenario::{accept, back_up, now, restore};
use crate::policy::signatures::fixture::{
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
        app.get_manifest(image.digest()).expect(403);
    }
    app.get_manifest(kept.digest()).expect(200);
    accept(&registry);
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
    let images: [_; 5] = images(&app);
    for image in &images {
        sign_by_tag(&app, image, &key);
    }
    let [deleted_later, pushed_again, signed_again, _, untagged] = &images;
    back_up(&registry);
    for image in [deleted_later, pushed_again, signed_again, untagged] {
        app.delete_manifest(signature_tag(image)).expect(202);
    }
    app.delete_manifest("v4").expect(202);
    sign_by_referrer(&app, signed_again, &key);
    for image in [deleted_later, pushed_again] {
        app.delete_manifest(image.digest()).expect(202);
    }
    app.push_image("v1", 1);
    run_cli(&registry, &["image", "delete", "prod/app:v3", "--yes"]).expect_exit(0);

    let report = restore(&mut registry, "backup", 0);
    assert_names(&lines(&report, "carried"), &[]);
    assert_names(&lines(&report, "widened"), &[signed_again]);
    app.get_manifest(signed_again.digest()).expect(403);
    accept(&registry);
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

#[test]
fn an_image_returns_from_the_trash_without_a_signature_that_was_revoked_later() {
    let (mut registry, app, key) = protected();
    let images: [_; 5] = images(&app);
    let [by_tag, by_referrer, left_behind, pushed_again, kept] = &images;
    for image in [by_tag, left_behind, pushed_again, kept] {
        sign_by_tag(&app, image, &key);
    }
    let referrer = sign_by_referrer(&app, by_referrer, &key);
    for name in ["v0", "v1", "v3", "v4"].map(|tag| format!("prod/app:{tag}")) {
        run_cli(&registry, &["image", "delete", &name, "--yes"]).expect_exit(0);
    }
    app.delete_manifest(left_behind.digest()).expect(202);
    app.push_image("again", 3);
    back_up(&registry);
    let empty_trash = |registry: &Registry| {
        for name in (0..images.len()).map(|at| format!("prod/app:v{at}")) {
            run_cli(registry, &["trash", "restore", &name]).expect_exit(0);
        }
    };
    empty_trash(&registry);
    for image in [by_tag, left_behind, pushed_again] {
        app.delete_manifest(signature_tag(image)).expect(202);
    }
    app.delete_manifest(referrer.digest()).expect(202);

    for _ in 0..2 {
        restore(&mut registry, "backup", 0);
        run_cli(&registry, &["verify"]).expect_exit(0);
        empty_trash(&registry);
        for image in &images[..4] {
            denied(&app, image.digest(), UNSIGNED);
        }
        app.get_manifest(kept.digest()).expect(200);
    }
}

#[test]
fn a_revocation_is_remembered_in_a_state_that_lacks_the_image() {
    let (mut registry, app, key) = protected();
    let [by_tag, by_referrer] = images(&app);
    sign_by_tag(&app, &by_tag, &key);
    let referrer = sign_by_referrer(&app, &by_referrer, &key);
    back_up(&registry);
    for name in ["prod/app:v0", "prod/app:v1"] {
        run_cli(&registry, &["image", "delete", name, "--yes"]).expect_exit(0);
    }
    let newer = format!("--from-store --at {}", now());
    restore(&mut registry, "backup", 0);
    app.delete_manifest(signature_tag(&by_tag)).expect(202);
    app.delete_manifest(referrer.digest()).expect(202);
    for _ in 0..2 {
        restore(&mut registry, &newer, 0);
    }

    let report = restore(&mut registry, "backup", 0);
    assert_names(&lines(&report, "widened"), &[&by_tag, &by_referrer]);
}

/// Configures a rule that replicates deletions.
fn replicate(registry: &mut Registry, direction: &str, other: &Registry) {
    let rules = json!([{
        "name": "rule", "direction": direction, "url": format!("http://{}", other.address()),
        "repositories": ["**"], "delete": true, "manual": direction == "pull",
    }]);
    registry.variable("REGISTRY_REPLICATION_RULES", &rules.to_string());
    registry.restart();
}

#[test]
fn other_sites_learn_of_a_revocation_that_was_pending_at_the_restore() {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let [mut source, mut pushed, mut pulling] = [(); 3].map(|()| Registry::start(Setup::default()));
    replicate(&mut source, "push", &pushed);
    replicate(&mut pulling, "pull", &source);
    let app = source.repository("prod/app");
    let [by_tag, by_referrer, countersigned, kept] = images(&app);
    let list = sign_by_tag(&app, &countersigned, &key);
    back_up(&source);
    countersign(&app, &countersigned, &list);
    let newer = app.push_image("newer", 9).manifest;
    for image in [&by_tag, &kept, &newer] {
        sign_by_tag(&app, image, &key);
    }
    let referrer = sign_by_referrer(&app, &by_referrer, &key);
    let run = |site: &Registry| run_cli(site, &["replication", "run", "rule"]).expect_exit(0);
    run(&source);
    run(&pulling);
    pushed.stop();
    let revoked = [
        signature_tag(&by_tag),
        signature_tag(&countersigned),
        referrer.digest().to_string(),
    ];
    for name in revoked.iter().chain([&signature_tag(&newer)]) {
        app.delete_manifest(name).expect(202);
    }

    let report = restore(&mut source, "backup", 0);
    let review = report["widened"].as_array().unwrap();
    assert_eq!(review.len(), 1, "{review:?}");
    assert!(review[0].as_str().unwrap().contains(&signature_tag(&newer)));
    restore(&mut source, "backup", 0);
    pushed.run();
    run_cli(&source, &["verify"]).expect_exit(0);
    run_cli(&source, &["replication", "resume", "--yes"]).expect_exit(0);
    run(&pulling);
    for copy in [&pushed, &pulling].map(|site| site.repository("prod/app")) {
        until("the deletions arrive", LONG, || {
            let is_absent = |name: &String| copy.head_manifest(name).status == 404;
            revoked.iter().all(is_absent).then_some(())
        });
        copy.get_manifest(signature_tag(&kept)).expect(200);
        copy.get_manifest("newer").expect(200);
    }
}

#[test]
fn a_withdrawal_from_a_later_list_is_listed_for_review() {
    let (mut registry, app, key) = protected();
    let [withdrawn, extended] = images(&app);
    let lists = [&withdrawn, &extended].map(|image| sign_by_tag(&app, image, &key));
    back_up(&registry);
    countersign(&app, &withdrawn, &lists[0]);
    countersign(&app, &extended, &lists[1]);
    app.put_manifest(signature_tag(&withdrawn), &lists[0])
        .expect(201);

    let report = restore(&mut registry, "backup", 0);
    let review = report["widened"].as_array().unwrap();
    assert_eq!(review.len(), 1, "{review:?}");
    assert!(
        review[0]
            .as_str()
            .unwrap()
            .contains(&signature_tag(&withdrawn))
    );
    assert_eq!(report["carried"], json!([]));
    app.get_manifest(withdrawn.digest()).expect(200);
}

#[test]
fn a_restore_names_the_images_that_lose_a_signature() {
    let (mut registry, app, key) = protected();
    let [by_tag, by_referrer, unchanged] = images(&app);
    sign_by_tag(&app, &unchanged, &key);
    back_up(&registry);
    sign_by_tag(&app, &by_tag, &key);
    sign_by_referrer(&app, &by_referrer, &key);

    let report = restore(&mut registry, "backup", 0);
    let warnings = report["warnings"].as_array().unwrap().iter();
    let warnings = warnings.map(|line| line.as_str().unwrap());
    let lost = Vec::from_iter(warnings.filter(|line| line.contains("loses a signature")));
    assert_names(&lost, &[&by_tag, &by_referrer]);
}

#[test]
fn an_image_stays_revoked_in_a_newer_state_that_has_another_signature() {
    let (mut registry, app, key) = protected();
    let [revoked, kept] = images(&app);
    back_up(&registry);
    for image in [&revoked, &kept] {
        sign_by_referrer(&app, image, &key);
    }
    let newer = format!("--from-store --at {}", now());
    restore(&mut registry, "backup", 0);
    let replacement = sign_by_referrer(&app, &revoked, &key);
    app.delete_manifest(replacement.digest()).expect(202);

    let report = restore(&mut registry, &newer, 0);
    assert_names(&lines(&report, "carried"), &[&revoked]);
    denied(&app, revoked.digest(), UNSIGNED);
    app.get_manifest(kept.digest()).expect(200);
}
