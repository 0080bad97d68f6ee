//! No answer reads as an all-clear for what was not checked.

use roadstead_tests::visitor::text;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, fixture};
use serde_json::json;

use super::scenario::{CVE, Lab, cli, image, json, push, push_with_file, put, scan_when, settled};

const NOT_STORED: &str = "running but not stored here with every platform";

/// Checks that each format of the search and the overview counts one image in `field`.
#[track_caller]
fn doubts(registry: &Registry, field: &str, words: &str) {
    let (client, words) = (
        registry.client(),
        format!("{words}, and possibly affected: 1 image"),
    );
    let search = "vulnerabilities search CVE-2099-9999";
    assert_eq!(json(registry, search)[field], 1);
    assert_eq!(
        json(registry, "vulnerabilities overview")["coverage"][field],
        1
    );
    assert!(
        cli(registry, search)
            .stdout
            .starts_with("none found so far")
    );
    for command in [search, "vulnerabilities overview"] {
        assert!(cli(registry, command).stdout.contains(&words), "{command}");
    }
    for query in ["", "?q=CVE-2099-9999"] {
        let page = client.get(&format!("/ui/vulnerabilities{query}"));
        assert!(text(&page).to_lowercase().contains(&words), "{query}");
    }
    let csv = cli(registry, "vulnerabilities overview --csv").stdout;
    let rows = Vec::from_iter(csv.lines().map(|it| it.split(',')));
    let mut columns = rows[0].clone().zip(rows[1].clone());
    assert_eq!(columns.find(|it| it.0 == field), Some((field, "1")));
}

/// Checks that both pages of an image say this, and neither says that it is clean.
#[track_caller]
fn pages_say(registry: &Registry, image: &str, words: &str) {
    for tab in ["overview", "vulnerabilities"] {
        let page = registry.client().get(&format!("/ui/r/{image}?tab={tab}"));
        let page = text(&page);
        assert!(page.contains(words), "{page}");
        assert!(
            !page.contains("None found") && !page.contains("found no known"),
            "{page}"
        );
    }
}

fn report_running(lab: &Lab, registry: &Registry, image: &str) {
    let report = lab.write("in-use", image);
    cli(registry, &format!("in-use report --source prod {report}")).expect_exit(0);
}

#[test]
fn a_search_knows_source_packages_and_the_cves_of_an_advisory() {
    let lab = Lab::new();
    let finding = |id: &str, package: &str| json!({"VulnerabilityID": id, "PkgName": package});
    let mut linked = finding("SUSE-SU-2099:1-1", "typing_extensions");
    linked["References"] = json!(["https://www.suse.com/security/cve/CVE-2099-0002/"]);
    let mut described = finding("openSUSE-SU-2099:2-1", "other");
    described["Description"] = json!("Fixes:\n- CVE-2099-0003: An overflow (bsc#1).");
    let findings = json!([finding(CVE, "liblzma5"), linked, described]);
    lab.write("web.json", &findings.to_string());
    let unnamed = json!([finding("SUSE-SU-2099:3-1", "other")]);
    lab.write("unnamed.json", &unnamed.to_string());
    let packages = json!([
        {"Name": "liblzma5", "SrcName": "xz-utils"}, {"Name": "libssl3", "SrcName": "openssl"},
    ]);
    lab.write("packages", &packages.to_string());
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    push(&registry.repository("app"), "web");
    settled(&registry, "app:web");

    let search = |text: &str| json(&registry, &format!("vulnerabilities search {text}"));
    for text in [
        "xz",
        "CVE-2099-0002",
        "CVE-2099-0003",
        "suse-su-2099:1-1",
        "typing-extensions",
    ] {
        assert_eq!(search(text)["total"], 1, "{text}");
    }
    let nickname = cli(&registry, "vulnerabilities search log4shell").expect_exit(0);
    let page = registry.client().get("/ui/vulnerabilities?q=log4shell");
    for answer in [nickname.stdout.as_str(), text(&page)] {
        assert!(answer.contains("search for the CVE"), "{answer}");
    }
    let absent = search("openssl");
    assert_eq!([&absent["total"], &absent["unsearchable"]], [0, 0]);
    for (text, words) in [
        ("liblzma5@5.6.1", "without a version"),
        ("xz-5.6.1", "without a version"),
        ("USN-6854-1", "search for its CVEs"),
    ] {
        let refused = cli(&registry, &format!("vulnerabilities search {text}"));
        assert!(refused.stderr.contains(words), "{text}");
        let path = format!("/api/v1/vulnerabilities/search?q={text}");
        registry.client().get(&path).expect(400);
    }

    push(&registry.repository("app"), "unnamed");
    settled(&registry, "app:unnamed");
    assert_eq!(search("CVE-2099-0004")["unsearchable"], 1);
}

