//! Steps that the gate's tests share.

use std::fs;

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::fixture::Document;
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};
use tempfile::TempDir;

pub(super) use crate::policy::signatures::fixture::denied;

pub(super) const TOO_NEW: &str = "is too new";

pub(super) fn file(registry: &Registry, contents: impl AsRef<[u8]>) -> String {
    let path = registry.directory().join("input.yml");
    fs::write(&path, contents).expect("a writable directory");
    path.display().to_string()
}

pub(super) fn try_apply(registry: &Registry, contents: impl AsRef<[u8]>) -> CliOutput {
    run_cli(registry, &["policy", "apply", &file(registry, contents)])
}

#[track_caller]
pub(super) fn apply(registry: &Registry, policy: &Value) {
    try_apply(registry, policy.to_string()).expect_exit(0);
}

/// The images that `policy apply --dry-run` lists.
#[track_caller]
pub(super) fn dry_run(registry: &Registry, policy: &Value) -> Value {
    let path = file(registry, policy.to_string());
    run_cli_json(registry, &["policy", "apply", "--dry-run", &path])["denied_images"].take()
}

pub(super) fn blocking(digest: impl ToString) -> Value {
    json!({"blocklist": [{"digest": digest.to_string(), "reason": "compromised release"}]})
}

/// A document that requires three days in every repository.
pub(super) fn aging() -> Value {
    json!({"minimumage": [{"repositories": ["**"], "age": "72h"}]})
}

#[track_caller]
pub(super) fn report_in_use(registry: &Registry, manifest: &Document) {
    let path = file(registry, format!("app@{}", manifest.digest()));
    run_cli(registry, &["in-use", "report", "--source", "prod", &path]).expect_exit(0);
}

/// Enables access rules from the next start. Every user has the password `secret`.
pub(super) fn restrict(registry: &mut Registry, users: &[&str], rules: &Value) {
    let path = registry.directory().join("htpasswd");
    let hash = bcrypt::hash("secret", 4).expect("a hash");
    let lines = String::from_iter(users.iter().map(|user| format!("{user}:{hash}\n")));
    fs::write(&path, lines).expect("a writable directory");
    let auth = json!({"htpasswd": {"realm": "test", "path": path}});
    registry.variable("REGISTRY_AUTH", &auth.to_string());
    registry.variable("REGISTRY_ACCESS", &json!({"rules": rules}).to_string());
}

/// The value of `roadstead_gate_checks_total`.
#[track_caller]
pub(super) fn checks(registry: &Registry, check: &str, result: &str) -> u64 {
    let series = format!("roadstead_gate_checks_total{{check=\"{check}\",result=\"{result}\"}}");
    crate::exchange::mirror::scenario::metric(registry, &series)
}

/// The wall clock of a registry.
pub(crate) struct Clock(TempDir);

impl Clock {
    pub(crate) fn new() -> Self {
        let clock = Self(tempfile::tempdir().expect("a directory"));
        clock.set_hours(0);
        clock
    }

    pub(crate) fn setup(&self, setup: Setup) -> Setup {
        let file = self.0.path().join("clock");
        setup.variable("TZ", "UTC").with_clock(&file)
    }

    pub(crate) fn start(setup: Setup) -> (Self, Registry) {
        let clock = Self::new();
        let registry = Registry::start(clock.setup(setup));
        (clock, registry)
    }

    /// Sets the offset from the real time.
    pub(super) fn set_hours(&self, hours: u32) {
        self.set_time(&format!("+{hours}h"));
    }

    /// Stops the clock at a time in UTC. The registry reads the file whenever it needs the time.
    pub(crate) fn set_time(&self, time: &str) {
        let next = self.0.path().join("next");
        fs::write(&next, format!("{time}\n")).expect("a writable directory");
        fs::rename(next, self.0.path().join("clock")).expect("a writable directory");
    }
}
