//! In cosign's tag, signatures add up. Only the site where one was first pushed can omit it.

use std::sync::Once;

use roadstead_tests::fixture::{self, Document};
use roadstead_tests::{Registry, Repository};
use serde_json::{Value, json};

use super::profiles::forward;
use super::revocations::replicated;
use super::scenario::{
    attach, changes, connect, note, put, replicating, sign, signature_list, signature_tag, signers,
    site, url,
};
use super::scripted::{Reply, Scripted};
use crate::policy::scanning::scenario::cli;
use crate::policy::signatures::fixture::{key, protected, sign_by_tag};

fn sign_with_cosign(app: &Repository, image: &Document, signers: &[&str]) {
    put_with_cosign(app, &signature_tag(image), &signature_list(app, signers));
}

fn put_with_cosign(app: &Repository, tag: &str, list: &Document) {
    app.request("PUT", &format!("manifests/{tag}"))
        .header("content-type", &list.media_type)
        .header("user-agent", "cosign/v3.0.4 (linux; amd64)")
        .body(list.bytes())
        .send()
        .expect(201);
}

/// Lets two sites change a list of `a` and `b`, which was pushed to the second one, before either sees the other's change. Both must end
/// with `expected`, whichever rule runs first. A manual push rule cannot delete.
fn converge(deletes: bool, change: impl Fn(&[Repository; 2], &Document), expected: &[&str]) {
    for direction in ["push", "pull"].into_iter().skip(deletes.into()) {
        let mut sites = [site(), site()];
        connect(
            &mut sites,
            direction,
            &json!({ "manual": true, "delete": deletes }),
        );
        let apps = sites.each_ref().map(|site| site.repository("app"));
        for (tag, order) in [("v1", [0, 1, 0, 1]), ("v2", [1, 0, 1, 0])] {
            let exchange = || order.map(|at| changes(&sites[at]));
            let image = put(&apps[1], tag, note(tag));
            sign(&apps[1], &image, &["a", "b"]);
            exchange();
            change(&apps, &image);
            exchange();
            for site in &sites {
                assert_eq!(signers(site, &image), expected, "{direction} {order:?}");
                assert_eq!(changes(site), [""; 0], "{direction} {order:?}");
            }
        }
    }
}

#[test]
fn a_site_that_adds_to_the_old_list_does_not_bring_back_a_signature() {
    let change = |[other, own]: &[Repository; 2], image: &Document| {
        sign(own, image, &["a"]);
        sign_with_cosign(other, image, &["a", "b", "c"]);
    };
    converge(false, change, &["a", "c"]);
}

#[test]
fn signing_again_after_a_deletion_does_not_bring_back_the_old_signatures() {
    let change = |[own, _]: &[Repository; 2], image: &Document| {
        own.delete_manifest(signature_tag(image)).expect(202);
        sign_with_cosign(own, image, &["c"]);
    };
    converge(true, change, &["c"]);
}

#[test]
fn a_push_deletes_only_a_signature_that_was_first_pushed_at_its_site() {
    let change = |[own, other]: &[Repository; 2], image: &Document| {
        sign(own, image, &["a"]);
        sign(other, image, &["b"]);
    };
    converge(false, change, &["b"]);
}

#[test]
fn a_signature_that_cosign_overwrites_in_a_race_returns() {
    converge(
        false,
        |[own, _], image| sign_with_cosign(own, image, &["c"]),
        &["a", "b", "c"],
    );
}

#[test]
fn cosign_can_copy_a_shorter_list() {
    converge(
        false,
        |[_, own], image| sign_with_cosign(own, image, &["a"]),
        &["a"],
    );
}

