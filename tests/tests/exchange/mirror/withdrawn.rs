//! `keepdeleted`: images that the upstream has withdrawn.

use roadstead_tests::cli::run_cli;
use serde_json::json;

use super::scenario::{
    attach, cache_of, eventually, has, note, pull, put, sign, signature_tag, site, tags, url,
};
use crate::access::auth::fixture as auth;
use crate::access::projects::fixture::{apply, empty, project};

const GONE: &str = "is gone from the upstream";

#[test]
fn a_deleted_tag_is_served_listed_and_marked_until_it_returns() {
    let upstream = site();
    let origin = upstream.repository("app");
    let image = origin.push_image("v1", 1);
    put(&origin, "v2", note("two"));
    let cache = cache_of(&url(&upstream), "keepdeleted: true");
    let app = cache.repository("app");
    let is_marked = || {
        run_cli(&cache, &["image", "show", "app:v1"])
            .expect_exit(0)
            .stdout
            .contains(GONE)
    };
    has(&app, "v1", &image.manifest);
    pull(&app, &image);
    assert!(!is_marked());

    origin.delete_manifest(image.manifest.digest()).expect(202);
    assert!(
        app.get_manifest("v1")
            .expect(200)
            .header("warning")
            .contains(GONE)
    );
    pull(&app, &image);
    assert_eq!(tags(&app), json!(["v1", "v2"]));
    eventually("the image is marked", is_marked);

    put(&origin, "v1", note("again"));
    has(&app, "v1", &note("again"));
    assert!(!app.get_manifest("v1").has("warning"));
    assert!(!is_marked());
}

#[test]
fn deleted_signatures_are_kept_only_with_a_deleted_image() {
    let upstream = site();
    let cache = cache_of(&url(&upstream), "keepdeleted: true");
    for (name, is_kept) in [("revoked", false), ("withdrawn", true)] {
        let origin = upstream.repository(name);
        let image = put(&origin, "v1", note(name));
        let referrer = attach(&origin, &image, 1).manifest;
        sign(&origin, &image, &["vendor"]);
        let app = cache.repository(name);
        let served = || {
            let referrers = app.referrers(&image.digest(), "").expect(200).json();
            [
                referrers["manifests"] != json!([]),
                app.get_manifest(signature_tag(&image)).status == 200,
            ]
        };
        has(&app, "v1", &image);
        assert_eq!(served(), [true; 2]);
        origin.delete_manifest(referrer.digest()).expect(202);
        origin.delete_manifest(signature_tag(&image)).expect(202);
        if is_kept {
            origin.delete_manifest(image.digest()).expect(202);
        }
        assert_eq!(served(), [is_kept; 2], "{name}");
    }
}

#[test]
fn an_image_is_saved_from_a_repository_that_has_become_private() {
    let upstream = empty();
    apply(&upstream, &project("app", "visibility: public"), "").expect_exit(0);
    let image = auth::user(&upstream, "root")
        .repository("app")
        .push_image("v1", 1);
    let cache = cache_of(
        &url(&upstream),
        "keepdeleted: true\nlocalrepositories: [saved]",
    );
    has(&cache.repository("app"), "v1", &image.manifest);
    pull(&cache.repository("app"), &image);
    apply(&upstream, &project("app", ""), "").expect_exit(0);
    run_cli(&cache, &["image", "copy", "app:v1", "saved"]).expect_exit(0);
    pull(&cache.repository("saved"), &image);
}
