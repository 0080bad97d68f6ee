//! The cache and replication scenarios that every kind of remote registry must pass.

use roadstead_tests::cli::{run_cli, run_cli_events};
use roadstead_tests::client::Image;
use roadstead_tests::fixture::{self, Document, digest};
use roadstead_tests::{Client, Registry, Repository, Setup};
use serde_json::{Value, json};

use super::profiles::{self, FORBIDDEN, Profile, Quirk, Simulation};
use super::scenario::{
    RULES, attach, cache_of, eventually, has, note, pull, push_index, put, replicating,
    signature_tag, site, status, tags,
};

/// A registry under test.
pub(super) struct Remote {
    pub(super) url: String,
    /// Direct access to its content.
    pub(super) store: Client,
    pub(super) profile: Profile,
}

impl Remote {
    fn has(&self, quirk: Quirk) -> bool {
        self.profile.contains(&quirk)
    }

    fn has_referrers_api(&self) -> bool {
        let mut quirks = self.profile.iter();
        !quirks.any(|it| matches!(it, Quirk::Referrers(_)))
    }

    fn rule(&self, direction: &str, repositories: &[&str]) -> Value {
        json!({
            "name": direction, "direction": direction, "url": self.url, "delete": true,
            "username": "user", "password": "hunter2", "repositories": repositories,
            "manual": direction == "pull",
        })
    }
}

fn fallback_tag(subject: &Document) -> String {
    format!("sha256-{}", subject.digest().hex())
}

/// An index of two images, with a referrer and a cosign signature.
struct Release {
    index: Document,
    images: [Image; 2],
    referrer: Image,
    signature: Image,
}

impl Release {
    fn push(repository: &Repository, needs_fallback_tag: bool) -> Self {
        let (index, images) = push_index(repository, "v1");
        let referrer = attach(repository, &index, 1);
        if needs_fallback_tag {
            let list = fixture::index(&[referrer.manifest.descriptor()]);
            put(repository, &fallback_tag(&index), list);
        }
        Self {
            signature: repository.push_image(&signature_tag(&index), 2),
            index,
            images,
            referrer,
        }
    }

    #[track_caller]
    fn is_in(&self, repository: &Repository, has_referrers_api: bool) {
        has(repository, "v1", &self.index);
        let signature = &self.signature;
        has(repository, signature_tag(&self.index), &signature.manifest);
        for image in self.images.iter().chain([&self.referrer, signature]) {
            pull(repository, image);
        }
        let list = match has_referrers_api {
            true => repository.referrers(&self.index.digest(), ""),
            false => repository.get_manifest(fallback_tag(&self.index)),
        };
        assert_eq!(
            list.expect(200).json()["manifests"][0]["digest"],
            self.referrer.manifest.digest().as_str()
        );
    }
}

/// Runs every scenario on one node, which has the remote as its upstream and in two rules.
pub(super) fn scenarios(remote: &Remote) {
    let source = remote.store.repository("org/app");
    let release = Release::push(&source, !remote.has_referrers_api());
    let pulled = if remote.has(Quirk::NoCatalog) {
        "org/app"
    } else {
        "org/*"
    };
    let rules = json!([
        remote.rule("push", &["out/*"]),
        remote.rule("pull", &[pulled])
    ]);
    let upstreams = json!([
        { "prefix": "up", "remoteurl": remote.url, "username": "user", "password": "hunter2" }
    ]);
    let node = Registry::start(
        Setup::default()
            .with("proxy", &format!("upstreams: {upstreams}"))
            .variable(RULES, &rules.to_string()),
    );
    cache_scenario(&node, &source, &release);
    pull_scenario(&node, &source, &release);
    push_scenario(&node, remote);
}

