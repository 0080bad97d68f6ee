//! A script that deletes an image and its signatures has the same effect in any order.

use rcgen::KeyPair;
use roadstead_tests::cli::{run_cli, run_cli_events, run_cli_json};
use roadstead_tests::fixture::Document;
use roadstead_tests::{Registry, Repository};
use serde_json::json;

use super::revocations::replicated;
use super::scenario::{
    RULES, caught_up, changes, eventually, note, put, replicating, rules, sign, signature_tag,
    signers, site, tags, url,
};
use super::trash::report;
use crate::operations::upkeep::scenario::{findings, wait_for_finding};
use crate::policy::signatures::fixture::{SIGN, apply, attest, key, protected, rule, sign_by_tag};

/// Whether the signature is a referrer, whether it is deleted first, and whether the image is deleted
/// by its digest.
const SCRIPTS: [[bool; 3]; 6] = [
    [false, true, false],
    [false, true, true],
    [false, false, false],
    [true, true, false],
    [true, true, true],
    [true, false, true],
];

/// Pushes a signed image for each script. Returns its tag, and the references that the script deletes.
fn signed_images(app: &Repository, key: &KeyPair) -> Vec<(String, Document, [String; 2])> {
    let scripts = (1..).zip(SCRIPTS);
    Vec::from_iter(
        scripts.map(|(seed, [is_referrer, is_first, is_by_digest])| {
            let tag = format!("v{seed}");
            let image = app.push_image(&tag, seed).manifest;
            let signature = if is_referrer {
                attest(app, &image, key, SIGN).digest().to_string()
            } else {
                sign_by_tag(app, &image, key);
                signature_tag(&image)
            };
            let own = if is_by_digest {
                image.digest().to_string()
            } else {
                tag.clone()
            };
            (
                tag,
                image,
                if is_first {
                    [signature, own]
                } else {
                    [own, signature]
                },
            )
        }),
    )
}

/// Returns a source, a target that requires the key, and a function that waits for the rule.
fn sites(direction: &str) -> ([Registry; 2], KeyPair, impl Fn(&[Registry; 2])) {
    let ((sites, owner), key) = (replicated(direction), key());
    apply(&sites[1], &[rule(&key)]);
    let synchronize = move |sites: &[Registry; 2]| match owner {
        0 => caught_up(&sites[0]),
        _ => drop(changes(&sites[1])),
    };
    (sites, key, synchronize)
}

#[test]
fn an_image_returns_signed_to_a_target_that_has_cleaned_up() {
    for (direction, owner) in [("push", 0), ("pull", 1)] {
        let (sites, key, synchronize) = sites(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("prod/app"));
        let images = signed_images(&app, &key);
        synchronize(&sites);
        for name in images.iter().flat_map(|(.., names)| names) {
            copy.delete_manifest(name).expect(202);
        }
        let changed = changes(&sites[owner]);
        assert!(
            changed.iter().all(|it| it.starts_with("copy ")),
            "{changed:?}"
        );
        for (tag, ..) in &images {
            copy.get_manifest(tag).expect(200);
        }
        assert_eq!(findings(&sites[owner], "backlogs"), "");
    }
}

#[test]
fn an_image_is_promoted_or_imported_again_after_a_clean_up() {
    let (registry, prod, key) = protected();
    let images = signed_images(&registry.repository("app"), &key);
    let path = registry.directory().join("bundle").display().to_string();
    run_cli(&registry, &["bundle", "create", "app", "-o", &path]).expect_exit(0);
    for is_bundle in [false, false, true] {
        if is_bundle {
            let import = [
                "bundle",
                "import",
                &path,
                "--prefix",
                "prod",
                "--require-pullable",
            ];
            run_cli(&registry, &import).expect_exit(0);
        }
        for (tag, _, names) in &images {
            if !is_bundle {
                let copy = [
                    "image",
                    "copy",
                    &format!("app:{tag}"),
                    "prod/app",
                    "--require-pullable",
                ];
                assert_eq!(run_cli_json(&registry, &copy)["left_out"], json!([]));
            }
            prod.get_manifest(tag).expect(200);
            for name in names {
                prod.delete_manifest(name).expect(202);
            }
        }
    }
}

