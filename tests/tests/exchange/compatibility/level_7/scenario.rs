//! What the writer of the level-7 registries and the tests that open them have in common.
//!
//! Rules and webhooks name hosts below `.invalid`, because a stored port would belong to another
//! process later. [`route`] sends their requests to a server of the test.

use std::collections::BTreeMap;
use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::header::{AUTHORIZATION, HeaderMap};
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::client::Image;
use roadstead_tests::fixture::{self, CONFIG, Document, LAYER};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::release::{PASSWORD, Release};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Registry, Repository, Response, Setup};
use serde_json::{Value, json};

/// The release that wrote the registries.
pub(crate) const RELEASE: Release = Release {
    commit: "81117fd2",
    level: 7,
};

/// The directory of the fixture that has a subdirectory for each registry.
pub(crate) const DIRECTORY: &str = "level-7";

/// The file of `east` with the Unix time at which its usage was recorded.
pub(crate) const USAGE_TIME: &str = "usage-time";

/// The file of `restored` with the user name and the secret of each caller.
pub(crate) const CALLERS: &str = "callers.json";

/// The file of `restored` with the result of [`access`] before the review was accepted.
pub(crate) const PENDING: &str = "pending.json";

/// The file of `restored` with the result of [`access`] after the review was accepted.
pub(crate) const ACCEPTED: &str = "accepted.json";

/// The repositories of `restored`. Each has the image of seed 1 as `v1`.
pub(crate) const REPOSITORIES: [&str; 8] = [
    "docs/app",
    "docs/draft/app",
    "prod/app",
    "release/app",
    "shop/sdk/app",
    "shop/web",
    "vault/app",
    "wiki/app",
];

/// Returns the settings of a registry in which `root` is the administrator.
pub(crate) fn setup() -> Setup {
    let access = "rules: [{repositories: ['**'], actions: [admin], users: [root]}]";
    let auth = "htpasswd: {realm: test, path: '{folder}/htpasswd'}\npersonaltokenlifetime: 876000h";
    Setup::default()
        .with("access", access)
        .with("auth", auth)
        .with("secrets", "keyfile: '{folder}/secrets.key'")
}

/// Returns an empty, stopped registry with the files that [`setup`] names.
pub(crate) fn prepare(setup: Setup, name: &str) -> Registry {
    let registry = Registry::prepare(setup);
    // Another salt would count as another password.
    let hash = bcrypt::hash_with_salt(PASSWORD, 4, [0; 16]).expect("a valid cost");
    let key = format!("the-key-of-{name}-has-at-least-32-characters");
    for (file, content) in [("htpasswd", format!("root:{hash}\n")), ("secrets.key", key)] {
        fs::write(registry.directory().join(file), content).expect("the file is writable");
    }
    registry
}

/// From the next start on, sends the registry's requests for other hosts to `address`.
pub(crate) fn route(registry: &mut Registry, address: &str) {
    registry.variable("HTTP_PROXY", address);
    registry.variable("NO_PROXY", "localhost");
}

/// From the next start on, lets two sites reach each other.
pub(crate) fn link(east: &mut Registry, west: &mut Registry) {
    route(east, &west.address());
    route(west, &east.address());
}

/// Starts a registry whose requests for other hosts go to the returned server.
pub(crate) fn run_with_receiver(registry: &mut Registry) -> Receiver {
    let receiver = Receiver::start(404);
    route(registry, &receiver.url());
    registry.run();
    receiver
}

/// Returns a client that sends a user name and a secret.
pub(crate) fn client(registry: &Registry, user: &str, secret: &str) -> Client {
    let credentials = BASE64_STANDARD.encode(format!("{user}:{secret}"));
    let header = format!("Basic {credentials}").parse().expect("a header");
    let builder = reqwest::blocking::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .default_headers(HeaderMap::from_iter([(AUTHORIZATION, header)]));
    Client::with(&registry.address(), &builder.build().expect("a client"))
}

/// Returns a client of the administrator for one repository.
pub(crate) fn repository(registry: &Registry, name: &str) -> Repository {
    client(registry, "root", PASSWORD).repository(name)
}

/// Runs a command that must succeed, and whose arguments have no spaces.
#[track_caller]
pub(crate) fn run(registry: &Registry, line: &str) {
    run_cli(registry, &Vec::from_iter(line.split(' '))).expect_exit(0);
}

/// Like [`run`], and returns the JSON output.
#[track_caller]
pub(crate) fn run_json(registry: &Registry, line: &str) -> Value {
    run_cli_json(registry, &Vec::from_iter(line.split(' ')))
}

/// Writes a file for a command, and returns its path.
pub(crate) fn input(registry: &Registry, content: &str) -> String {
    let file = registry.directory().join("input");
    fs::write(&file, content).expect("the file is writable");
    file.display().to_string()
}

/// Parses a file in the registry's directory.
pub(crate) fn read_json(registry: &Registry, file: &str) -> Value {
    let bytes = fs::read(registry.directory().join(file)).expect("the file exists");
    serde_json::from_slice(&bytes).expect("one document")
}

/// Waits until a `HEAD` request for a manifest has this status.
#[track_caller]
pub(crate) fn wait_for_manifest(repository: &Repository, reference: &str, status: u16) {
    until(&format!("{reference} has status {status}"), LONG, || {
        (repository.head_manifest(reference).status == status).then_some(())
    });
}

