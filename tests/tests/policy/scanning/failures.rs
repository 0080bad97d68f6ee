//! Scanners that misbehave, and requests that the registry refuses.

use roadstead_tests::cli::CliOutput;
use roadstead_tests::fixture::digest;
use roadstead_tests::visitor::text;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, process};

use super::scenario::{
    CVE, Lab, PROGRAM, SECRET, cli, image, json, push, put, referrers, scan, scan_when, settled,
};
use crate::exchange::mirror::scenario::{apply_policy, site, url};

#[test]
fn a_bad_run_fails_its_job_with_a_reason_and_never_counts_as_clean() {
    let lab = Lab::new();
    let registry = lab.registry();
    let app = registry.repository("app");
    let _worker = lab.worker(&registry, &[]);
    for (package, reason) in [
        ("crash", "SIGKILL)): out of <memory>"),
        ("huge", "larger than 40 MiB"),
        ("malformed", "malformed at line 1"),
        ("silent", "malformed"),
        ("unfinished", "exit status: 1"),
    ] {
        let image = push(&app, package);
        let scan = settled(&registry, &format!("app:{package}"));
        assert_eq!(scan["status"], "failed");
        assert!(scan["error"].as_str().unwrap().contains(reason), "{scan}");
        assert_eq!(referrers(&app, &image), [""; 0]);
    }
    let status = json(&registry, "vulnerabilities status");
    assert_eq!([&status["failed"], &status["scanned"]], [5, 0]);
    assert_eq!(status["failures"].as_array().unwrap().len(), 5);
    let waited = cli(&registry, "vulnerabilities scan app:crash --wait").expect_exit(1);
    assert!(waited.stdout.contains("out of <memory>"));
    let page = registry.client().get("/ui/r/app:crash?tab=vulnerabilities");
    assert!(
        text(&page).contains("out of &#60;memory"),
        "{}",
        text(&page)
    );
    assert!(!text(&registry.client().get("/ui/r/app")).contains("None found"));
}

#[test]
fn a_hung_scanner_delays_no_other_image_and_is_killed_with_its_children() {
    let lab = Lab::new();
    let registry = lab.registry();
    let app = registry.repository("app");
    push(&app, "hang");
    let patient = lab.worker(&registry, &[]);
    lab.wait_for_scans(1);
    push(&app, "clean");
    assert_eq!(settled(&registry, "app:clean")["status"], "scanned");
    assert_eq!(scan(&registry, "app:hang")["status"], "waiting");
    drop(patient);

    let _worker = lab.worker(&registry, &["--timeout=3s", "--lease=1s"]);
    let scan = settled(&registry, "app:hang");
    assert_eq!(scan["error"], "the scan did not finish within 3s");
    let child = format!("/proc/{}/cmdline", lab.read("child").trim());
    until("the child has ended", LONG, || {
        std::fs::read(&child)
            .unwrap_or_default()
            .is_empty()
            .then_some(())
    });
}

#[test]
fn the_secret_reads_only_the_blobs_of_a_leased_job() {
    let lab = Lab::new();
    let auth = "htpasswd: {realm: test, path: '{folder}/htpasswd'}";
    let mut registry = lab.registry();
    let image = push(&registry.repository("app"), "clean");
    let other = registry.repository("app").push_blob(b"other");
    registry.stop();
    std::fs::write(registry.directory().join("htpasswd"), "").unwrap();
    registry.variable("REGISTRY_AUTH", &registry.expand_placeholders(auth));
    registry.run();
    let send = |method, path: &str, secret: &str| {
        let request = registry.client().request(method, path);
        request
            .header("authorization", &format!("Bearer {secret}"))
            .send()
    };
    let call = |method, path: &str| send(method, &format!("/api/v1/scanner/{path}"), SECRET);
    let jobs = "jobs?scanner=trivy&database=1&lease_ms=600000&accepts_retry=true";
    for secret in ["", &SECRET[1..]] {
        send("POST", &format!("/api/v1/scanner/{jobs}"), secret).expect(403);
    }
    send("GET", "/v2/app/manifests/clean", SECRET).expect(401);

    let lease = call("POST", jobs).expect(200).json()["job"]["lease"].take();
    let job = format!("repository=app&digest={}&lease={lease}", image.digest());
    let layer = digest(b"clean\n");
    assert_eq!(
        call("GET", &format!("blob?{job}&blob={layer}"))
            .expect(200)
            .body,
        b"clean\n"[..]
    );
    call("GET", &format!("blob?{job}&blob={other}")).expect(404);
    call("GET", &format!("blob?{job}0&blob={layer}")).expect(409);
    call("GET", &format!("database?blob={layer}")).expect(404);
    call("PUT", &format!("report?{job}&report_bytes=1")).expect(400);
    call("PUT", &format!("failure?{job}")).expect(204);
    call("GET", &format!("blob?{job}&blob={layer}")).expect(409);
    call("PUT", &format!("not-image?{job}")).expect(409);
    assert_eq!(scan(&registry, "app:clean")["status"], "failed");
}

