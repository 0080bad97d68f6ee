//! Steps that write and check the state of several feature levels.

use std::fs;

use serde_json::{Value, json};

use crate::Registry;
use crate::cli::{run_cli, run_cli_json};

pub(super) const SCANNER_SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Runs a command whose arguments have no spaces, and returns its JSON output.
#[track_caller]
pub(super) fn cli(registry: &Registry, line: &str) -> Value {
    run_cli_json(registry, &Vec::from_iter(line.split(' ')))
}

/// Runs a command whose last argument is a file with `content`.
#[track_caller]
pub(super) fn run_with_file(registry: &Registry, line: &str, content: &str) {
    let file = registry.directory().join("input").display().to_string();
    fs::write(&file, content).expect("the file is writable");
    run_cli(registry, &Vec::from_iter(line.split(' ').chain([&*file]))).expect_exit(0);
}

/// Asserts that a command prints all of `words`.
#[track_caller]
pub(super) fn expect_words(registry: &Registry, command: &str, words: &[&str]) {
    let output = run_cli(registry, &Vec::from_iter(command.split(' '))).expect_exit(0);
    let is_complete = words.iter().all(|word| output.stdout.contains(word));
    assert!(is_complete, "{command} lacks one of {words:?}: {output:?}");
}

/// Returns a report of Trivy with one finding.
pub(super) fn trivy_report(finding: &Value) -> Value {
    json!({ "SchemaVersion": 2, "ArtifactName": "image", "Results": [{ "Vulnerabilities": [finding] }] })
}

/// Acts as a worker of `scanner` that finishes the scan of `image` with `report`.
pub(super) fn scan(registry: &Registry, image: &str, scanner: &str, report: &Value) {
    let scan = Scan {
        scanner,
        report,
        sbom: "",
        lacks_packages: false,
    };
    scan.submit(registry, image);
}

/// The result of a scan.
pub(super) struct Scan<'a> {
    pub(super) scanner: &'a str,
    pub(super) report: &'a Value,
    pub(super) sbom: &'a str,
    pub(super) lacks_packages: bool,
}

impl Scan<'_> {
    /// Requests a scan of `image`, and finishes it as a worker.
    pub(super) fn submit(&self, registry: &Registry, image: &str) {
        let call = |method, path: &str, body: &str| {
            let path = format!("/api/v1/scanner/{path}");
            let request = registry.client().request(method, &path);
            let request = request.header("authorization", &format!("Bearer {SCANNER_SECRET}"));
            request.body(body.to_owned()).send()
        };
        let scanner = self.scanner;
        let report = self.report.to_string();
        cli(registry, &format!("vulnerabilities scan {image}"));
        let lease = format!(
            "jobs?scanner={scanner}&database=1767225600000&lease_ms=60000&accepts_retry=true"
        );
        let job = call("POST", &lease, "").expect(200).json()["job"].take();
        let [repository, digest] =
            ["repository", "digest"].map(|it| job[it].as_str().expect("a job"));
        let mut finish = format!(
            "report?repository={repository}&digest={digest}&lease={}&report_bytes={}",
            job["lease"],
            report.len()
        );
        if self.lacks_packages {
            finish += "&lacks_packages=true";
        }
        call("PUT", &finish, &(report + self.sbom)).expect(204);
    }
}
