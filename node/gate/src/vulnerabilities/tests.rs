use serde_json::{Value, json};

use super::limits::{FIELD_CHARS_MAX, FINDINGS_MAX};
use super::*;

// Output of the real scanners, with the test databases of `tests/clients/scanners.py`.
const TRIVY: &str = include_str!("samples/trivy.json");
const GRYPE: &str = include_str!("samples/grype.json");

fn trivy(results: &Value) -> Result<Report, Notice> {
    let document = json!({"SchemaVersion": 2, "ArtifactName": "app", "Results": results});
    parse(document.to_string().as_bytes())
}

#[test]
fn reads_both_scanners() {
    for (sample, scanner) in [(TRIVY, "Trivy dev"), (GRYPE, "Grype 0.110.0")] {
        let report = parse(sample.as_bytes()).unwrap();
        assert_eq!(report.scanner, scanner);
        assert!(report.scanned_at.ends_with('Z'), "{report:?}");
        assert_eq!(
            (report.counts.high, report.counts.total(), report.omitted),
            (1, 1, 0)
        );
        let found = &report.findings[0];
        assert_eq!(
            [&found.id, &found.package, &found.installed, &found.fixed],
            ["CVE-2099-0001", "demo", "1.0-1", "1.1-1"]
        );
        assert!(!found.target.is_empty());
    }
}

#[test]
fn reads_files_saved_on_windows() {
    let text = format!("\u{feff}{}", TRIVY.replace('\n', "\r\n"));
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let expected = parse(TRIVY.as_bytes()).unwrap();
    assert_eq!(parse(text.as_bytes()).unwrap(), expected);
    assert_eq!(parse(&utf16).unwrap(), expected);
}

