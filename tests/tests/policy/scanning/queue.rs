//! When images are scanned, and what survives restarts.

use roadstead_tests::Group;
use roadstead_tests::fixture::{self, CONFIG, descriptor};
use roadstead_tests::wait::{LONG, until};
use serde_json::json;

use super::scenario::{
    Lab, SECRET_FILE, archive, cli, files, image, json, push, put, referrers, scan, scan_when,
    settled,
};

#[test]
fn old_and_new_images_are_scanned_and_a_request_replaces_the_report() {
    let lab = Lab::new();
    let registry = lab.registry();
    let app = registry.repository("app");
    let old = push(&app, "vulnerable");
    assert_eq!(scan(&registry, "app:vulnerable")["status"], "waiting");
    let _worker = lab.worker(&registry, &[]);
    let first = settled(&registry, "app:vulnerable");
    assert_eq!([&first["counts"]["critical"], &first["fixable"]], [1, 1]);
    assert_eq!(referrers(&app, &old), files(&first));
    assert!(!lab.read("environment").contains("ROADSTEAD_"));

    push(&app, "clean");
    assert_eq!(settled(&registry, "app:clean")["counts"]["critical"], 0);
    let second = json(&registry, "vulnerabilities scan app:vulnerable --wait")["scans"][0].take();
    assert_ne!(second["report"], first["report"]);
    assert_eq!(referrers(&app, &old), files(&second));
    assert_eq!(json(&registry, "trash list app")["total"], 0);
    // An idle worker keeps a request open, so the metrics never settle.
    until("the metrics count two scanned images", LONG, || {
        let response = registry.debug_client().get("/metrics").expect(200);
        let metrics = String::from_utf8_lossy(&response.body);
        let counted = metrics.contains("roadstead_scan_images{result=\"scanned\"} 2");
        counted.then_some(())
    });

    app.delete_manifest(old.digest()).expect(202);
    assert_eq!(referrers(&app, &old), [""; 0]);
    assert_eq!(json(&registry, "vulnerabilities status")["scanned"], 1);
    cli(&registry, "trash restore app:vulnerable").expect_exit(0);
    let third = settled(&registry, "app:vulnerable");
    assert_eq!(referrers(&app, &old), files(&third));
}

#[test]
fn a_new_database_rescans_images_in_use_first_and_keeps_unchanged_reports() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &["--concurrency=1"]);
    push(&registry.repository("a"), "idle");
    let app = registry.repository("z");
    let platform = push(&app, "running");
    put(&app, "index", fixture::index(&[platform.descriptor()]));
    let report = lab.write("in-use", "z:index");
    cli(&registry, &format!("in-use report --source prod {report}")).expect_exit(0);
    let idle = settled(&registry, "a:idle");
    assert_eq!(settled(&registry, "z:index")["counts"]["critical"], 0);

    lab.write("scans", "");
    lab.publish(2, "running");
    assert_eq!(lab.wait_for_scans(2), ["running", "idle"]);
    assert_eq!(settled(&registry, "z:index")["counts"]["critical"], 1);
    let again = settled(&registry, "a:idle");
    assert_ne!(again["database_unix_ms"], idle["database_unix_ms"]);
    assert_eq!(files(&again), files(&idle));

    cli(&registry, "vulnerabilities scan --all").expect_exit(0);
    assert_eq!(lab.wait_for_scans(4)[2..], ["running", "idle"]);
}

#[test]
fn a_disguise_does_not_avoid_the_scan() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    let app = registry.repository("app");
    let plain = push(&app, "vulnerable");
    let typed = |config: &str, layer: &str| {
        let mut manifest = plain.clone();
        let content = br#"{"RootFS":{}}"#;
        app.push_blob(content);
        manifest.value["config"] = descriptor(config, content);
        manifest.value["layers"][0] = archive(&app, "vulnerable", layer);
        manifest
    };
    let helm = "application/vnd.cncf.helm.config.v1+json";
    let signature = format!("sha256-{}.sig", plain.digest().hex());
    for (tag, manifest) in [
        ("config", typed(helm, fixture::LAYER)),
        ("layer", typed(CONFIG, "application/vnd.in-toto+json")),
        ("prefix", typed("application/vnd.docker.x", "text/plain")),
        ("untyped", typed("application/octet-stream", "text/plain")),
        (
            "type",
            plain
                .clone()
                .with("artifactType", json!("application/spdx+json")),
        ),
        (
            &signature,
            plain.clone().with("subject", plain.descriptor()),
        ),
    ] {
        put(&app, tag, manifest);
        let scan = settled(&registry, &format!("app:{tag}"));
        assert_eq!(scan["counts"]["critical"], 1, "{tag}");
    }

    put(
        &app,
        "chart",
        typed(helm, "application/vnd.cncf.helm.chart.content.v1.tar+gzip"),
    );
    assert_eq!(scan(&registry, "app:chart")["status"], "not_scannable");
    cli(&registry, "vulnerabilities scan app:chart").expect_failure(7, &["no container image"]);
    let mut attestation = image(&app, "{}");
    attestation.value["layers"][0] = descriptor("application/vnd.in-toto+json", b"{}\n");
    let mut model = image(&app, "GGUF");
    model.value["layers"][0]["mediaType"] = json!("application/vnd.ollama.image.model");
    let mut cache = plain.clone();
    cache.value["config"]["mediaType"] = json!("application/vnd.buildkit.cacheconfig.v0");
    for (tag, manifest) in [
        ("attestation", attestation),
        ("model", model),
        ("cache", cache),
    ] {
        put(&app, tag, manifest);
        let scan = settled(&registry, &format!("app:{tag}"));
        assert_eq!(scan["status"], "not_scannable", "{tag}");
    }
}

#[test]
fn a_job_survives_its_worker_and_a_restart_of_the_registry() {
    let lab = Lab::new();
    let mut registry = lab.registry();
    push(&registry.repository("app"), "held");
    let stopped = lab.worker(&registry, &["--lease=10m"]);
    lab.wait_for_scans(1);
    drop(stopped);
    assert_eq!(json(&registry, "vulnerabilities status")["waiting"], 1);

    let killed = lab.worker(&registry, &["--lease=2s"]);
    lab.wait_for_scans(2);
    killed.kill();
    registry.kill();
    registry.run();
    lab.write("release", "");
    let worker = lab.worker(&registry, &[]);
    assert_eq!(settled(&registry, "app:held")["status"], "scanned");
    drop(worker);
    let mut left = std::fs::read_dir(lab.path("")).unwrap().flatten();
    assert!(!left.any(|it| it.file_name().to_string_lossy().starts_with("roadstead-")));
}

#[test]
fn several_workers_finish_their_jobs_when_the_leader_is_killed() {
    let lab = Lab::new();
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        node.variable(SECRET_FILE, &lab.path("secret"));
        node.spawn();
    }
    group.wait_until_ready();
    let leader = group.leader();
    let followers = [1, 2].map(|step| (leader + step) % 3);
    let _workers = followers.map(|node| lab.worker(&group.nodes[node], &["--concurrency=1"]));
    for name in ["a", "b", "c"] {
        push(&group.nodes[leader].repository(name), "held");
    }
    lab.wait_for_scans(2);
    group.nodes[leader].kill();
    lab.write("release", "");
    group.nodes[leader].run();
    for name in ["a:held", "b:held", "c:held"] {
        scan_when(&group.nodes[leader], name, |it| it["status"] == "scanned");
    }
    assert_eq!(lab.wait_for_scans(3).len(), 3);
}