#[test]
fn an_image_that_the_target_runs_stays_pullable_and_is_named() {
    for (direction, owner) in [("push", 0), ("pull", 1)] {
        let (mut sites, key, synchronize) = sites(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("prod/app"));
        let images = signed_images(&app, &key);
        app.push_image("stays", 99);
        synchronize(&sites);
        let names = Vec::from_iter(
            images
                .iter()
                .map(|(_, image, _)| format!("prod/app@{}", image.digest())),
        );
        report(&sites[1], &names.join("\n"));
        for step in [0, 1] {
            for (.., names) in &images {
                app.delete_manifest(&names[step]).expect(202);
            }
            synchronize(&sites);
            for ((tag, ..), [_, is_first, _]) in images.iter().zip(SCRIPTS) {
                copy.get_manifest(tag)
                    .expect(if step == 0 && is_first { 403 } else { 200 });
            }
        }

        // A new leader finds the images again.
        sites[owner].restart();
        changes(&sites[owner]);
        for name in &names {
            wait_for_finding(&sites[owner], "backlogs", &[name, "deleted at the source"]);
        }
        let warnings = run_cli(&sites[owner], &["replication", "run"])
            .expect_exit(0)
            .stdout;
        for name in &names {
            assert!(
                warnings.contains(&format!("roadstead image block {name} --reason")),
                "{warnings}"
            );
            run_cli(&sites[1], &["image", "block", name, "--reason", "deleted"]).expect_exit(0);
        }
        changes(&sites[owner]);
        eventually("the conditions end", || {
            findings(&sites[owner], "backlogs").is_empty()
        });
    }
}

#[test]
fn a_target_that_does_not_run_the_images_is_cleaned_up_too() {
    for direction in ["push", "pull"] {
        let (sites, key, synchronize) = sites(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("prod/app"));
        let images = signed_images(&app, &key);
        app.push_image("stays", 99);
        for step in [0, 1] {
            synchronize(&sites);
            for (.., names) in &images {
                app.delete_manifest(&names[step]).expect(202);
            }
        }
        synchronize(&sites);
        assert_eq!(tags(&copy), json!(["stays"]), "{direction}");
        for name in images.iter().flat_map(|(.., names)| names) {
            copy.head_manifest(name).expect(404);
        }
    }
}

#[test]
fn a_clean_up_restores_the_source_s_part_of_a_merged_list() {
    for direction in ["push", "pull"] {
        let (sites, _, synchronize) = sites(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("app"));
        let image = put(&app, "v1", note("image"));
        sign(&app, &image, &["source"]);
        synchronize(&sites);
        sign(&copy, &image, &["source", "target"]);
        report(&sites[1], &format!("app@{}", image.digest()));
        for (name, expected) in [
            (signature_tag(&image), &["target"][..]),
            ("v1".to_owned(), &["source", "target"]),
        ] {
            app.delete_manifest(name).expect(202);
            synchronize(&sites);
            assert_eq!(signers(&sites[1], &image), expected, "{direction}");
        }
    }
}

#[test]
fn a_source_that_was_rebuilt_empty_deletes_nothing() {
    let (source, rebuilt) = (site(), site());
    let rule = json!({ "delete": true, "manual": true });
    let mut target = replicating("pull", &url(&source), rule.clone());
    let images = signed_images(&source.repository("app"), &key());
    changes(&target);
    let before = tags(&target.repository("app"));
    target.variable(RULES, &rules("pull", &url(&rebuilt), rule));
    target.restart();

    rebuilt.repository("app").push_image("v1", 1);
    let mut report = run_cli_events(&target, &["replication", "run"]);
    assert_eq!(report.remove(0)["target"], "app:v1");
    assert!(report.len() >= images.len(), "{report:?}");
    for change in report {
        assert_eq!(change["action"], "keep");
        assert!(
            change["error"].as_str().unwrap().contains("no record"),
            "{change}"
        );
    }
    assert_eq!(tags(&target.repository("app")), before);
    assert_eq!(run_cli_json(&target, &["trash", "list"])["total"], 0);
}