#[test]
fn clean_scans_have_no_findings() {
    for results in [
        json!(null),
        json!([{"Target": "a", "Vulnerabilities": null}, {}]),
    ] {
        assert_eq!(trivy(&results).unwrap().counts.total(), 0);
    }
    assert_eq!(
        parse(br#"{"matches":[],"descriptor":{}}"#)
            .unwrap()
            .counts
            .total(),
        0
    );
}

#[test]
fn other_documents_never_look_like_a_clean_scan() {
    for text in [
        "{}",
        r#"{"runs":[]}"#,
        r#"{"SchemaVersion":3,"ArtifactName":"a"}"#,
    ] {
        assert_eq!(parse(text.as_bytes()), Err(Notice::UnknownFormat), "{text}");
    }
    let deep = format!(r#"{{"a":{}"#, "[".repeat(100_000));
    for text in [
        "",
        "<html>",
        &TRIVY[..TRIVY.len() / 2],
        &deep,
        r#"{"matches":[{}]}"#,
    ] {
        assert!(matches!(
            parse(text.as_bytes()),
            Err(Notice::Malformed { .. })
        ));
    }
}

#[test]
fn long_reports_are_counted_in_full_and_list_the_most_severe() {
    let finding = |severity| json!({"VulnerabilityID": "CVE-1", "Severity": severity});
    let mut findings = vec![finding("LOW"); 3 * FINDINGS_MAX];
    findings.extend([finding("new"), finding("CRITICAL")]);
    let result = json!({"Vulnerabilities": findings});
    let report = trivy(&json!([result, result])).unwrap();
    assert_eq!(
        report.counts.by_severity().map(|(_, count)| count),
        [2, 0, 0, 6000, 2]
    );
    assert_eq!(
        (report.findings.len(), report.omitted),
        (FINDINGS_MAX, 5004)
    );
    assert_eq!(report.findings[1].severity, Severity::Critical);
}

#[test]
fn fields_are_bounded_and_links_are_http() {
    let report = trivy(&json!([{"Vulnerabilities": [
        {"VulnerabilityID": "a\nb", "Title": "é".repeat(9999), "PrimaryURL": " javascript:alert(1)"},
        {"VulnerabilityID": "c", "PrimaryURL": "https://example.com/c"},
    ]}]));
    let findings = report.unwrap().findings;
    assert_eq!(findings[0].id, "a b");
    assert_eq!(findings[0].title.chars().count(), FIELD_CHARS_MAX + 1);
    assert_eq!(findings[0].url, None);
    assert_eq!(findings[1].url.as_deref(), Some("https://example.com/c"));
}

fn grype(document: &Value) -> Report {
    let mut document = document.clone();
    document["descriptor"] = json!({});
    parse(document.to_string().as_bytes()).unwrap()
}

#[test]
fn each_cve_of_an_advisory_is_a_finding() {
    let found = |id: &str, related: Value, advisories: Value| {
        let vulnerability = json!({"id": id, "severity": "Medium", "advisories": advisories});
        let matched = json!({
            "vulnerability": vulnerability, "relatedVulnerabilities": related, "artifact": {},
        });
        let findings = grype(&json!({"matches": [matched]})).findings.into_iter();
        Vec::from_iter(findings.map(|it| format!("{} {:?} {:?}", it.id, it.severity, it.aliases)))
    };
    let related = json!([
        {"id": "CVE-2099-0001", "severity": "Unknown"},
        {"id": "CVE-2099-0002", "severity": "Critical"},
    ]);
    assert_eq!(
        found("GHSA-a", related, json!(null)),
        [
            r#"CVE-2099-0002 Critical ["GHSA-a"]"#,
            r#"CVE-2099-0001 Medium ["GHSA-a"]"#
        ]
    );
    let general = json!([{"id": "CVE-2099-0002", "severity": "Critical"}]);
    assert_eq!(
        found(
            "CVE-2099-0002",
            general,
            json!([{"id": "DSA-1-1"}, {"id": ""}])
        ),
        [r#"CVE-2099-0002 Medium ["DSA-1-1"]"#]
    );
    assert_eq!(found("GHSA-a", json!([]), json!([])), ["GHSA-a Medium []"]);
}

#[test]
fn only_a_release_that_has_expired_is_past_its_end_of_life() {
    for (system, expected) in [
        (json!({"Family": "debian", "Name": "9", "EOSL": true}), true),
        (json!({"Family": "debian", "Name": "forky/sid"}), false),
        (json!({"Family": "fedora", "Name": "44"}), false),
    ] {
        let document = json!({"SchemaVersion": 2, "ArtifactName": "a", "Metadata": {"OS": system}});
        let report = parse(document.to_string().as_bytes()).unwrap();
        assert_eq!(report.is_end_of_life, expected, "{system}");
    }
    for (version, expected) in [("16.04", true), ("", false)] {
        let document = json!({
            "matches": [], "distro": {"name": "ubuntu", "version": version},
            "alertsByPackage": [{"alerts": [{"type": "distro-eol"}]}],
        });
        assert_eq!(grype(&document).is_end_of_life, expected, "{version}");
    }
}

#[test]
fn an_operating_system_without_current_data_is_unsupported() {
    let of = |system: Value| {
        let document = json!({"SchemaVersion": 2, "ArtifactName": "a", "Metadata": {"OS": system}});
        parse(document.to_string().as_bytes())
            .unwrap()
            .unsupported_os
    };
    assert_eq!(of(json!({"Family": "debian", "Name": "13"})), None);
    assert!(of(json!({"Family": "debian", "Name": "forky/sid"})).is_some());
    assert_eq!(
        of(json!({"Family": "debian", "Name": "9", "EOSL": true})).unwrap(),
        "debian 9"
    );
    assert_eq!(
        of(json!({"Family": "fedora", "Name": "44"})).unwrap(),
        "fedora 44"
    );
    assert_eq!(of(json!({"Family": "none"})).unwrap(), "unknown");
    let mut document = json!({"matches": [], "distro": {"name": "debian", "version": "9"}});
    assert_eq!(grype(&document).unsupported_os, None);
    document["alertsByPackage"] = json!([{"package": {}, "alerts": [{"type": "distro-eol"}]}]);
    assert_eq!(grype(&document).unsupported_os.unwrap(), "debian 9");
}
