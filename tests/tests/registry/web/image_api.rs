//! Deleting and restoring images with the JSON API, and the checks that all of its writes share.

use roadstead_tests::cli::run_cli;
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::fixture::{api, apply_policy, column, user, with_rules};
use super::teams::{call, sign_in};

const IMAGE: &str = "image?repository=team/app&reference=1.0";
const RESTORE: &str = "trash/restore?repository=team/app&reference=1.0";

#[test]
fn an_image_is_deleted_with_all_tags_and_restored() {
    let registry = with_rules(Setup::default());
    let (admin, cleaner) = (user(&registry, "admin"), user(&registry, "cleaner"));
    let repository = admin.repository("team/app");
    let manifest = repository.push_image("1.0", 1).manifest;
    repository.put_manifest("latest", &manifest).expect(201);

    call(&registry.client(), "DELETE", IMAGE).expect(401);
    call(&user(&registry, "reader"), "DELETE", IMAGE).expect_error(403, "DENIED");
    call(&cleaner, "DELETE", &format!("{IMAGE}&dry_run=yes")).expect(400);
    let plan = call(&cleaner, "DELETE", &format!("{IMAGE}&dry_run=true"));
    assert_eq!(plan.expect(200).json()["tags"], json!(["1.0", "latest"]));
    repository.get_manifest("1.0").expect(200);

    call(&cleaner, "DELETE", IMAGE).expect(200);
    repository.get_manifest("latest").expect(404);
    call(&cleaner, "DELETE", IMAGE).expect_error(404, "NOT_FOUND");
    let trash = api(&cleaner, "trash?repository=team/app");
    assert_eq!(
        column(&trash["items"], "user"),
        json!(["cleaner", "cleaner"])
    );
    assert_eq!(api(&user(&registry, "reader"), "trash")["total"], 0);

    call(&cleaner, "POST", RESTORE).expect(403);
    call(
        &admin,
        "POST",
        "trash/restore?repository=team/app&reference=",
    )
    .expect(400);
    let restored = call(&admin, "POST", RESTORE).expect(200).json();
    assert_eq!(restored, json!({ "tags": 2, "manifests": 1 }));
    repository.get_manifest("latest").expect(200);
}

#[test]
fn protected_images_and_moved_tags_are_reported() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    let repository = admin.repository("team/app");
    let digest = repository.push_image("1.0", 1).manifest.digest();
    let bind = [
        "in-use",
        "bind",
        "prod",
        "--identity=admin",
        "--repository=**",
    ];
    run_cli(&registry, &bind).expect_exit(0);
    let report = admin.request("PUT", "/api/v1/in-use/prod");
    report.body("team/app:1.0").send().expect(200);
    let by_digest = format!("image?repository=team/app&reference={digest}");
    let refused = call(&admin, "DELETE", &by_digest);
    refused
        .expect_error(409, "CONFLICT")
        .mentions("in use by prod");
    call(&admin, "DELETE", &format!("{by_digest}&force=true")).expect(200);

    let newer = repository.push_image("1.0", 2).manifest.digest();
    let partial = call(&admin, "POST", RESTORE).expect_error(409, "CONFLICT");
    partial.mentions(&format!("now points to {newer}"));
    apply_policy(
        &registry,
        "immutability: [{repositories: ['**'], tags: ['1.*']}]",
    );
    call(&admin, "DELETE", &format!("{IMAGE}&force=true"))
        .expect_error(403, "DENIED")
        .mentions("immutable");
    repository.get_manifest("1.0").expect(200);
}

#[test]
fn a_browser_must_send_the_csrf_token() {
    let registry = with_rules(Setup::default());
    let (admin, mut visitor) = (user(&registry, "admin"), sign_in(&registry, "cleaner"));
    let repository = admin.repository("team/app");
    repository.push_image("1.0", 1);
    let path = format!("/api/v1/{IMAGE}");
    let delete = || registry.client().request("DELETE", &path);
    let (token, foreign) = (visitor.csrf(), sign_in(&registry, "admin").csrf());
    for request in [
        delete(),
        delete().header("x-csrf-token", &foreign),
        delete()
            .header("x-csrf-token", &token)
            .header("sec-fetch-site", "same-site"),
    ] {
        visitor.send(request).expect_error(403, "DENIED");
    }
    let remembered_password = admin.request("DELETE", &path).header("origin", "null");
    remembered_password.send().expect(403);
    visitor.get(&path).expect(405);
    repository.get_manifest("1.0").expect(200);

    let request = delete().header("x-csrf-token", &token);
    visitor.send(request).expect(200);
    assert_eq!(
        column(&api(&admin, "trash")["items"], "user"),
        json!(["cleaner"])
    );
}

#[test]
fn without_authentication_the_api_is_read_only() {
    let registry = Registry::start(Setup::default());
    registry.repository("team/app").push_image("1.0", 1);
    for (method, path) in [
        ("DELETE", IMAGE),
        ("POST", RESTORE),
        ("PUT", "description?repository=team/app"),
        ("PUT", "projects/team"),
        ("POST", "apply"),
    ] {
        call(&registry.client(), method, path).expect_error(403, "DENIED");
    }
}
