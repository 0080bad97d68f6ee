//! The gate's sections of the policy document, and the dry run.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::fixture::unknown;
use serde_json::json;

use super::fixture::*;
use crate::exchange::mirror::scenario::{has, push_index, site};
use crate::policy::signatures::fixture::{key, rule};

#[test]
fn the_sections_survive_show_and_apply() {
    let (registry, digest) = (site(), unknown(1));
    let text = format!(
        "\u{feff}vulnerabilities:
  - repositories: [\"prod/**\"]
    deny: CRITICAL
    fixable: true
    inuse: allow
    allow:
      - {{ id: CVE-2099-0001, until: 2027-03-01, reason: 'not \"reachable\": #1' }}
      - {{ id: GHSA-x, until: 2027-03-01T10:00:00+02:00 }}
blocklist:
  - digest: {digest}
    mode: audit
    reason: |
      compromised
      release
minimumage:
  - {{ repositories: [\"docker.io/**\"], age: 3d, exempt: [robot+mirror] }}
"
    );
    try_apply(&registry, text.replace('\n', "\r\n")).expect_exit(0);
    let allow = json!([
        {"id": "CVE-2099-0001", "until": "2027-03-01", "reason": "not \"reachable\": #1"},
        {"id": "GHSA-x", "until": "2027-03-01T08:00:00Z"},
    ]);
    let expected = json!({
        "vulnerabilities": [{
            "repositories": ["prod/**"], "deny": "critical", "fixable": true, "inuse": "allow",
            "unscanned": "deny", "allow": allow,
        }],
        "blocklist": [{"digest": digest, "mode": "audit", "reason": "compromised release"}],
        "minimumage": [{"repositories": ["docker.io/**"], "age": "72h", "exempt": ["robot+mirror"]}],
    });
    assert_eq!(
        run_cli_json(&registry, &["policy", "show"])["policy"],
        expected
    );
    let shown = run_cli(&registry, &["policy", "show"])
        .expect_exit(0)
        .stdout;
    assert!(
        try_apply(&registry, shown)
            .expect_exit(0)
            .stdout
            .contains("unchanged")
    );
}

#[test]
fn mistakes_are_reported_with_their_line() {
    let (registry, digest) = (site(), unknown(1));
    let (scan, age) = ("vulnerabilities", "minimumage");
    for (section, rule, words) in [
        (scan, "repositories: [a]", "deny is missing"),
        (scan, "deny: low", "repositories is missing"),
        (scan, "repositories: [a], deny: severe", "critical, high"),
        (
            scan,
            "repositories: [a], deny: low, unscanned: true",
            "deny or allow",
        ),
        (
            scan,
            "repositories: [a], deny: low, allow: [{id: a}]",
            "until is missing",
        ),
        (
            scan,
            "repositories: [a], deny: low, allow: [{id: a, until: 01/03/2027}]",
            "a date",
        ),
        (
            scan,
            "repositories: [a], deny: low, allow: [{id: a, until: 27-03-01}]",
            "a date",
        ),
        (
            scan,
            "repositories: [a], deny: low, allow: [{id: 'CVE-*', until: 2027-03-01}]",
            "wildcards",
        ),
        ("blocklist", "reason: a", "digest is missing"),
        ("blocklist", "digest: 'sha256:abc'", "digest"),
        (
            "blocklist",
            format!("digest: '{digest}', repositories: []").as_str(),
            "repositories has no value",
        ),
        (
            "blocklist",
            format!("digest: '{digest}', exempt: [a]").as_str(),
            "not a known key",
        ),
        (age, "repositories: [a], age: 72", "a duration"),
        (age, "repositories: [a], age: 0s", "more than zero"),
        (
            age,
            "repositories: [a], age: 1h, mode: warn",
            "enforce or audit",
        ),
    ] {
        try_apply(&registry, format!("{section}:\n  - {{ {rule} }}\n"))
            .expect_failure(3, &["input.yml:2", words]);
    }
    assert_eq!(run_cli_json(&registry, &["policy", "show"])["revision"], 0);
}

#[test]
fn a_dry_run_lists_what_would_be_denied_and_changes_nothing() {
    let registry = site();
    let [app, other] = ["prod/app", "dev/app"].map(|name| registry.repository(name));
    let (index, [platform, _]) = push_index(&app, "multi");
    let running = app.push_image("running", 1).manifest;
    other.push_image("v1", 2);
    report_in_use(&registry, &running);

    let listed = dry_run(&registry, &blocking(platform.manifest.digest()));
    let reason = format!(
        "contains {}, which is blocked: compromised release",
        platform.manifest.digest()
    );
    let expected = json!([{
        "repository": "prod/app", "digest": index.digest(), "tags": ["multi"], "in_use_by": [],
        "violations": [{"check": "blocklist", "result": "denied", "reason": reason,
            "remedy": "Use another image, or ask the owner of the policy to remove the entry."}],
    }]);
    assert_eq!(listed, expected);

    let mut policy = json!({"minimumage": [{"repositories": ["prod/**"], "age": "1h"}]});
    let path = file(&registry, policy.to_string());
    let text = run_cli(&registry, &["policy", "apply", "--dry-run", &path])
        .expect_exit(0)
        .stdout;
    let first = format!("prod/app@{} (running), in use by prod", running.digest());
    assert_eq!(text.lines().nth(1), Some(first.as_str()), "{text}");
    assert!(text.contains("would refuse 2 images (1 in use)"), "{text}");

    policy["minimumage"][0]["inuse"] = json!("allow");
    policy["minimumage"][0]["mode"] = json!("audit");
    let listed = dry_run(&registry, &policy);
    assert_eq!(listed.as_array().map(Vec::len), Some(1), "{listed}");
    assert_eq!(listed[0]["violations"][0]["result"], "audited");

    let listed = dry_run(&registry, &json!({"signatures": [rule(&key())]}));
    assert_eq!(listed[1]["violations"][0]["check"], "signatures");
    has(&app, "multi", &index);
    assert_eq!(checks(&registry, "blocklist", "denied"), 0);
}

#[test]
fn a_dry_run_reads_every_page() {
    let registry = site();
    let client = registry.client().with_keep_alive();
    let app = client.repository("app");
    for number in 0..300 {
        let manifest = crate::exchange::mirror::scenario::note(&number.to_string());
        app.put_manifest(format!("v{number}"), &manifest)
            .expect(201);
        let repository = client.repository(&format!("many/{number}"));
        repository.put_manifest("v1", &manifest).expect(201);
    }
    assert_eq!(
        dry_run(&registry, &aging()).as_array().map(Vec::len),
        Some(600)
    );
}
