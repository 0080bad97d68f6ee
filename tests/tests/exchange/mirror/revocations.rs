//! The deleted signature of an image that stays disappears at every site, and no copy brings it back.

use std::sync::Once;

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::Document;
use roadstead_tests::{Registry, Repository, Setup};
use serde_json::{Value, json};

use super::profiles::forward;
use super::scenario::{
    RULES, apply_policy, attach, caught_up, changes, connect, note, push_index, put, replicating,
    settle, sign, signature_tag, signers, site, url,
};
use super::scripted::{Reply, Scripted};
use crate::policy::signatures::fixture::{SIGN, attest, protected, sign_by_tag};

/// The names of an image's signatures in both forms.
type Names = [String; 2];

fn sign_twice(app: &Repository, image: &Document) -> Names {
    sign(app, image, &["signer"]);
    let referrer = attach(app, image, 1).manifest;
    [signature_tag(image), referrer.digest().to_string()]
}

fn revoke(app: &Repository, names: &Names) {
    for name in names {
        app.delete_manifest(name).expect(202);
    }
}

#[track_caller]
fn expect(app: &Repository, names: &Names, status: u16) {
    for name in names {
        app.head_manifest(name).expect(status);
    }
}

fn pulling(source: &Registry) -> Registry {
    let rule = json!({ "manual": true, "delete": true });
    replicating("pull", &url(source), rule)
}

#[test]
fn a_pull_rule_revokes_the_signatures_of_an_image_whose_tag_has_moved() {
    let source = site();
    let (target, app) = (pulling(&source), source.repository("app"));
    let (index, [platform, _]) = push_index(&app, "v1");
    let [revoked, kept] = [&platform.manifest, &index].map(|image| sign_twice(&app, image));
    changes(&target);
    put(&app, "v1", note("newer"));
    changes(&target);

    revoke(&app, &revoked);
    changes(&target);
    expect(&target.repository("app"), &revoked, 404);
    expect(&target.repository("app"), &kept, 200);
}

#[test]
fn a_pull_rule_without_an_exemption_revokes_signatures() {
    let (source, app, key) = protected();
    let image = app.push_image("v1", 1).manifest;
    sign_by_tag(&app, &image, &key);
    let referrer = attest(&app, &image, &key, SIGN);
    let target = pulling(&source);
    changes(&target);
    let (copy, names) = (
        target.repository("prod/app"),
        [signature_tag(&image), referrer.digest().to_string()],
    );
    expect(&copy, &names, 200);

    revoke(&app, &names);
    run_cli(&target, &["replication", "run"]);
    expect(&copy, &names, 404);
}

#[test]
fn a_push_rule_deletes_an_image_that_the_gate_of_its_target_refuses() {
    let (target, copy, _) = protected();
    let source = replicating("push", &url(&target), json!({ "delete": true }));
    let image = source.repository("prod/app").push_image("v1", 1).manifest;
    caught_up(&source);
    copy.get_manifest(image.digest()).expect(403);

    run_cli(&source, &["image", "delete", "prod/app:v1", "--yes"]).expect_exit(0);
    caught_up(&source);
    copy.get_manifest(image.digest()).expect(404);
}

#[test]
fn the_other_site_does_not_undo_a_revocation_that_it_has_missed() {
    for direction in ["push", "pull"] {
        let mut sites = [site(), site()];
        connect(&mut sites, direction, &json!({ "delete": true }));
        let [own, other] = sites.each_ref().map(|site| site.repository("app"));
        let names = sign_twice(&own, &put(&own, "v1", note("image")));
        for site in &sites {
            changes(site);
        }
        settle(&sites);
        expect(&other, &names, 200);

        // The site that copies from the other one reconciles before any deletion can travel.
        let [revoking, copying] = if direction == "push" { [0, 1] } else { [1, 0] };
        sites[revoking].variable(RULES, "[]");
        sites[revoking].restart();
        revoke(&own, &names);
        let kept = changes(&sites[copying]);
        assert!(kept.iter().all(|it| it.starts_with("keep ")), "{kept:?}");
        assert_ne!(kept, [""; 0]);
        expect(&own, &names, 404);
    }
}