#[test]
fn a_rule_without_delete_copies_a_replacement_but_no_deletion() {
    let (source, image) = (site(), note("image"));
    let target = replicating("pull", &url(&source), json!({ "manual": true }));
    let app = source.repository("app");
    put(&app, "v1", image.clone());
    for signer in ["a", "b"] {
        sign(&app, &image, &[signer]);
        changes(&target);
    }
    assert_eq!(signers(&target, &image), ["b"]);

    app.delete_manifest(signature_tag(&image)).expect(202);
    sign(&app, &image, &["c"]);
    changes(&target);
    assert_eq!(signers(&target, &image), ["b", "c"]);
    assert_eq!(changes(&target), [""; 0]);
}

#[test]
fn the_source_can_add_a_removed_signature_again() {
    for direction in ["push", "pull"] {
        let (sites, owner) = replicated(direction);
        let app = sites[0].repository("app");
        let image = put(&app, "v1", note("image"));
        for list in [&["a", "b"][..], &["a"], &["a", "b"]] {
            sign(&app, &image, list);
            changes(&sites[owner]);
            assert_eq!(signers(&sites[1], &image), list);
        }
    }
}

#[test]
fn a_merge_keeps_a_signature_that_the_target_gets_meanwhile() {
    let (target, image) = (site(), note("image"));
    let (address, link) = (target.address(), Scripted::start(Reply::status(404)));
    let source = replicating("push", &link.url(), json!({ "manual": true }));
    for (site, signer) in [(&source, "a"), (&target, "b")] {
        put(&site.repository("app"), "v1", image.clone());
        sign(&site.repository("app"), &image, &[signer]);
    }
    let (copy, subject, signing) = (target.repository("app"), image.clone(), Once::new());
    link.script(move |request| {
        if request.line.contains("/blobs/") {
            signing.call_once(|| sign(&copy, &subject, &["b", "c"]));
        }
        forward(&address, request)
    });
    cli(&source, "replication run").expect_exit(0);
    assert_eq!(signers(&target, &image), ["a", "b", "c"]);
}

#[test]
fn an_attestation_that_a_copy_brought_returns_after_its_replacement() {
    let ([source, target], _) = replicated("pull");
    let [app, copy] = [&source, &target].map(|site| site.repository("app"));
    for (second_type, expected) in [("scan", 2), ("provenance", 2)] {
        let image = put(&app, second_type, note(second_type));
        let tag = signature_tag(&image).replace(".sig", ".att");
        for (place, content, predicate_type) in [(&app, "old", "scan"), (&copy, "new", second_type)]
        {
            let list: Value =
                serde_json::from_slice(&signature_list(place, &[content]).bytes()).unwrap();
            let mut layer = list["layers"][0].clone();
            layer["annotations"]["predicateType"] = json!(predicate_type);
            put_with_cosign(place, &tag, &fixture::image(&list["config"], &[layer]));
            changes(&target);
        }
        let list = copy.get_manifest(&tag).expect(200).json();
        assert_eq!(list["layers"].as_array().unwrap().len(), expected, "{list}");
    }
}

#[test]
fn a_target_that_has_deleted_the_tag_gets_a_list_of_new_signatures() {
    for direction in ["push", "pull"] {
        let (sites, owner) = replicated(direction);
        let [app, copy] = sites.each_ref().map(|site| site.repository("app"));
        let image = put(&app, "v1", note("image"));
        sign(&app, &image, &["old"]);
        changes(&sites[owner]);
        copy.delete_manifest(signature_tag(&image)).expect(202);
        sign(&app, &image, &["new"]);
        changes(&sites[owner]);
        assert_eq!(signers(&sites[1], &image), ["new"]);
    }
}

/// Returns the command that copies `app:v1` to `prod/app:v1`.
fn copy_command(registry: &Registry, is_bundle: bool, file: &str) -> String {
    if !is_bundle {
        return "image copy app:v1 prod/app".to_owned();
    }
    let path = registry.directory().join(file).display().to_string();
    cli(registry, &format!("bundle create app:v1 -o {path}")).expect_exit(0);
    format!("bundle import {path} --prefix prod")
}

fn layers(app: &Repository, image: &Document) -> Vec<Value> {
    let list = app.get_manifest(signature_tag(image)).expect(200).json();
    list["layers"].as_array().expect("layers").clone()
}