#[test]
fn a_condition_names_an_image_that_is_refused_because_its_signature_is_left_out() {
    for (direction, owner) in [("push", 0), ("pull", 1)] {
        let (sites, key, synchronize) = sites(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("prod/app"));
        let image = app.push_image("v1", 1).manifest;
        sign_by_tag(&app, &image, &key);
        synchronize(&sites);
        copy.delete_manifest(signature_tag(&image)).expect(202);
        changes(&sites[owner]);
        let name = format!("prod/app@{}", image.digest());
        wait_for_finding(&sites[owner], "backlogs", &[&name, "signature was deleted"]);

        let signature = format!("prod/app:{}", signature_tag(&image));
        run_cli(&sites[1], &["trash", "restore", &signature]).expect_exit(0);
        assert_eq!(changes(&sites[owner]), [""; 0]);
        eventually("the condition ends", || {
            findings(&sites[owner], "backlogs").is_empty()
        });
    }
}

#[test]
fn a_restore_from_the_trash_warns_of_a_refusal_and_names_the_signature() {
    let (registry, app, key) = protected();
    for ((tag, _, names), [_, is_first, _]) in signed_images(&app, &key).into_iter().zip(SCRIPTS) {
        for name in names {
            app.delete_manifest(name).expect(202);
        }
        let restored =
            run_cli(&registry, &["trash", "restore", &format!("prod/app:{tag}")]).expect_exit(0);
        let is_refused = app.get_manifest(&tag).status == 403;
        assert!(is_refused || !is_first, "{tag}");
        assert_eq!(
            restored.stderr.contains("the pull gate refuses"),
            is_refused,
            "{restored:?}"
        );
        if let Some((_, rest)) = restored.stderr.split_once("`roadstead trash restore ") {
            run_cli(
                &registry,
                &["trash", "restore", rest.split('`').next().unwrap()],
            )
            .expect_exit(0);
        }
        app.get_manifest(&tag).expect(200);
    }
}

#[test]
fn a_restore_names_the_signature_that_it_leaves_behind_also_without_a_gate() {
    let registry = site();
    let app = registry.repository("app");
    let (tag, image, names) = signed_images(&app, &key()).remove(0);
    for name in names {
        app.delete_manifest(name).expect(202);
    }
    let restored = run_cli_json(&registry, &["trash", "restore", &format!("app:{tag}")]);
    let command = format!("`roadstead trash restore app:{}@", signature_tag(&image));
    assert!(
        restored["warnings"][0].as_str().unwrap().contains(&command),
        "{restored}"
    );
}

#[test]
fn a_condition_names_a_running_image_whose_signature_the_source_has_deleted() {
    for (direction, owner) in [("push", 0), ("pull", 1)] {
        let (sites, key, synchronize) = sites(direction);
        let app = sites[0].repository("prod/app");
        let [running, idle] = [1, 2].map(|seed| app.push_image(&format!("v{seed}"), seed).manifest);
        for image in [&running, &idle] {
            sign_by_tag(&app, image, &key);
        }
        synchronize(&sites);
        let name = format!("prod/app@{}", running.digest());
        report(&sites[1], &name);
        for image in [&running, &idle] {
            app.delete_manifest(signature_tag(image)).expect(202);
        }
        synchronize(&sites);
        wait_for_finding(&sites[owner], "backlogs", &[&name, "runs but refuses"]);
        assert_eq!(findings(&sites[owner], "backlogs").lines().count(), 1);
    }
}

#[test]
fn a_signature_that_was_put_back_leaves_with_its_image() {
    let (sites, key, synchronize) = sites("pull");
    let [app, copy] = sites.each_ref().map(|site| site.repository("prod/app"));
    let (_, image, names) = signed_images(&app, &key).remove(0);
    let other = app.push_image("other", 99).manifest;
    synchronize(&sites);
    report(&sites[1], &format!("prod/app@{}", image.digest()));
    for name in &names {
        app.delete_manifest(name).expect(202);
        synchronize(&sites);
    }
    copy.head_manifest(&names[0]).expect(200);
    report(&sites[1], &format!("prod/app@{}", other.digest()));
    synchronize(&sites);
    for name in &names {
        copy.head_manifest(name).expect(404);
    }
}