#[test]
fn the_source_can_undo_a_revocation() {
    let (pushed, pulled) = (site(), site());
    let pushing = replicating("push", &url(&pushed), json!({ "delete": true }));
    let pulling = pulling(&pulled);
    let synchronize = || {
        caught_up(&pushing);
        changes(&pulling);
    };
    for (source, target) in [(&pushing, &pushed), (&pulled, &pulling)] {
        let app = source.repository("app");
        let names = sign_twice(&app, &put(&app, "v1", note("image")));
        synchronize();
        revoke(&app, &names);
        synchronize();
        expect(&target.repository("app"), &names, 404);

        for name in [format!("app:{}", names[0]), format!("app@{}", names[1])] {
            run_cli(source, &["trash", "restore", &name]).expect_exit(0);
        }
        synchronize();
        expect(&target.repository("app"), &names, 200);
    }
}

#[test]
fn an_image_that_the_target_deleted_is_copied_again_with_its_signatures() {
    let source = site();
    let (target, app) = (pulling(&source), source.repository("app"));
    let names = sign_twice(&app, &put(&app, "v1", note("image")));
    changes(&target);
    for (kind, name) in [("image", "app:v1"), ("repository", "app")] {
        run_cli(&target, &[kind, "delete", name, "--yes"]).expect_exit(0);
        changes(&target);
        expect(&target.repository("app"), &names, 200);
    }
}

#[test]
fn signatures_return_from_the_trash_of_the_target_whichever_the_source_deleted_first() {
    let source = site();
    let (target, app) = (pulling(&source), source.repository("app"));
    put(&app, "other", note("other"));
    let [revoked, kept] = ["v1", "v2"].map(|tag| sign_twice(&app, &put(&app, tag, note(tag))));
    changes(&target);
    revoke(&app, &revoked);
    run_cli(&source, &["image", "delete", "app:v1", "app:v2", "--yes"]).expect_exit(0);
    changes(&target);

    for name in ["app:v1", "app:v2"] {
        run_cli(&target, &["trash", "restore", name]).expect_exit(0);
    }
    expect(&target.repository("app"), &revoked, 200);
    expect(&target.repository("app"), &kept, 200);
}

#[test]
fn each_source_revokes_its_part_of_a_merged_tag() {
    let (sources, image) = ([site(), site()], note("image"));
    let rules = ["east", "west"].into_iter().zip(&sources).map(|(name, site)| {
        put(&site.repository("app"), "v1", image.clone());
        sign(&site.repository("app"), &image, &[name, &format!("{name}2")]);
        json!({ "name": name, "direction": "pull", "url": url(site), "repositories": ["**"], "manual": true, "delete": true })
    });
    let rules = Value::from_iter(rules).to_string();
    let target = Registry::start(Setup::default().variable(RULES, &rules));
    changes(&target);
    let [east, west] = sources.each_ref().map(|site| site.repository("app"));

    sign(&west, &image, &["west"]);
    east.delete_manifest(signature_tag(&image)).expect(202);
    changes(&target);
    assert_eq!(signers(&target, &image), ["west"]);

    west.delete_manifest(signature_tag(&image)).expect(202);
    changes(&target);
    let copy = target.repository("app");
    copy.head_manifest(signature_tag(&image)).expect(404);
}

/// Runs a command at `site` on the bundle in the directory of `sender`.
fn bundle_of(sender: &Registry, site: &Registry, arguments: &[&str]) -> String {
    let (file, url) = (
        sender.directory().join("bundle").display().to_string(),
        url(site),
    );
    let arguments = [&["bundle"], arguments, &[&file, "--registry", &url]].concat();
    run_cli(site, &arguments).expect_exit(0).stdout
}