#[test]
fn a_deleted_image_that_runs_is_in_doubt() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    push(&registry.repository("team/app"), "vulnerable");
    settled(&registry, "team/app:vulnerable");
    report_running(&lab, &registry, "team/app:vulnerable");
    cli(&registry, "image delete team/app:vulnerable --force --yes").expect_exit(0);
    doubts(&registry, "not_stored", NOT_STORED);
    for (options, count) in [
        ("--in-use", 1),
        ("--repository team/**", 1),
        ("--repository x/**", 0),
    ] {
        let found = json(
            &registry,
            &format!("vulnerabilities search {CVE} {options}"),
        );
        assert_eq!(found["not_stored"], count, "{options}");
    }
}

#[test]
fn a_running_index_that_lacks_a_platform_is_in_doubt() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    let app = registry.repository("app");
    let platforms = [("clean", "amd64"), ("vulnerable", "arm64")].map(|(package, architecture)| {
        let mut entry = push(&app, package).descriptor();
        entry["platform"] = json!({ "os": "linux", "architecture": architecture });
        settled(&registry, &format!("app:{package}"));
        entry
    });
    put(&app, "v1", fixture::index(&platforms));
    let digest = platforms[1]["digest"].as_str().unwrap();
    app.delete_manifest(digest).expect(202);
    report_running(&lab, &registry, "app:v1");
    doubts(&registry, "not_stored", NOT_STORED);
    pages_say(&registry, "app:v1", "possibly affected: <bdi>linux/arm64");
}

#[test]
fn a_running_tag_of_another_registry_is_in_doubt() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    push(&registry.repository("app"), "clean");
    settled(&registry, "app:clean");
    report_running(&lab, &registry, "app:clean\nquay.io/other/tool:1");
    doubts(&registry, "not_stored", NOT_STORED);
    let search = format!("vulnerabilities search {CVE} --repository");
    assert!(
        cli(&registry, &format!("{search} ap"))
            .stdout
            .starts_with("no image matches")
    );

    let unknown = fixture::unknown(1).to_string();
    let foreign = format!("quay.io/other/tool@{unknown}");
    // A foreign pod, one that has not started, and one that shows only the digest of its config.
    for (image, id, in_app) in [
        ("quay.io/other/tool:1", foreign.as_str(), 0),
        (foreign.as_str(), "", 0),
        ("app:clean", unknown.as_str(), 1),
    ] {
        let pod = json!({
            "kind": "Pod",
            "spec": { "containers": [{ "image": image }] },
            "status": { "containerStatuses": [{ "image": image, "imageID": id }] },
        });
        report_running(&lab, &registry, &pod.to_string());
        for (pattern, count) in [("**", 1), ("app", in_app)] {
            let found = json(&registry, &format!("{search} {pattern}"));
            assert_eq!(found["not_stored"], count, "{image} in {pattern}");
        }
    }

    let staged = push(&registry.repository("staging"), "web").digest();
    let pod = json!({
        "kind": "Pod",
        "spec": { "containers": [{ "name": "a", "image": "app:clean" }] },
        "status": { "containerStatuses": [{ "name": "a", "imageID": format!("staging@{staged}") }] },
    });
    report_running(&lab, &registry, &pod.to_string());
    assert_eq!(json(&registry, &format!("{search} app"))["not_stored"], 1);
}

