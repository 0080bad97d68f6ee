//! Rescans from the SBOM that a full scan has recorded.

use roadstead_tests::fixture::{self, descriptor};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::visitor::text;
use roadstead_tests::{Registry, wait};
use serde_json::{Value, json};

use super::scenario::{Lab, cli, files, json, push, push_with_file, referrers, scan_when, settled};

/// Returns the packages whose layers the fake has read since the last call.
fn layers_read(lab: &Lab) -> Vec<String> {
    let mut packages = Vec::from_iter(lab.read("layers").lines().map(str::to_owned));
    lab.write("layers", "");
    packages.sort();
    packages
}

/// Publishes the database of a day, and returns the scans of these images with it.
fn update(
    lab: &Lab,
    registry: &Registry,
    (day, package): (u8, &str),
    images: &[&str],
) -> Vec<Value> {
    lab.publish(day, package);
    let built = 1_767_225_600_000 + (u64::from(day) - 1) * 86_400_000;
    let is_done = |it: &Value| it["database_unix_ms"] == built && it["is_pending"] == false;
    let scans = images.iter().map(|it| scan_when(registry, it, is_done));
    scans.collect()
}

#[test]
fn a_new_database_reads_no_layer_and_copies_share_their_scan() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &["--concurrency=1"]);
    let images = ["secret/app:web", "team/app:web"];
    for (repository, image) in ["secret/app", "team/app"].into_iter().zip(images) {
        push(&registry.repository(repository), "web");
        settled(&registry, image);
    }
    assert_eq!(layers_read(&lab), ["web"]);
    let own = settled(&registry, images[1]);
    let sbom = format!("/ui/sbom/team/app@{}", own["sbom"].as_str().unwrap());
    let sbom = registry.client().get(&sbom).expect(200);
    assert!(text(&sbom).contains("team/app@") && !text(&sbom).contains("secret"));

    lab.write("scans", "");
    let scans = update(&lab, &registry, (2, "another"), &images);
    assert_eq!(lab.read("scans"), "web\n");
    assert_eq!(files(&scans[1]), files(&own));

    for scan in update(&lab, &registry, (3, "web"), &images) {
        assert_eq!(scan["counts"]["critical"], 1);
        assert!(scan["report"].is_string() && scan["report"] != own["report"]);
    }
    cli(&registry, "repository delete secret/app --purge --yes").expect_exit(0);
    update(&lab, &registry, (4, "another"), &images[1..]);
    assert_eq!(layers_read(&lab), [""; 0]);
}

#[test]
fn layers_are_read_when_the_sbom_cannot_stand_in_for_them() {
    let lab = Lab::new();
    lab.publish(1, "lossy");
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    let (app, images) = (registry.repository("app"), ["app:web", "app:lossy"]);
    let [web, _] = ["web", "lossy"].map(|package| push(&app, package));
    let first = images.map(|it| settled(&registry, it));
    layers_read(&lab);

    // The fake finds nothing in the SBOM of `lossy`.
    let scans = update(&lab, &registry, (2, "another"), &images);
    assert_eq!(layers_read(&lab), ["lossy"]);
    assert_eq!(scans[1]["counts"]["critical"], 1);
    assert_eq!(scans[1]["sbom"], first[1]["sbom"]);

    lab.write("version", "2");
    update(&lab, &registry, (3, "another"), &images);
    assert_eq!(layers_read(&lab), ["lossy", "web"]);

    let scan = json(&registry, "vulnerabilities scan app:web --wait")["scans"][0].take();
    assert_eq!(layers_read(&lab), ["web"]);
    cli(&registry, "vulnerabilities scan --all").expect_exit(0);
    wait::until("both images are read again", wait::LONG, || {
        (lab.read("layers").lines().count() == 2).then_some(())
    });
    assert_eq!(
        images.map(|it| settled(&registry, it))[0]["sbom"],
        scan["sbom"]
    );

    // A pusher replaces the SBOM with one that differs only in the package.
    let sbom = scan["sbom"].as_str().unwrap();
    let file = registry.client().get(&format!("/ui/sbom/app@{sbom}"));
    let forged = text(&file).replace(r#""fake":"web""#, r#""fake":"clean""#);
    app.push_blob(forged.as_bytes());
    let kind = "application/vnd.cyclonedx+json";
    let config = descriptor("application/vnd.oci.empty.v1+json", b"{}");
    let forged = fixture::image(&config, &[descriptor(kind, forged.as_bytes())])
        .with("artifactType", json!(kind))
        .with("annotations", json!({ "io.roadstead.scan": "true" }))
        .with("subject", web.descriptor());
    app.put_manifest(forged.digest(), &forged).expect(201);
    app.delete_manifest(sbom).expect(202);
    let scans = update(&lab, &registry, (4, "web"), &images);
    assert_eq!(scans[0]["counts"]["critical"], 1);
}

#[test]
fn a_new_java_database_reads_the_layers_that_have_archives() {
    let lab = Lab::new();
    lab.write("java", "2025-12-30T00:00:00Z");
    let registry = lab.registry();
    push_with_file(&registry.repository("app"), "shop", "unknown.jar");
    push(&registry.repository("app"), "web");
    let _worker = lab.worker(&registry, &[]);
    let images = ["app:shop", "app:web"];
    let [first, _] = images.map(|image| settled(&registry, image));
    layers_read(&lab);
    lab.write("java", "2025-12-31T00:00:00Z");
    for image in images {
        scan_when(&registry, image, |scan| {
            scan["database_unix_ms"] != first["database_unix_ms"]
        });
    }
    assert_eq!(layers_read(&lab), ["shop"]);
}

#[test]
fn each_scanner_rescans_from_its_own_sbom() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _workers = [&[][..], &["--scanner=grype"]].map(|it| lab.worker(&registry, it));
    let app = registry.repository("app");
    let image = push(&app, "web");
    wait::until("each scanner has stored two files", wait::LONG, || {
        (referrers(&app, &image).len() == 4).then_some(())
    });
    assert_eq!(layers_read(&lab), ["web", "web"]);
    let stored = referrers(&app, &image);
    update(&lab, &registry, (2, "another"), &["app:web"]);
    assert_eq!(layers_read(&lab), [""; 0]);
    assert_eq!(referrers(&app, &image), stored);
}

#[test]
fn an_upgrade_of_the_scanner_is_no_news() {
    let (lab, receiver) = (Lab::new(), Receiver::start(200));
    let endpoints = json!([{ "name": "ci", "url": receiver.url(), "actions": ["scan.finished"] }]);
    let endpoints = endpoints.to_string();
    let registry = Registry::start(
        lab.setup()
            .variable("REGISTRY_NOTIFICATIONS_ENDPOINTS", &endpoints),
    );
    for repository in ["a", "b"] {
        push(&registry.repository(repository), "vulnerable");
    }
    let _worker = lab.worker(&registry, &["--concurrency=1"]);
    receiver.wait_for(2);

    lab.write("version", "2");
    for scan in update(
        &lab,
        &registry,
        (2, "another"),
        &["a:vulnerable", "b:vulnerable"],
    ) {
        assert_eq!(scan["scanner"], "Trivy 2");
    }
    push(&registry.repository("a"), "last");
    assert_eq!(receiver.wait_for(3)[2]["target"]["tag"], "last");
}