#[test]
fn a_site_that_imports_an_old_bundle_undoes_no_revocation() {
    for direction in ["push", "pull"] {
        let mut sites = [site(), site()];
        let [early, late] = &sites;
        let source = replicating("push", &url(early), json!({ "delete": true }));
        let app = source.repository("app");
        let names = sign_twice(&app, &put(&app, "v1", note("image")));
        caught_up(&source);
        bundle_of(&source, &source, &["create", "app:v1", "--to"]);
        revoke(&app, &names);
        caught_up(&source);

        bundle_of(&source, late, &["import"]);
        // Neither a second import nor the trash makes the signatures any newer.
        let delete = ["image", "delete", "app:v1", "--yes"];
        run_cli(late, &delete).expect_exit(0);
        bundle_of(&source, late, &["import"]);
        run_cli(late, &delete).expect_exit(0);
        run_cli(late, &["trash", "restore", "app:v1"]).expect_exit(0);
        expect(&late.repository("app"), &names, 200);
        drop(source);
        let rule = json!({ "delete": true, "manual": direction == "pull" });
        connect(&mut sites, direction, &rule);

        for at in [1, 0, 1] {
            changes(&sites[at]);
            expect(&sites[0].repository("app"), &names, 404);
        }
        expect(&sites[1].repository("app"), &names, 404);
    }
}

#[test]
fn a_bundle_brings_back_a_revoked_signature_only_by_force() {
    let source = site();
    let (target, app) = (pulling(&source), source.repository("app"));
    let names = sign_twice(&app, &put(&app, "v1", note("image")));
    let copy = target.repository("app");
    let bundle = |site: &Registry, arguments: &[&str]| bundle_of(&source, site, arguments);
    bundle(&source, &["create", "app:v1", "--to"]);
    bundle(&target, &["import"]);
    expect(&copy, &names, 200);

    // The rule never sees these signatures at its source.
    revoke(&app, &names);
    changes(&target);
    expect(&copy, &names, 404);
    let report = bundle(&target, &["import"]);
    assert!(report.contains("is left out"), "{report}");
    expect(&copy, &names, 404);
    bundle(&target, &["import", "--force"]);
    expect(&copy, &names, 200);
}

/// Returns a source, a target, and the position of the site with the rule between them.
pub(super) fn replicated(direction: &str) -> ([Registry; 2], usize) {
    let other = site();
    let rule = json!({ "delete": true, "manual": direction == "pull" });
    let owner = replicating(direction, &url(&other), rule);
    match direction {
        "push" => ([owner, other], 0),
        _ => ([other, owner], 1),
    }
}

#[test]
fn a_longer_list_does_not_bring_back_a_revoked_signature() {
    for direction in ["push", "pull"] {
        let (sites, owner) = replicated(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("app"));
        let image = put(&app, "v1", note("image"));
        sign(&app, &image, &["revoked"]);
        changes(&sites[owner]);
        copy.delete_manifest(signature_tag(&image)).expect(202);

        sign(&app, &image, &["revoked", "another"]);
        let report = run_cli(&sites[owner], &["replication", "run"]).expect_exit(0);
        assert!(
            report.stdout.contains("deleted at the target"),
            "{report:?}"
        );
        assert_eq!(signers(&sites[1], &image), ["another"]);

        run_cli(&sites[1], &["image", "delete", "app:v1", "--yes"]).expect_exit(0);
        changes(&sites[owner]);
        assert_eq!(signers(&sites[1], &image), ["revoked", "another"]);
    }
}

#[test]
fn a_rule_fails_while_an_immutable_image_keeps_a_revoked_signature() {
    for direction in ["push", "pull"] {
        let (sites, owner) = replicated(direction);
        apply_policy(
            &sites[1],
            "immutability: [{repositories: [app], tags: [v1]}]",
        );
        let app = sites[0].repository("app");
        let image = put(&app, "v1", note("image"));
        sign(&app, &image, &["signer"]);
        changes(&sites[owner]);
        app.delete_manifest(signature_tag(&image)).expect(202);

        for _ in 0..2 {
            let report = run_cli(&sites[owner], &["replication", "run"]).expect_exit(1);
            assert!(report.stdout.contains("image delete"), "{report:?}");
        }
        let name = format!("app:{}", signature_tag(&image));
        run_cli(&sites[1], &["image", "delete", &name, "--yes"]).expect_exit(0);
        run_cli(&sites[owner], &["replication", "run"]).expect_exit(0);
    }
}