#[test]
fn a_source_without_a_report_of_digests_leaves_the_images_in_use_in_doubt() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    let digest = push(&registry.repository("app"), "clean").digest();
    settled(&registry, "app:clean");
    let unreported = cli(&registry, "vulnerabilities overview --in-use").stdout;
    assert!(unreported.contains("no image in use"), "{unreported}");
    for (reference, count) in [("app:clean".to_owned(), 1), (format!("app@{digest}"), 0)] {
        report_running(&lab, &registry, &reference);
        let found = json(&registry, &format!("vulnerabilities search {CVE} --in-use"));
        assert_eq!(found["incomplete_sources"], count, "{reference}");
    }
    cli(&registry, "in-use bind edge --repository **").expect_exit(0);
    let search = format!("vulnerabilities search {CVE}");
    assert_eq!(json(&registry, &search)["incomplete_sources"], 0);
    for command in [search.as_str(), "vulnerabilities overview"] {
        let answer = cli(&registry, &format!("{command} --in-use")).stdout;
        assert!(answer.contains("none found so far"), "{answer}");
        assert!(answer.contains("1 in-use source without a"), "{answer}");
    }
}

#[test]
fn an_image_without_packages_is_in_doubt() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    push(&registry.repository("app"), "bare");
    assert_eq!(settled(&registry, "app:bare")["lacks_packages"], true);
    doubts(
        &registry,
        "without_packages",
        "with unknown or unchecked packages",
    );
    pages_say(&registry, "app:bare", "found no package database");
}

#[test]
fn a_package_that_the_scanner_skips_stays_in_doubt_after_a_rescan() {
    let lab = Lab::new();
    let skipped = json!([{
        "Name": "nginx", "Repository": {"Class": "third-party"}, "Identifier": {"PURL": "pkg:deb/nginx"},
    }]);
    lab.write("packages", &skipped.to_string());
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    push(&registry.repository("app"), "web");
    assert_eq!(settled(&registry, "app:web")["lacks_packages"], true);
    lab.write("packages", "[]");
    lab.publish(2, "web");
    let scan = scan_when(&registry, "app:web", |scan| scan["counts"]["critical"] == 1);
    assert_eq!(scan["lacks_packages"], true);

    push_with_file(&registry.repository("app"), "ml", "conda-meta/openssl.json");
    assert_eq!(settled(&registry, "app:ml")["lacks_packages"], true);
    let other = Lab::new();
    let _grype = other.worker(&registry, &["--scanner=grype"]);
    let both = scan_when(&registry, "app:web", |scan| {
        scan["scanner"].to_string().contains("Grype")
    });
    assert_eq!(both["lacks_packages"], true);
}

#[test]
fn a_pushed_database_is_in_doubt_until_it_is_installed_without_a_poll() {
    let lab = Lab::new();
    let registry = Registry::start(lab.setup().with("scanning", "databases: ['db:1']"));
    let mirror = registry.repository("db");
    let publish = |content| put(&mirror, "1", image(&mirror, content));
    let outdated = || {
        json(
            &registry,
            &format!("vulnerabilities search {CVE} --repository app"),
        )["outdated"]
            .take()
    };
    publish("first");
    // Grype accepts a file of any type.
    let worker = lab.worker(&registry, &["--scanner=grype", "--update-interval=1h"]);
    push(&registry.repository("app"), "clean");
    settled(&registry, "app:clean");
    publish("second");
    until("the database is installed", LONG, || {
        (lab.read("imported") == "second\n" && outdated() == 0).then_some(())
    });
    drop(worker);
    // A request of the stopped worker may still arrive.
    until("the next database is awaited", LONG, || {
        publish("third");
        let is_marked = settled(&registry, "app:clean")["is_outdated"] == true;
        (is_marked && outdated() == 1).then_some(())
    });
    pages_say(
        &registry,
        "app:clean",
        "not been checked against the current database",
    );
    let artifact = registry
        .client()
        .get("/api/v1/artifact?repository=app&reference=clean");
    assert_eq!(artifact.json()["summary"]["scan"]["is_outdated"], true);
}

