//! Requests that work on Distribution.

use roadstead_tests::{Registry, Setup, fixture};
use serde_json::json;

use super::exchanges::{self, PREFIX};

#[test]
fn every_exchange_has_the_expected_response() {
    let registry = Registry::start(Setup::default().with("http", &format!("prefix: {PREFIX}")));
    for exchange in exchanges::run(&registry.address()) {
        assert_eq!(exchange.actual, exchange.expected, "{}", exchange.name);
    }
}

#[test]
fn referrers_pages_stay_within_4_mib() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("a");
    let image = repository.push_image("latest", 1).manifest;
    for letter in ["a", "b", "c"] {
        let referrer = image
            .clone()
            .with("subject", image.descriptor())
            .with("annotations", json!({ "text": letter.repeat(1_500_000) }));
        repository
            .put_manifest(referrer.digest(), &referrer)
            .expect(201);
    }
    let (mut next, mut lengths) = (
        Some(format!("/v2/a/referrers/{}", image.digest())),
        Vec::new(),
    );
    while let Some(path) = next.filter(|_| lengths.len() < 4) {
        let page = registry.client().get(&path).expect(200);
        assert!(page.body.len() < 4 << 20);
        lengths.push(page.json()["manifests"].as_array().unwrap().len());
        next = page.next_page();
    }
    assert_eq!(lengths, [2, 1]);
}

#[test]
fn repository_classes_restrict_pushes() {
    let registry =
        Registry::start(Setup::default().with("policy", "repository: {classes: [image]}"));
    let repository = registry.repository("a");
    let image = repository.push_image("latest", 1);
    repository
        .put_manifest("index", &fixture::index(&[image.manifest.descriptor()]))
        .expect(201);
    for config in [
        "application/vnd.docker.plugin.v1+json",
        "application/vnd.cncf.helm.config.v1+json",
    ] {
        let other = fixture::docker_manifest(&fixture::descriptor(config, &image.config), &[]);
        repository
            .put_manifest("other", &other)
            .expect_error(403, "DENIED")
            .mentions("policy.repository.classes");
    }
}

#[test]
fn an_empty_platform_list_or_field_matches_every_platform() {
    for (list, expected) in [
        ("[]", 404),
        ("[{os: linux}]", 404),
        ("[{os: windows}]", 201),
    ] {
        let indexes = format!("manifests: {{indexes: {{platforms: list, platformlist: {list}}}}}");
        let registry = Registry::start(Setup::default().with("validation", &indexes));
        let mut missing = fixture::index(&[]).descriptor();
        missing["platform"] = json!({ "os": "linux", "architecture": "arm64" });
        registry
            .repository("a")
            .put_manifest("latest", &fixture::index(&[missing]))
            .expect(expected);
    }
}