#[test]
fn an_image_from_the_trash_of_the_target_follows_the_signatures_of_its_source() {
    for direction in ["push", "pull"] {
        let (sites, owner) = replicated(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("app"));
        let [extended, revoked] = ["v1", "v2"].map(|tag| put(&app, tag, note(tag)));
        sign(&app, &extended, &["first"]);
        let names = sign_twice(&app, &revoked);
        changes(&sites[owner]);
        let delete = ["image", "delete", "app:v1", "app:v2", "--yes"];
        let drain = || (direction == "push").then(|| caught_up(&sites[0]));
        drain();
        run_cli(&sites[1], &delete).expect_exit(0);
        sign(&app, &extended, &["first", "second"]);
        revoke(&app, &names);
        drain();

        for name in ["app:v1", "app:v2"] {
            run_cli(&sites[1], &["trash", "restore", name]).expect_exit(0);
        }
        changes(&sites[owner]);
        assert_eq!(signers(&sites[1], &extended), ["first", "second"]);
        expect(&copy, &names, 404);
    }
}

#[test]
fn a_rule_fails_while_its_target_keeps_a_revoked_signature_that_was_restored() {
    for direction in ["push", "pull"] {
        let (sites, owner) = replicated(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("app"));
        let names = sign_twice(&app, &put(&app, "v1", note("image")));
        let images = [format!("app:{}", names[0]), format!("app@{}", names[1])];
        changes(&sites[owner]);
        revoke(&copy, &names);
        for image in &images {
            run_cli(&sites[1], &["trash", "restore", image]).expect_exit(0);
        }
        revoke(&app, &names);
        for (image, name) in images.iter().zip(&names) {
            let report = run_cli(&sites[owner], &["replication", "run"]).expect_exit(1);
            assert!(report.stdout.contains("was restored there"), "{report:?}");
            copy.head_manifest(name).expect(200);
            run_cli(&sites[1], &["image", "delete", image, "--yes"]).expect_exit(0);
        }
        run_cli(&sites[owner], &["replication", "run"]).expect_exit(0);
    }
}

#[test]
fn the_end_of_a_chain_keeps_a_cleaned_up_image_signed() {
    let last = site();
    let middle = replicating("push", &url(&last), json!({ "delete": true }));
    let first = replicating("push", &url(&middle), json!({ "delete": true }));
    let app = first.repository("app");
    let [revoked, kept] = ["v1", "v2"].map(|tag| sign_twice(&app, &put(&app, tag, note(tag))));
    caught_up(&first);
    caught_up(&middle);
    revoke(&app, &revoked);
    caught_up(&first);
    caught_up(&middle);
    expect(&last.repository("app"), &revoked, 404);
    let running = ["v1", "v2"].map(|tag| format!("app@{}", note(tag).digest()));
    super::trash::report(&last, &running.join("\n"));
    run_cli(&first, &["image", "delete", "app:v1", "app:v2", "--yes"]).expect_exit(0);
    caught_up(&first);
    caught_up(&middle);
    expect(&last.repository("app"), &revoked, 200);
    expect(&last.repository("app"), &kept, 200);
}

#[test]
fn a_pull_rule_copies_the_new_signatures_of_an_image_whose_tag_has_moved() {
    let source = site();
    let (target, app) = (pulling(&source), source.repository("app"));
    let image = put(&app, "v1", note("image"));
    let mut signature = attach(&app, &image, 1).manifest;
    changes(&target);
    put(&app, "v1", note("newer"));
    for (seed, is_seen_unsigned) in [(2, false), (3, true)] {
        app.delete_manifest(signature.digest()).expect(202);
        if is_seen_unsigned {
            changes(&target);
        }
        signature = attach(&app, &image, seed).manifest;
        changes(&target);
        target
            .repository("app")
            .head_manifest(signature.digest())
            .expect(200);
    }
}

#[test]
fn a_countersignature_survives_a_deletion_that_the_source_undoes() {
    let ([source, target], _) = replicated("push");
    let (app, image) = (source.repository("app"), note("image"));
    put(&app, "v1", image.clone());
    sign(&app, &image, &["source"]);
    caught_up(&source);
    sign(&target.repository("app"), &image, &["source", "target"]);

    run_cli(&source, &["image", "delete", "app:v1", "--yes"]).expect_exit(0);
    caught_up(&source);
    run_cli(&source, &["trash", "restore", "app:v1"]).expect_exit(0);
    caught_up(&source);
    assert_eq!(signers(&target, &image), ["source", "target"]);
}

