//! Fuzz checks of scan reports.

use roadstead_fuzzing::{Parser, accepted, samples};

use super::limits::{FIELD_CHARS_MAX, FINDINGS_MAX};
use super::{Finding, parse};

roadstead_fuzzing::parsers! {
    fuzz_reports: REPORTS,
}

const REPORTS: Parser = Parser {
    seeds: || {
        samples(&[
            include_str!("samples/trivy.json"),
            include_str!("samples/grype.json"),
            r#"{"SchemaVersion":2,"ArtifactName":"a","CreatedAt":"2020-01-01T00:00:00+01:00",
            "Results":[{"Vulnerabilities":[{"VulnerabilityID":"b","Severity":"LOW"},
            {"VulnerabilityID":"c","PrimaryURL":"https://a.test/c"}]}]}"#,
            r#"{"descriptor":{},"matches":[{"artifact":{},
            "vulnerability":{"id":"a","severity":"Critical","fix":{"versions":["1","2"]}}}]}"#,
        ])
    },
    check: |input| {
        let Some(report) = accepted(parse(input)) else {
            return false;
        };
        assert!(report.findings.len() <= FINDINGS_MAX && report.findings.is_sorted());
        assert_eq!(
            report.findings.len() as u64 + report.omitted,
            report.counts.total()
        );
        for (severity, count) in report.counts.by_severity() {
            let listed = report.findings.iter().filter(|it| it.severity == severity);
            assert!(listed.count() as u64 == count || report.omitted > 0);
        }
        assert!(!report.scanner.contains(char::is_control));
        report.findings.iter().for_each(assert_displayable);
        true
    },
};

fn assert_displayable(finding: &Finding) {
    let Finding {
        severity: _,
        id,
        package,
        installed,
        fixed,
        title,
        target,
        url,
        aliases,
    } = finding;
    for text in [id, package, installed, fixed, title, target]
        .into_iter()
        .chain(aliases)
    {
        assert!(text.chars().count() <= FIELD_CHARS_MAX + 1 && !text.contains(char::is_control));
    }
    if let Some(url) = url {
        assert!(url.starts_with("https://") || url.starts_with("http://"));
        assert!(url.bytes().all(|byte| byte.is_ascii_graphic()));
    }
}