/// Waits until a site responds to a login with this status.
#[track_caller]
pub(crate) fn wait_for_login(site: &Registry, user: &str, secret: &str, status: u16) {
    // Failed logins are limited, so each attempt follows an exchange with the other site.
    until(&format!("{user} gets status {status}"), LONG, || {
        run(site, "site status");
        (client(site, user, secret).get("/v2/").status == status).then_some(())
    });
}

/// Asserts that images, deletions, accounts and revocations travel between the sites of a pair.
/// Each call needs its own seed.
pub(crate) fn assert_pair_works(primary: &Registry, follower: &Registry, seed: u64) {
    let apps = [primary, follower].map(|site| repository(site, "team/app"));
    for (from, to) in [(0, 1), (1, 0)] {
        let tag = format!("{seed}-{from}");
        apps[from].push_image(&tag, 2 * seed + from as u64);
        wait_for_manifest(&apps[to], &tag, 200);
        apps[from].delete_manifest(&tag).expect(202);
        wait_for_manifest(&apps[to], &tag, 404);
    }

    let create = format!("robot create r{seed} --grant team/**:pull");
    run_cli(follower, &Vec::from_iter(create.split(' '))).expect_exit(7);
    let robot = run_json(primary, &create);
    let [user, secret] = ["username", "secret"].map(|field| robot[field].as_str().expect("text"));
    wait_for_login(follower, user, secret, 200);
    run(follower, &format!("robot delete r{seed}"));
    wait_for_login(primary, user, secret, 401);
}

/// An index and its images for amd64 and arm64.
pub(crate) struct Platforms {
    pub(crate) index: Document,
    pub(crate) images: [Image; 2],
}

impl Platforms {
    pub(crate) fn new() -> Self {
        let mut entries = Vec::new();
        let images = ["amd64", "arm64"].map(|architecture| {
            let platform = json!({ "architecture": architecture, "os": "linux" });
            let config = platform.to_string().into_bytes();
            let layer = architecture.as_bytes().to_vec();
            let layers = [fixture::descriptor(LAYER, &layer)];
            let manifest = fixture::image(&fixture::descriptor(CONFIG, &config), &layers);
            let mut entry = manifest.descriptor();
            entry["platform"] = platform;
            entries.push(entry);
            Image {
                manifest,
                config,
                layers: vec![layer],
            }
        });
        let index = fixture::index(&entries);
        Self { index, images }
    }

    /// Starts a source for the pull rule of `east`, which has the index under each of the tags.
    pub(crate) fn start_source(&self, mut source: Registry, tags: &[&str]) -> Registry {
        source.run();
        let base = source.repository("library/base");
        for image in &self.images {
            base.push_blob(&image.config);
            base.push_blob(&image.layers[0]);
            base.put_manifest(image.manifest.digest(), &image.manifest)
                .expect(201);
        }
        for tag in tags {
            base.put_manifest(tag, &self.index).expect(201);
        }
        source
    }
}

/// Tries what a review can withhold in `restored`, and returns the outcome of each attempt.
pub(crate) fn access(registry: &Registry) -> BTreeMap<String, Value> {
    let mut outcomes = BTreeMap::new();
    let callers = read_json(registry, CALLERS);
    let mut clients = vec![("anonymous", registry.client())];
    for (name, login) in callers.as_object().expect("an object") {
        let [user, secret] = [0, 1].map(|index| login[index].as_str().expect("text"));
        clients.push((name, client(registry, user, secret)));
    }
    for (name, client) in &clients {
        for (attempt, outcome) in access_of(client, *name == "anonymous") {
            outcomes.insert(format!("{name}: {attempt}"), outcome);
        }
    }
    for (attempt, response) in content_requests(registry) {
        outcomes.insert(format!("root: {attempt}"), response.status.into());
    }
    let report = input(registry, "shop/web:v1");
    for (attempt, arguments) in [
        (
            "report",
            vec!["in-use", "report", "--source", "prod", &report],
        ),
        ("replicate", vec!["replication", "run", "origin"]),
    ] {
        let output = format!("{:?}", run_cli(registry, &arguments));
        let outcome = json!({ "names_review": output.contains("review-restore") });
        outcomes.insert(format!("root: {attempt}"), outcome);
    }
    outcomes
}

/// Returns a caller's catalog, and the statuses of a pull, a push and a deletion in each repository.
fn access_of(client: &Client, is_anonymous: bool) -> Vec<(&'static str, Value)> {
    let login = client.get("/v2/").status;
    let mut outcomes = vec![("login", login.into())];
    if login != 200 && !is_anonymous {
        return outcomes;
    }
    let catalog = client.get("/v2/_catalog").json()["repositories"].take();
    outcomes.push(("catalog", catalog));
    for name in REPOSITORIES {
        let repository = client.repository(name);
        let statuses = json!({
            "pull": repository.get_manifest("v1").status,
            "push": repository.request("POST", "blobs/uploads/").send().status,
            "delete": repository.delete_manifest("absent").status,
        });
        outcomes.push((name, statuses));
    }
    outcomes
}

/// Requests the content that is withheld even from an administrator.
fn content_requests(registry: &Registry) -> [(&'static str, Response); 5] {
    let [web, release, cache] =
        ["shop/web", "release/app", "hub/app"].map(|name| repository(registry, name));
    // This is the layer of the image of seed 2.
    let purged_layer = fixture::digest(&fixture::random(2, 2000));
    let other = release.push_content(4).manifest;
    [
        ("purged image", web.get_manifest("purged")),
        ("purged layer", web.get_blob(&purged_layer)),
        ("blocked image", web.get_manifest("blocked")),
        ("move a tag", release.put_manifest("v1", &other)),
        ("upstream", cache.get_manifest("v1")),
    ]
}