#[test]
fn a_repeated_copy_repairs_what_cosign_has_overwritten() {
    for is_bundle in [false, true] {
        let registry = site();
        let [app, copy] = ["app", "prod/app"].map(|name| registry.repository(name));
        let image = put(&app, "v1", note("image"));
        sign(&app, &image, &["a"]);
        let command = copy_command(&registry, is_bundle, "bundle");
        cli(&registry, &command).expect_exit(0);
        sign_with_cosign(&copy, &image, &["b"]);
        cli(&registry, &command).expect_exit(0);
        assert_eq!(layers(&copy, &image).len(), 2, "{command}");
    }
}

#[test]
fn neither_a_copy_nor_its_forecast_relies_on_a_revoked_signature() {
    for is_bundle in [false, true] {
        let (registry, copy, trusted) = protected();
        let app = registry.repository("app");
        let image = app.push_image("v1", 1).manifest;
        let list = sign_by_tag(&app, &image, &trusted);
        let revoked = layers(&app, &image);
        let first = copy_command(&registry, is_bundle, "first");
        cli(&registry, &first).expect_exit(0);
        copy.delete_manifest(signature_tag(&image)).expect(202);
        sign_by_tag(&copy, &image, &key());
        put(&copy, "stays", image.clone());
        copy.delete_manifest("v1").expect(202);

        let is_refused = |command: &str| {
            for flags in ["--require-pullable --dry-run", "--require-pullable"] {
                let output = cli(&registry, &format!("{command} {flags}"));
                let text = output.stdout + &output.stderr;
                assert!(text.contains("refused"), "{command} {flags}: {text}");
                copy.get_manifest("v1").expect(404);
            }
        };
        let append = |signer| {
            sign_by_tag(&app, &image, signer);
            let list: Value = serde_json::from_slice(&list.bytes()).unwrap();
            let longer = [revoked.clone(), layers(&app, &image)].concat();
            put(
                &app,
                &signature_tag(&image),
                fixture::image(&list["config"], &longer),
            );
        };
        is_refused(&first);
        let stranger = key();
        append(&stranger);
        is_refused(&copy_command(&registry, is_bundle, "second"));

        append(&trusted);
        let third = copy_command(&registry, is_bundle, "third");
        for flags in ["--require-pullable --dry-run", "--require-pullable"] {
            cli(&registry, &format!("{third} {flags}")).expect_exit(0);
        }
        copy.get_manifest("v1").expect(200);
        assert!(!layers(&copy, &image).contains(&revoked[0]));
    }
}

#[test]
fn an_import_names_the_signatures_that_the_sender_no_longer_has() {
    let registry = site();
    let [app, copy] = ["app", "prod/app"].map(|name| registry.repository(name));
    let carry = |file: &str, flags: &str| {
        let command = copy_command(&registry, true, file) + flags;
        let report = cli(&registry, &command).expect_exit(0).stdout;
        let (_, remedy) = report.split_once("run `roadstead ")?;
        Some(remedy.split_once('`')?.0.to_owned())
    };
    let image = put(&app, "v1", note("image"));
    sign(&app, &image, &["revoked"]);
    let referrer = attach(&app, &image, 1).manifest;
    assert_eq!(carry("first", ""), None);
    sign(&copy, &image, &["revoked", "own"]);
    attach(&copy, &image, 2);
    assert_eq!(carry("countersigned", ""), None);

    let block = Some(format!(
        "image block prod/app@{} --reason TEXT",
        image.digest()
    ));
    app.delete_manifest(referrer.digest()).expect(202);
    assert_eq!(carry("referrer", ""), block);
    copy.delete_manifest(referrer.digest()).expect(202);
    assert_eq!(carry("deleted", ""), None);

    sign(&app, &image, &["new"]);
    assert_eq!(carry("list", ""), block);
    assert_eq!(layers(&copy, &image).len(), 3);
}