#[test]
fn wrong_settings_are_explained() {
    let lab = Lab::new();
    let run = |secret: &str, program: &str| {
        let mut command = process::command();
        command.args(["scanner", "--registry=http://127.0.0.1:1", "--offline"]);
        command.args(["--secret-file", secret, "--program", program]);
        CliOutput::from(command.output().unwrap())
    };
    run(&lab.write("short", "secret"), PROGRAM).expect_failure(3, &["at least 32"]);
    run(&lab.path("secret"), &lab.path("missing")).expect_failure(3, &["install trivy"]);

    let registry = Registry::start(Setup::default());
    let _worker = lab.worker(&registry, &[]);
    until("the worker has logged the reason", LONG, || {
        lab.read("worker.log")
            .contains("set `scanning.secretfile`")
            .then_some(())
    });
}

/// Waits until `doctor` has a condition, or no longer has it.
#[track_caller]
fn wait_for_condition(registry: &Registry, name: &str, is_raised: bool) {
    until(&format!("{name} is raised: {is_raised}"), LONG, || {
        (cli(registry, "doctor --output json").stdout.contains(name) == is_raised).then_some(())
    });
}

#[test]
fn a_failing_update_of_a_database_is_a_condition() {
    let lab = Lab::new();
    let registry = lab.registry();
    lab.write("java", "2025-11-01T00:00:00Z");
    let _worker = lab.worker(&registry, &[]);
    wait_for_condition(&registry, "older than the main one", true);
    push(&registry.repository("app"), "clean");
    assert_eq!(settled(&registry, "app:clean")["is_outdated"], true);
    lab.write("java", "2026-01-01T00:00:00Z");
    wait_for_condition(&registry, "dependency_failing", false);
}

#[test]
fn neither_a_minimum_age_nor_a_missing_database_stops_a_cached_one() {
    let lab = Lab::new();
    let upstream = site();
    let proxy = format!("remoteurl: {}\nttl: 0", url(&upstream));
    let setup = lab.setup().with("proxy", &proxy);
    let cache = Registry::start(setup.with("scanning", "databases: ['java:1', 'db:1']"));
    let origin = upstream.repository("db");
    // Grype accepts a file of any type.
    let _worker = lab.worker(&cache, &["--scanner=grype"]);
    for content in ["first", "second"] {
        put(&origin, "1", image(&origin, content));
        until("the worker installs the database", LONG, || {
            (lab.read("imported").trim() == content).then_some(())
        });
        apply_policy(&cache, "minimumage: [{repositories: ['**'], age: 72h}]");
    }
    wait_for_condition(&cache, "updates of the database java:1 fail", true);
}