fn cache_scenario(node: &Registry, source: &Repository, release: &Release) {
    let app = node.repository("up/org/app");
    let image = &release.images[0];
    let head = app.head_blob(&digest(&image.layers[0])).expect(200);
    assert_eq!(head.header("content-length"), "2000");
    release.is_in(&app, true);
    // Distribution 2 does not sort its tags.
    let mut expected: Vec<String> = serde_json::from_value(tags(source)).expect("tags");
    expected.sort();
    assert_eq!(tags(&app), json!(expected));
    let none = app.referrers(&image.manifest.digest(), "").expect(200);
    assert_eq!(none.json()["manifests"], json!([]));
    app.get_manifest(signature_tag(&image.manifest)).expect(404);
    app.get_manifest("absent").expect(404);
    app.get_blob(&digest(b"absent")).expect(404);
    let forbidden = node.repository(&format!("up/{FORBIDDEN}app"));
    forbidden.get_manifest("v1").expect(404);
    for text in ["one", "two"] {
        has(&app, "moving", &put(source, "moving", note(text)));
    }
}

fn pull_scenario(node: &Registry, source: &Repository, release: &Release) {
    let run = || run_cli_events(node, &["replication", "run", "pull"]);
    let copy = node.repository("org/app");
    assert!(!run().is_empty());
    release.is_in(&copy, true);
    has(&copy, "moving", &note("two"));
    assert_eq!(run(), [] as [Value; 0]);
    source.delete_manifest(note("two").digest()).expect(202);
    run();
    copy.get_manifest("moving").expect(404);
}

fn push_scenario(node: &Registry, remote: &Remote) {
    let (app, copy) = (
        node.repository("out/app"),
        remote.store.repository("out/app"),
    );
    let release = Release::push(&app, false);
    put(&app, "doomed", note("doomed"));
    eventually("the last tag arrives", || {
        copy.head_manifest("doomed").status == 200
    });
    release.is_in(&copy, remote.has_referrers_api());
    app.delete_manifest("doomed").expect(202);
    eventually("the tag is deleted", || {
        copy.head_manifest("doomed").status == 404
    });
    has(&copy, "v1", &release.index);
}

fn simulate(profile: Profile) {
    let store = site();
    let simulation = Simulation::start(profile, &store.address());
    scenarios(&Remote {
        url: simulation.url(),
        store: store.client(),
        profile,
    });
    a_forbidden_repository_fails_alone(&simulation, &store);
}

fn a_forbidden_repository_fails_alone(simulation: &Simulation, store: &Registry) {
    let login = json!({ "username": "user", "password": "hunter2" });
    let node = replicating("push", &simulation.url(), login);
    let forbidden = format!("{FORBIDDEN}app");
    node.repository(&forbidden).push_image("v1", 3);
    let image = node.repository("permitted/app").push_image("v1", 4);
    status(&node, |it| {
        it["backlog"] == 0 && it["last_error"].to_string().contains(&forbidden)
    });
    pull(&store.repository("permitted/app"), &image);
    let report = run_cli(&node, &["replication", "run"])
        .expect_exit(1)
        .stdout;
    assert!(report.contains(&format!("fail {forbidden}:v1")), "{report}");
}

#[test]
fn docker_hub() {
    simulate(profiles::DOCKER_HUB);
}

#[test]
fn ecr() {
    simulate(profiles::ECR);
}

#[test]
fn ecr_public() {
    simulate(profiles::ECR_PUBLIC);
}

#[test]
fn ghcr() {
    simulate(profiles::GHCR);
}

#[test]
fn harbor() {
    simulate(profiles::HARBOR);
}

#[test]
fn quay() {
    simulate(profiles::QUAY);
}

#[test]
fn nexus() {
    simulate(profiles::NEXUS);
}

#[test]
fn artifactory() {
    simulate(profiles::ARTIFACTORY);
}

/// Such a registry can hold neither an index nor a referrer, so the shared scenarios do not apply.
#[test]
fn a_manifest_that_is_served_only_by_tag_is_cached_and_copied() {
    let store = site();
    let image = store.repository("app").push_image("v1", 1);
    let remote = Simulation::start(profiles::OLLAMA, &store.address());
    let cache = cache_of(&remote.url(), "username: user\npassword: hunter2");
    let rule = json!({ "username": "user", "password": "hunter2", "manual": true });
    let target = replicating("pull", &remote.url(), rule);
    run_cli(&target, &["replication", "run"]).expect_exit(0);
    for node in [cache, target] {
        has(&node.repository("app"), "v1", &image.manifest);
        pull(&node.repository("app"), &image);
    }
}