#[test]
fn a_signature_that_arrives_during_a_slow_copy_is_kept() {
    let (other, image) = (site(), note("image"));
    let (address, link) = (other.address(), Scripted::start(Reply::status(404)));
    let own = replicating("push", &link.url(), json!({ "manual": true }));
    for (site, signer) in [(&own, "own"), (&other, "other")] {
        put(&site.repository("app"), "v1", image.clone());
        sign(&site.repository("app"), &image, &[signer]);
    }
    // The other site's merge arrives while the rule asks for that site's tag.
    let (app, subject, merge) = (own.repository("app"), image.clone(), Once::new());
    link.script(move |request| {
        if request.line.ends_with(".sig") {
            merge.call_once(|| sign(&app, &subject, &["other", "own"]));
        }
        let removes = request.method() == "PUT"
            && request.line.ends_with(".sig")
            && !String::from_utf8_lossy(&request.body).contains("other");
        match removes {
            true => Reply::status(400),
            false => forward(&address, request),
        }
    });
    run_cli(&own, &["replication", "run"]).expect_exit(0);
    assert_eq!(signers(&other, &image), ["other", "own"]);
}

#[test]
fn a_signature_that_its_source_deletes_during_a_copy_stays_revoked() {
    let source = site();
    let (address, link) = (source.address(), Scripted::start(Reply::status(404)));
    let target = replicating("pull", &link.url(), json!({ "manual": true }));
    let [app, copy] = [&source, &target].map(|site| site.repository("app"));
    let [signature, _] = [&app, &copy].map(|it| attach(it, &put(it, "v1", note("image")), 1));
    let digest = signature.manifest.digest();
    copy.delete_manifest(&digest).expect(202);

    // The rule has just downloaded the signature when the revocation reaches its source.
    let download = format!("GET /v2/app/manifests/{digest}");
    let (revoked, revocation) = (digest.clone(), Once::new());
    link.script(move |request| {
        let reply = forward(&address, request);
        if request.line == download {
            revocation.call_once(|| drop(app.delete_manifest(&revoked).expect(202)));
        }
        reply
    });
    changes(&target);
    for site in [&source, &target] {
        site.repository("app").head_manifest(&digest).expect(404);
    }
}

#[test]
fn a_revocation_reaches_three_sites_and_can_be_undone() {
    // A hub with two-way push rules, and sites that all pull from each other.
    let hub: [&[usize]; 3] = [&[1], &[0, 2], &[1]];
    for (direction, links) in [("push", hub), ("pull", [&[1, 2], &[0, 2], &[0, 1]])] {
        let mut sites = [site(), site(), site()];
        for (at, others) in links.into_iter().enumerate() {
            let rules = others.iter().map(|other| {
                json!({
                    "name": format!("site{other}"), "direction": direction, "url": url(&sites[*other]),
                    "repositories": ["**"], "delete": true, "manual": direction == "pull",
                })
            });
            let rules = Value::from_iter(rules).to_string();
            sites[at].variable(RULES, &rules);
            sites[at].restart();
        }
        // The last site precedes the middle one, so that it can still have the signatures.
        let exchange = || {
            for at in [0, 2, 1, 2, 1] {
                changes(&sites[at]);
            }
        };
        let apps = sites.each_ref().map(|site| site.repository("app"));
        let names = sign_twice(&apps[0], &put(&apps[0], "v1", note("image")));
        exchange();
        expect(&apps[2], &names, 200);

        revoke(&apps[0], &names);
        exchange();
        for app in &apps {
            expect(app, &names, 404);
        }
        for name in [format!("app:{}", names[0]), format!("app@{}", names[1])] {
            run_cli(&sites[0], &["trash", "restore", &name]).expect_exit(0);
        }
        exchange();
        for app in &apps {
            expect(app, &names, 200);
        }
    }
}
