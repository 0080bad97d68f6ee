//! Pushes that outlast the ID token of their CI job.

use std::cell::Cell;
use std::fs;

use jsonwebtoken::get_current_timestamp;
use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::digest;
use roadstead_tests::visitor::exchange;
use roadstead_tests::{Client, Group, Registry, Setup};
use serde_json::json;
use tempfile::TempDir;

use super::fixture::{basic, client};
use super::token_server::Signer;

/// The issuer of ID tokens, and the clock of its registries.
struct World {
    signer: Signer,
    directory: TempDir,
    minutes: Cell<u64>,
}

impl World {
    fn new() -> Self {
        let world = Self {
            signer: Signer::root(),
            directory: tempfile::tempdir().expect("a directory"),
            minutes: Cell::new(0),
        };
        let mut key = world.signer.jwk();
        key["kid"] = world.signer.thumbprint().into();
        world.write("jwks", &json!({ "keys": [key] }).to_string());
        world.advance(0);
        world
    }

    /// Replaces a file in one step.
    fn write(&self, name: &str, contents: &str) {
        let [draft, file] = ["draft", name].map(|name| self.directory.path().join(name));
        fs::write(&draft, contents).expect("a writable directory");
        fs::rename(draft, file).expect("a writable directory");
    }

    fn advance(&self, minutes: u64) {
        self.minutes.set(self.minutes.get() + minutes);
        self.write("clock", &format!("+{}m", self.minutes.get()));
    }

    fn configure(&self, setup: Setup) -> Setup {
        let [jwks, clock] = ["jwks", "clock"].map(|name| self.directory.path().join(name));
        let issuer = json!({ "name": "ci", "issuer": "https://localhost", "audience": "registry", "jwks": jwks });
        let rule = "{repositories: ['**'], actions: [push, delete], groups: ['workload:ci:jobs']}";
        setup
            .with("auth", &format!("workloads: [{issuer}]"))
            .with("access", &format!("rules: [{rule}]"))
            .with_clock(&clock)
    }

    /// Issues an ID token that lasts five minutes.
    fn token(&self, subject: &str, job: u64) -> String {
        let now = get_current_timestamp() + self.minutes.get() * 60;
        let signed = self.signer.sign(&json!({
            "iss": "https://localhost", "aud": "registry", "iat": now, "exp": now + 300,
            "sub": subject, "jti": job, "groups": ["jobs"],
        }));
        signed.trim_start_matches("Bearer ").to_owned()
    }
}

/// Exchanges an ID token for a registry token for `team/app`, as Docker does.
fn log_in(registry: &Registry, token: &str) -> Client {
    let issued = exchange(registry, "token", token).expect(200).json();
    client(
        registry,
        &format!("Bearer {}", issued["token"].as_str().expect("a token")),
    )
}

#[track_caller]
fn expect_refusal(registry: &Registry, token: &str, reason: &str) {
    let refusal = exchange(registry, "token", token).expect_error(401, "UNAUTHORIZED");
    refusal.mentions(reason);
}

#[test]
fn an_expired_token_finishes_its_push_for_six_hours_and_does_nothing_else() {
    let world = World::new();
    let mut registry = Registry::start(world.configure(Setup::default()));
    let [token, idle, other] = [1, 2, 3].map(|job| world.token("main", job));
    let bank = client(&registry, &basic("token", &other)).repository("bank/app");
    let private = bank.push_blob(b"private");
    let mut upload = log_in(&registry, &token)
        .repository("team/app")
        .start_upload();
    upload.patch(b"first").expect(202);

    world.advance(60);
    upload.patch(b"second").expect(401);
    let renewed = log_in(&registry, &token);
    let layer = digest(b"firstsecond");
    upload
        .through(&renewed)
        .put(layer.as_str(), b"second")
        .expect(201);
    for session in [renewed, client(&registry, &basic("token", &token))] {
        let app = session.repository("team/app");
        app.head_blob(&layer).expect(200);
        app.push_image("v1", 1);
        app.head_manifest("v1").expect(200);
        let mount = format!("blobs/uploads/?mount={private}&from=bank/app");
        app.request("POST", &mount).send().expect(202);
        for refused in [
            app.get_manifest("v1"),
            app.get_blob(&layer),
            app.tags(""),
            app.delete_manifest("v1"),
            session.get("/v2/"),
            session.get("/v2/_catalog"),
            session.get("/api/v1/repositories"),
            session.repository("bank/app").head_blob(&private),
            session
                .request("POST", "/v2/team/web/blobs/uploads/")
                .send(),
        ] {
            refused.expect(401);
        }
    }
    expect_refusal(&registry, &idle, "expired");
    expect_refusal(&registry, &other, "expired");

    registry.restart();
    world.advance(290);
    log_in(&registry, &token)
        .repository("team/app")
        .push_image("v2", 2);
    world.advance(16);
    expect_refusal(&registry, &token, "expired");
}

#[test]
fn revoking_a_workload_ends_its_pushes_but_not_its_later_jobs() {
    let world = World::new();
    let registry = Registry::start(world.configure(Setup::default()));
    let revoke = |whom: &str| run_cli(&registry, &["user", "revoke", whom, "--yes"]).expect_exit(0);
    let begin = |token: &str| {
        log_in(&registry, token)
            .repository("team/app")
            .start_upload()
    };
    let [main, late, fork] =
        [("main", 1), ("main", 2), ("fork", 3)].map(|it| world.token(it.0, it.1));
    begin(&main);
    begin(&fork);
    revoke("workload:ci:main");
    begin(&late);
    world.advance(10);
    expect_refusal(&registry, &main, "revoked");
    expect_refusal(&registry, &late, "revoked");

    let running = begin(&fork);
    revoke("--prefix=workload:other:");
    running.request("GET").send().expect(204);
    revoke("--all");
    running.request("GET").send().expect(401);

    world.advance(1);
    let next = world.token("main", 4);
    begin(&next);
    world.advance(10);
    begin(&next);
}

#[test]
fn any_node_lets_the_push_finish() {
    let world = World::new();
    let mut group = Group::prepare_each(3, |_, setup| world.configure(setup));
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    let token = world.token("main", 1);
    log_in(&group.nodes[0], &token)
        .repository("team/app")
        .push_blob(b"layer");
    world.advance(10);
    for node in &group.nodes {
        log_in(node, &token)
            .repository("team/app")
            .push_image("v1", 1);
    }
}
