//! `roadstead image`, shortened digests, and the signatures of immutable images.

use roadstead_tests::fixture::{self, CONFIG};
use serde_json::json;

use super::scenario::{
    blob, cli, column, expect_signed, json, manifest, push, push_signed, signature_tag, start,
    tags, upload, used,
};

#[test]
fn deleting_a_multi_arch_image_releases_its_quota() {
    let registry = start("quotas: [{prefix: app, size: 4000B}]");
    let app = registry.repository("app");
    let parts = push_signed(&app, "v1", 1);
    app.put_manifest("latest", &parts[0]).expect(201);
    upload(&app, 9).expect(403);
    cli(
        &registry,
        &format!("image delete app@{} --yes", parts[1].digest()),
    )
    .expect_failure(7, &["delete that index"]);
    cli(&registry, "image delete app:v1").expect_failure(2, &["latest,v1", "--yes"]);
    assert_eq!(
        json(&registry, "image delete app:v1 --dry-run")["images"][0]["bytes"],
        4_000
    );
    expect_signed(&app, &parts, 1, 200);

    let run = json(&registry, "image delete app:v1 --yes")["run"].take();
    expect_signed(&app, &parts, 1, 404);
    assert_eq!(used(&registry, "app"), 0);
    cli(&registry, &format!("trash restore --run {run}")).expect_exit(0);
    expect_signed(&app, &parts, 1, 200);
    app.get_manifest("latest").expect(200);
}

#[test]
fn a_shared_platform_stays_with_the_other_index() {
    let registry = start("{}");
    let app = registry.repository("app");
    let parts = push_signed(&app, "v1", 1);
    app.put_manifest("v2", &fixture::index(&[parts[1].descriptor()]))
        .expect(201);
    assert_eq!(
        json(&registry, "image delete app:v1 --yes")["images"][0]["bytes"],
        2_000
    );
    for (part, status) in parts.iter().zip([404, 200, 404, 200, 404]) {
        app.get_manifest(part.digest()).expect(status);
    }
}

#[test]
fn images_are_listed_once_and_their_short_digests_work_everywhere() {
    let registry = start("{}");
    let app = registry.repository("app");
    let old = push(&app, "2.3.9", 1);
    push(&app, "2.3.9", 2);
    push(&app, "2.3.12", 3);
    app.put_manifest("latest", &manifest(3)).expect(201);
    let images = json(&registry, "image list app --sort version")["images"].take();
    assert_eq!(
        column(&images, "tags"),
        json!([["2.3.9"], ["2.3.12", "latest"], []])
    );

    let listed = cli(&registry, "image list app --untagged")
        .expect_exit(0)
        .stdout;
    let short = &listed.lines().nth(1).unwrap()[..12];
    assert_eq!(
        json(&registry, &format!("image show app@{short}"))["summary"]["digest"],
        old.digest().as_str()
    );
    assert_eq!(
        json(&registry, &format!("gc explain sha256:{short}"))["digest"],
        old.digest().as_str()
    );
    for line in [
        "tag restore app:old ",
        "image delete --yes app@",
        "trash restore app@",
    ] {
        cli(&registry, &format!("{line}{short}")).expect_exit(0);
    }
    assert_eq!(app.get_manifest("old").body, old.bytes());
    cli(&registry, "image show app@abc").expect_failure(2, &["at least 6"]);
    cli(&registry, "image show app@000000").expect_exit(5);
}

#[test]
fn a_pusher_cannot_remove_the_signatures_of_an_immutable_image() {
    let registry = start("immutability: [{repositories: [app], tags: ['v*']}]");
    let app = registry.repository("app");
    let image = push(&app, "v1", 1);
    // Cosign's signatures of one image share their payload, and differ in an annotation.
    let signatures = |names: &[&str]| {
        let layer = |name: &&str| {
            let mut layer =
                fixture::descriptor("application/vnd.dev.cosign.simplesigning.v1+json", &blob(1));
            layer["annotations"] = json!({ "dev.cosignproject.cosign/signature": name });
            layer
        };
        fixture::image(
            &fixture::descriptor(CONFIG, &blob(1)),
            &Vec::from_iter(names.iter().map(layer)),
        )
    };
    let tag = signature_tag(&image);
    app.put_manifest(&tag, &signatures(&["a"])).expect(201);
    app.put_manifest(&tag, &signatures(&["a", "b"])).expect(201);
    let referrer = |kind: &str| {
        manifest(1)
            .with("subject", image.descriptor())
            .with("artifactType", json!(kind))
    };
    let [notation, report] = [
        "application/vnd.cncf.notary.signature",
        "application/sarif+json",
    ]
    .map(referrer);
    for attached in [&notation, &report] {
        app.put_manifest(attached.digest(), attached).expect(201);
    }

    for refused in [
        app.put_manifest(&tag, &signatures(&["b"])),
        app.delete_manifest(&tag),
        app.delete_manifest(signatures(&["a", "b"]).digest()),
        app.delete_manifest(notation.digest()),
    ] {
        refused
            .expect_error(403, "DENIED")
            .mentions("signature of `v1`");
    }
    app.delete_manifest(report.digest()).expect(202);
    cli(&registry, "image delete app:v1 --yes").expect_failure(7, &["immutable"]);
    cli(
        &registry,
        &format!("image delete app:{tag} app@{} --yes", notation.digest()),
    )
    .expect_exit(0);
    assert_eq!(tags(&app), json!(["v1"]));
}