#[test]
fn a_broken_worker_pauses_and_fails_no_image() {
    let (lab, broken) = (Lab::new(), Lab::new());
    let registry = lab.registry();
    broken.write("broken", "");
    broken.publish(2, "vulnerable");
    let images = Vec::from_iter((0..6).map(|number| format!("clean{number}")));
    for package in &images {
        push(&registry.repository("app"), package);
    }
    let _paused = broken.worker(&registry, &[]);
    wait_for_condition(&registry, "scanner_broken", true);
    assert!(
        cli(&registry, "doctor")
            .stdout
            .contains("the database is corrupt")
    );
    let healthy = lab.worker(&registry, &[]);
    for package in &images {
        let scan = settled(&registry, &format!("app:{package}"));
        assert_eq!(scan["status"], "scanned", "{scan}");
    }
    drop(healthy);
    std::fs::remove_file(broken.path("broken")).unwrap();
    push(&registry.repository("app"), "later");
    assert_eq!(settled(&registry, "app:later")["status"], "scanned");

    broken.write("broken", "");
    push(&registry.repository("app"), "last");
    until("the worker has paused again", LONG, || {
        (broken.read("worker.log").matches("pausing").count() == 2).then_some(())
    });
    assert_eq!(
        scan(&registry, "app:last")["error"],
        serde_json::Value::Null
    );
}

#[test]
fn a_search_gives_no_all_clear_while_the_only_worker_has_paused() {
    let lab = Lab::new();
    let registry = lab.registry();
    push(&registry.repository("app"), "clean");
    let _worker = lab.worker(&registry, &[]);
    settled(&registry, "app:clean");
    let outdated = || json(&registry, &format!("vulnerabilities search {CVE}"))["outdated"].take();
    assert_eq!(outdated(), 0);
    lab.write("broken", "");
    lab.publish(2, "clean");
    wait_for_condition(&registry, "scanner_broken", true);
    assert_eq!(outdated(), 1);
}

#[test]
fn an_unreachable_upstream_postpones_the_scan() {
    let (lab, mut upstream) = (Lab::new(), Registry::start(Setup::default()));
    push(&upstream.repository("app"), "clean");
    let proxy = format!("remoteurl: http://{}", upstream.address());
    let cache = Registry::start(lab.setup().with("proxy", &proxy));
    cache.repository("app").get_manifest("clean").expect(200);
    upstream.stop();
    let _worker = lab.worker(&cache, &[]);
    let scan = scan_when(&cache, "app:clean", |it| it["error"].is_string());
    assert_eq!(scan["status"], "waiting", "{scan}");
    assert!(
        scan["error"]
            .as_str()
            .unwrap()
            .contains(": the upstream registry")
    );
    upstream.run();
    until("the scan succeeds", LONG, || {
        let waited = cli(&cache, "vulnerabilities scan app:clean --wait");
        waited.stdout.contains("scanned").then_some(())
    });
}

#[test]
fn a_report_that_is_too_large_loses_only_its_files() {
    let lab = Lab::new();
    lab.publish(1, "large");
    let registry = lab.registry();
    push(&registry.repository("app"), "large");
    let _worker = lab.worker(&registry, &[]);
    // An unoptimized worker needs about ten seconds of CPU time for this report.
    let scan = until("the report is stored", 5 * LONG, || {
        Some(scan(&registry, "app:large")).filter(|scan| scan["is_pending"] == false)
    });
    assert_eq!(scan["counts"]["critical"], 1, "{scan}");
    assert!(scan["report"].is_string());
}

#[test]
fn a_rule_without_a_scanner_and_an_old_database_are_conditions() {
    let lab = Lab::new();
    let registry = Registry::start(lab.setup().variable("ROADSTEAD_SCAN_DATABASE_AGE_MS", "1"));
    let policy = lab.write(
        "policy.yml",
        "vulnerabilities: [{repositories: ['**'], deny: high}]",
    );
    let warnings = || json(&registry, &format!("policy apply {policy}"))["warnings"].to_string();
    assert!(warnings().contains("no scanner is running, so no image that it covers"));
    wait_for_condition(&registry, "scanner_missing", true);
    push(&registry.repository("app"), "clean");
    registry.repository("app").get_manifest("clean").expect(429);
    assert!(warnings().contains("so no image that it covers"));
    cli(&registry, "doctor").expect_exit(8);
    let _worker = lab.worker(&registry, &[]);
    wait_for_condition(&registry, "scan_database_old", true);
    wait_for_condition(&registry, "scanner_missing", false);
    assert_eq!(warnings(), "[]");
}
