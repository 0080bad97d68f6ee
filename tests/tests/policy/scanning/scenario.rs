//! A registry that admits scanners, workers with a fake Trivy, and images for it.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::fixture::{self, CONFIG, Document, LAYER, descriptor};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Repository, Setup, process};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

pub(crate) const SECRET: &str = "0123456789abcdef0123456789abcdef";
pub(crate) const SECRET_FILE: &str = "REGISTRY_SCANNING_SECRETFILE";
pub(crate) const CVE: &str = "CVE-2099-0001";
pub(crate) const PROGRAM: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/policy/scanning/trivy");

/// The secret, and the files of the fake Trivy. The package `vulnerable` has one critical finding.
pub(crate) struct Lab(TempDir);

impl Lab {
    pub(crate) fn new() -> Self {
        let lab = Self(TempDir::new().expect("a directory"));
        lab.write("secret", &format!("\u{feff}{SECRET}\r\n"));
        lab.write("scans", "");
        lab.publish(1, "vulnerable");
        lab
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Replaces a file atomically, and returns its path.
    pub(crate) fn write(&self, name: &str, content: &str) -> String {
        fs::write(self.path("new"), content).expect("a writable file");
        fs::rename(self.path("new"), self.path(name)).expect("a writable directory");
        self.path(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Publishes the database of a day, in which `package` has become vulnerable.
    pub(crate) fn publish(&self, day: u8, package: &str) {
        let finding = json!([{
            "VulnerabilityID": CVE, "Severity": "CRITICAL", "PkgName": package, "FixedVersion": "2",
        }]);
        self.write(&format!("{package}.json"), &finding.to_string());
        self.write("built", &format!("2026-01-{day:02}T00:00:00Z"));
    }

    /// Waits until the fake has begun `count` scans, and returns their packages.
    pub(crate) fn wait_for_scans(&self, count: usize) -> Vec<String> {
        until("the scans have begun", LONG, || {
            let scans = Vec::from_iter(self.read("scans").lines().map(str::to_owned));
            Some(scans).filter(|it| it.len() >= count)
        })
    }

    pub(crate) fn setup(&self) -> Setup {
        let setup = Setup::default().with_debug();
        let setup = setup.variable("ROADSTEAD_SCAN_DATABASE_AGE_MS", &u64::MAX.to_string());
        setup.variable(SECRET_FILE, &self.path("secret"))
    }

    pub(crate) fn registry(&self) -> Registry {
        Registry::start(self.setup())
    }

    pub(crate) fn worker(&self, registry: &Registry, options: &[&str]) -> Worker {
        let log = PathBuf::from(self.path("worker.log"));
        let output = fs::File::options().create(true).append(true).open(log);
        let has_interval = options
            .iter()
            .any(|option| option.starts_with("--update-interval"));
        let mut command = process::command();
        command
            .args(["scanner", "--offline", "--program", PROGRAM])
            .arg(format!("--registry=http://{}", registry.address()))
            .args(options)
            .args((!has_interval).then_some("--update-interval=200ms"))
            .env("ROADSTEAD_SCANNER_SECRET_FILE", self.path("secret"))
            .env("ROADSTEAD_SCANNER_OUTPUT_BYTES", (40 << 20).to_string())
            .env("FAKE_TRIVY", self.0.path())
            .env("TMPDIR", self.0.path())
            .env("PATH", std::env::var_os("PATH").expect("a PATH"))
            .stdout(Stdio::null())
            .stderr(output.expect("a writable file"));
        Worker(command.spawn().expect("the binary can be started"))
    }
}

/// A running `roadstead scanner`, which stops gracefully when it is dropped.
pub(crate) struct Worker(Child);

impl Worker {
    pub(crate) fn kill(mut self) {
        self.0.kill().expect("a running worker");
        self.0.wait().expect("a child");
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
            let _ = self.0.wait();
        }
    }
}

/// Uploads the blobs of an image whose layer names `package`, and returns its manifest.
pub(crate) fn image(repository: &Repository, package: &str) -> Document {
    let (config, layer) = (br#"{"os":"linux"}"#, format!("{package}\n"));
    repository.push_blob(config);
    repository.push_blob(layer.as_bytes());
    fixture::image(
        &descriptor(CONFIG, config),
        &[descriptor(LAYER, layer.as_bytes())],
    )
}

/// Uploads a real archive in which the fake finds `package`, and returns its descriptor.
pub(crate) fn archive(repository: &Repository, package: &str, media_type: &str) -> Value {
    let mut header = format!(
        "{:\0<124}{:\0<24}{:8}{:\0<356}",
        format!("{package}\n"),
        "0",
        "",
        ""
    );
    let sum: u32 = header.bytes().map(u32::from).sum();
    header.replace_range(148..155, &format!("{sum:06o}\0"));
    repository.push_blob(header.as_bytes());
    descriptor(media_type, header.as_bytes())
}

pub(crate) fn put(repository: &Repository, tag: &str, manifest: Document) -> Document {
    repository.put_manifest(tag, &manifest).expect(201);
    manifest
}

/// Pushes an image of `package`, with that name as its tag.
pub(crate) fn push(repository: &Repository, package: &str) -> Document {
    put(repository, package, image(repository, package))
}

/// Pushes an image of `package` whose layer has one file, with a name that ends in `file`.
pub(crate) fn push_with_file(repository: &Repository, package: &str, file: &str) {
    let layer = archive(repository, &format!("{package}\n{file}"), LAYER);
    let manifest = image(repository, package).with("layers", json!([layer]));
    put(repository, package, manifest);
}

/// Runs a command whose arguments have no spaces.
pub(crate) fn cli(registry: &Registry, line: &str) -> CliOutput {
    run_cli(registry, &Vec::from_iter(line.split(' ')))
}

#[track_caller]
pub(crate) fn json(registry: &Registry, line: &str) -> Value {
    run_cli_json(registry, &Vec::from_iter(line.split(' ')))
}

pub(crate) fn scan(registry: &Registry, image: &str) -> Value {
    json(registry, &format!("vulnerabilities status {image}"))["scans"][0].take()
}

/// Waits until the scan of an image satisfies a condition, and returns it.
#[track_caller]
pub(crate) fn scan_when(registry: &Registry, image: &str, holds: impl Fn(&Value) -> bool) -> Value {
    until(&format!("{image} is scanned as expected"), LONG, || {
        Some(scan(registry, image)).filter(&holds)
    })
}

/// Waits until no scan of an image is pending, and returns the last one.
#[track_caller]
pub(crate) fn settled(registry: &Registry, image: &str) -> Value {
    scan_when(registry, image, |it| it["is_pending"] == false)
}

/// The digests of a manifest's referrers, in order.
pub(crate) fn referrers(repository: &Repository, subject: &Document) -> Vec<String> {
    let list = repository
        .referrers(&subject.digest(), "")
        .expect(200)
        .json();
    let list = list["manifests"].as_array().expect("a list").iter();
    Vec::from_iter(list.map(|it| it["digest"].as_str().expect("a digest").to_owned()))
}

/// The digests of a scan's report and SBOM, in order.
pub(crate) fn files(scan: &Value) -> Vec<String> {
    let mut files = ["report", "sbom"].map(|it| scan[it].as_str().expect("a digest").to_owned());
    files.sort();
    files.into()
}