#[test]
fn an_import_or_a_copy_moves_a_tag_only_after_a_scan_with_the_pushed_database() {
    let lab = Lab::new();
    let registry = Registry::start(lab.setup().with("scanning", "databases: ['db:1']"));
    let push_as = |name, tag, content| {
        let repository = registry.repository(name);
        put(&repository, tag, image(&repository, content));
    };
    push_as("db", "1", "first");
    push_as("site/app", "stable", "old");
    push_as("site/app", "2", "new");
    push_as("app", "stable", "new");
    push_as("site/web", "stable", "old");
    let bundle = lab.path("bundle");
    json(&registry, &format!("bundle create app -o {bundle}"));
    let rules = "vulnerabilities: [{repositories: ['site/**'], deny: high}]";
    let policy = lab.write("policy.yml", rules);
    json(&registry, &format!("policy apply {policy}"));
    let worker = lab.worker(&registry, &["--scanner=grype"]);
    settled(&registry, "site/app:2");
    drop(worker);
    // A request of the stopped worker may still arrive.
    until("the next database is awaited", LONG, || {
        push_as("db", "1", "second");
        (settled(&registry, "site/app:2")["is_outdated"] == true).then_some(())
    });
    let import = format!("bundle import {bundle} --prefix site --require-pullable");
    let output = cli(&registry, &import).stdout;
    assert!(output.contains("only after its scan"), "{output}");
    let copy = "image copy site/app:2 site/web:stable --require-pullable";
    for command in [copy, &format!("{copy} --dry-run")] {
        cli(&registry, command).expect_failure(7, &["was not changed", "current database"]);
    }
    // Neither a new tag nor an unchanged one waits.
    for _ in 0..2 {
        json(
            &registry,
            "image copy site/app:2 site/new --require-pullable",
        );
    }
    lab.publish(2, "other");
    let _worker = lab.worker(&registry, &["--scanner=grype"]);
    scan_when(&registry, "site/app:2", |scan| scan["is_outdated"] != true);
    assert_eq!(json(&registry, &import)["images"][0]["status"], "imported");
    assert_eq!(json(&registry, copy)["is_changed"], true);
}

#[test]
fn a_dry_run_foresees_the_database_in_its_bundle() {
    let lab = Lab::new();
    let registry = Registry::start(lab.setup().with("scanning", "databases: ['site/db:1']"));
    for (name, tag) in [("site/db", "1"), ("db", "1"), ("db", "unused")] {
        let repository = registry.repository(name);
        let file = image(&repository, name).with("artifactType", json!("application/x.database"));
        put(&repository, tag, file);
    }
    for name in ["site/app", "app"] {
        let repository = registry.repository(name);
        put(&repository, "stable", image(&repository, name));
    }
    let bundle = lab.path("bundle");
    json(&registry, &format!("bundle create app db -o {bundle}"));
    let rules = "vulnerabilities: [{repositories: [site/app], deny: high}]";
    let policy = lab.write("policy.yml", rules);
    json(&registry, &format!("policy apply {policy}"));
    let _worker = lab.worker(&registry, &["--scanner=grype"]);
    settled(&registry, "app:stable");
    let import = format!("bundle import {bundle} --prefix site --require-pullable --dry-run");
    cli(&registry, &format!("{import} --only app --only db:unused")).expect_exit(0);
    let output = cli(&registry, &import).stdout;
    assert!(output.contains("only after its scan"), "{output}");
}

#[test]
fn an_old_database_is_in_doubt() {
    let lab = Lab::new();
    let registry = Registry::start(lab.setup().variable("ROADSTEAD_SCAN_DATABASE_AGE_MS", "1"));
    let _worker = lab.worker(&registry, &[]);
    push(&registry.repository("app"), "clean");
    assert_eq!(settled(&registry, "app:clean")["has_old_database"], true);
    doubts(&registry, "old_database", "checked against an old database");
    pages_say(&registry, "app:clean", "more than 14 days old");
}

