//! The overview of vulnerabilities, and what each answer says about its own coverage.

use roadstead_tests::fixture;
use roadstead_tests::visitor::text;
use serde_json::json;

use super::scenario::{CVE, Lab, cli, json, push, put, scan, scan_when, settled};

#[test]
fn the_overview_ranks_findings_by_running_images_in_every_format() {
    let lab = Lab::new();
    let findings = json!([{"VulnerabilityID": "=A(\"<b>\",1)", "Severity": "LOW", "PkgName": "p"}]);
    lab.write("running.json", &findings.to_string());
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    let platform = push(&registry.repository("007"), "running");
    put(
        &registry.repository("007"),
        "v1",
        fixture::index(&[platform.descriptor()]),
    );
    for package in ["vulnerable", "expired", "crash"] {
        push(&registry.repository("app"), package);
        settled(&registry, &format!("app:{package}"));
    }
    settled(&registry, "007:v1");
    let report = lab.write("in-use", "007:v1");
    cli(&registry, &format!("in-use report --source prod {report}")).expect_exit(0);

    let (client, path) = (registry.client(), "/api/v1/vulnerabilities/overview");
    let overview = json(&registry, "vulnerabilities overview");
    assert_eq!(client.get(path).json(), overview);
    assert_eq!(
        overview["coverage"],
        json!({
            "images": 4, "unscanned": 1, "outdated": 0, "unsupported": 1,
            "without_packages": 0, "not_stored": 0, "old_database": 0, "unsearchable": 0,
            "incomplete_sources": 0,
        })
    );
    let csv = [
        "type,name,severity,images,images_in_use,images_fixable,\
         unscanned,outdated,unsupported,critical,high,medium,low,unknown,\
         without_packages,not_stored,old_database,incomplete_sources",
        "total,all,,4,1,,1,0,1,,,,,,0,0,0,0",
        "total,in use,,1,1,,0,0,0,,,,,,0,0,0,1",
        r#"finding,"'=A(""<b>"",1)",low,1,1,0,,,,,,,,,,,,"#,
        "finding,CVE-2099-0001,critical,1,0,1,,,,,,,,,,,,",
        "finding,END-OF-LIFE,critical,1,0,1,,,,,,,,,,,,",
        "repository,app,,3,0,,1,0,1,1,0,0,0,0,0,0,0,0",
        "repository,'007,,1,1,,0,0,0,0,0,0,1,0,0,0,0,0",
    ];
    let printed = cli(&registry, "vulnerabilities overview --csv").expect_exit(0);
    assert_eq!(Vec::from_iter(printed.stdout.lines()), csv);
    for path in [path, "/ui/vulnerabilities"] {
        let export = client.get(&format!("{path}?format=csv")).expect(200);
        assert_eq!(Vec::from_iter(text(&export).lines()), csv);
        assert!(export.header("content-type").starts_with("text/csv"));
    }
    let page = client.get("/ui/vulnerabilities").expect(200);
    assert!(text(&page).contains(CVE) && text(&page).contains("&#60;b&#62;"));

    for (query, total) in [
        ("severity=high", 2),
        ("in_use=true", 1),
        ("repository=no/**", 0),
    ] {
        assert_eq!(
            client.get(&format!("{path}?{query}")).json()["total_findings"],
            total
        );
    }
    for query in ["severity=bad", "limit=0", "limit=x", "format=xml"] {
        client.get(&format!("{path}?{query}")).expect(400);
    }
    assert_eq!(scan(&registry, "app:expired")["unsupported_os"], "debian 9");
    for page in ["", "?tab=vulnerabilities"] {
        let page = client.get(&format!("/ui/r/app:expired{page}"));
        assert!(text(&page).contains("Unsupported"));
        assert!(!text(&page).contains("None found") && !text(&page).contains("found no known"));
    }
}

#[test]
fn a_search_gives_no_all_clear_while_rescans_wait_or_have_failed() {
    let lab = Lab::new();
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    lab.write("release", "");
    for package in ["held", "clean"] {
        push(&registry.repository("app"), package);
        settled(&registry, &format!("app:{package}"));
    }
    let search = || cli(&registry, &format!("vulnerabilities search {CVE}")).stdout;
    assert!(search().starts_with("no scanned image is affected"));
    let unmatched = cli(
        &registry,
        &format!("vulnerabilities search {CVE} --repository ap"),
    );
    assert!(unmatched.stdout.starts_with("no image matches"));
    let page = registry
        .client()
        .get(&format!("/ui/vulnerabilities?q={CVE}&repository=ap"));
    assert!(text(&page).contains("No image matches"));

    std::fs::remove_file(lab.path("release")).unwrap();
    lab.publish(2, "held");
    lab.wait_for_scans(4);
    settled(&registry, "app:clean");
    assert!(search().starts_with(
        "none found so far\nnot checked against the current database, and possibly affected: 1 image\n"
    ));
    let page = registry
        .client()
        .get(&format!("/ui/vulnerabilities?q={CVE}"));
    assert!(text(&page).contains("None found so far"));
    assert!(text(&registry.client().get("/ui/r/app")).contains("Outdated"));
    lab.write("release", "");
    scan_when(&registry, "app:held", |it| it["is_outdated"] == false);
    let found = json(&registry, &format!("vulnerabilities search {CVE}"));
    assert_eq!([&found["total"], &found["outdated"]], [1, 0]);
}

#[test]
fn a_search_takes_aliases_and_packages_and_refuses_a_broken_id() {
    let lab = Lab::new();
    let finding = json!({"VulnerabilityID": CVE, "PkgName": "libssl3", "VendorIDs": ["DSA-1-1"]});
    lab.write("web.json", &json!([finding]).to_string());
    let registry = lab.registry();
    let _worker = lab.worker(&registry, &[]);
    push(&registry.repository("app"), "web");
    settled(&registry, "app:web");
    let search = |text: &str| json(&registry, &format!("vulnerabilities search {text}"));
    for text in ["dsa-1-1", "SSL", "CVE\u{2011}2099\u{2013}0001"] {
        assert_eq!(search(text)["total"], 1, "{text}");
    }
    assert_eq!(search("ssl")["images"][0]["packages"], json!(["libssl3"]));
    for text in [
        "CVE-2099",
        "CVE-2099-0001,CVE-2099-0002",
        "CVE2099-0001",
        "CVE-2099-0001.",
    ] {
        let refused = cli(&registry, &format!("vulnerabilities search {text}"));
        assert!(refused.stderr.contains("specify the ID"), "{text}");
    }
}