#[test]
fn pages_name_the_platform_whose_scan_failed() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    let app = registry.repository("app");
    let platforms = [("clean", "amd64"), ("crash", "arm64")].map(|(package, architecture)| {
        let mut entry = push(&app, package).descriptor();
        entry["platform"] = json!({ "os": "linux", "architecture": architecture });
        settled(&registry, &format!("app:{package}"));
        entry
    });
    put(&app, "v1", fixture::index(&platforms));
    pages_say(
        &registry,
        "app:v1",
        "Not scanned, and possibly affected: <bdi>linux/arm64",
    );
}

#[test]
fn pages_show_the_verdict_when_a_quota_keeps_the_old_report() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    push(&registry.repository("app"), "web");
    settled(&registry, "app:web");
    let policy = lab.write("policy.yml", "quotas: [{prefix: app, size: 30B}]");
    cli(&registry, &format!("policy apply {policy}")).expect_exit(0);
    lab.publish(2, "web");
    let scan = scan_when(&registry, "app:web", |it| it["counts"]["critical"] == 1);
    assert!(scan["report"].is_null());
    pages_say(&registry, "app:web", "1 critical");
    let page = registry.client().get("/ui/r/app:web?tab=vulnerabilities");
    assert!(text(&page).contains(CVE) && !text(&page).contains("Unverified"));
}

#[test]
fn a_workload_counts_once_and_so_does_a_vulnerability() {
    let lab = Lab::new();
    let finding = |package, severity| json!({"VulnerabilityID": CVE, "PkgName": package, "Severity": severity});
    let findings = json!([
        finding("a", "CRITICAL"),
        finding("b", "CRITICAL"),
        finding("c", "LOW")
    ]);
    let registry = lab.registry();
    for repository in ["prod/app", "staging/app"] {
        let repository = registry.repository(repository);
        let platforms = ["amd", "arm"].map(|package| {
            lab.write(&format!("{package}.json"), &findings.to_string());
            push(&repository, package).descriptor()
        });
        put(&repository, "v1", fixture::index(&platforms));
    }
    let _worker = lab.worker(&registry, &[]);
    let once = json!({"critical": 1, "high": 0, "medium": 0, "low": 0, "unknown": 0});
    for image in [
        "prod/app:amd",
        "prod/app:arm",
        "staging/app:amd",
        "staging/app:arm",
    ] {
        assert_eq!(settled(&registry, image)["counts"], once);
    }
    let reports = "/api/v1/vulnerabilities?repository=prod/app&reference=amd";
    assert_eq!(
        registry.client().get(reports).json()[0]["report"]["counts"],
        once
    );
    report_running(&lab, &registry, "prod/app:v1");
    let overview = json(&registry, "vulnerabilities overview");
    let finding = &overview["findings"][0];
    assert_eq!([&finding["images"], &finding["images_in_use"]], [4, 1]);
    assert_eq!(overview["in_use"]["images"], 1);
    assert_eq!(overview["repositories"][0]["counts"], once);
}

#[test]
fn a_waiting_command_names_its_scanner() {
    let lab = Lab::new();
    let registry = lab.registry();
    push(&registry.repository("app"), "clean");
    let _worker = lab.worker(&registry, &[]);
    settled(&registry, "app:clean");
    let waited = cli(&registry, "vulnerabilities scan app:clean --wait").expect_exit(0);
    assert_eq!(waited.stderr, "waiting for trivy\n");
}

#[test]
fn a_rule_that_can_match_nothing_gets_a_warning() {
    let lab = Lab::new();
    let registry = lab.registry();
    for repository in ["prod/app", "prod-tools", "base", "base/debian"] {
        push(&registry.repository(repository), "clean");
    }
    report_running(&lab, &registry, "base:clean");
    let rule = "{repositories: [prod, base, later, 'prod/**'], age: 1h, inuse: allow, sources: [prod, porduction]}";
    let policy = lab.write("policy.yml", &format!("minimumage: [{rule}]"));
    let applied = json(&registry, &format!("policy apply {policy}"));
    let warnings = json!([
        "minimumage: `prod` matches no repository; write `prod/**` to select those below it",
        "minimumage: there is no in-use source `porduction`, so it exempts no image; see `roadstead in-use list`",
    ]);
    assert_eq!(applied["warnings"], warnings);
}
