//! The API base (end-1) and related paths: `GET /v2/`, `GET /`, health probes and unknown paths.

use roadstead_tests::shared;

#[test]
fn api_base_returns_200() {
    let registry = shared::registry();
    registry.client().get("/v2/").expect(200);
}

#[test]
fn root_returns_an_uncached_200() {
    let registry = shared::registry();
    let response = registry.client().get("/").expect(200);
    assert_eq!(response.header("cache-control"), "no-cache");
}

#[test]
fn liveness_and_readiness_probes_return_200() {
    let registry = shared::registry();
    for path in ["/livez", "/readyz"] {
        registry.client().get(path).expect(200);
    }
}

#[test]
fn paths_outside_the_api_are_404() {
    let registry = shared::registry();
    for path in ["/v1/", "/nothing", "/metrics", "/debug/health", "/v2x/"] {
        registry.client().get(path).expect(404);
    }
}

#[test]
fn unknown_api_paths_return_404_with_an_oci_error() {
    let registry = shared::registry();
    for path in [
        "/v2/a",
        "/v2/a/b",
        "/v2/a/tags",
        "/v2/a/tags/lists",
        "/v2/_other",
    ] {
        registry.client().get(path).expect_any_error(404);
    }
}

#[test]
fn every_response_has_a_unique_request_id() {
    let registry = shared::registry();
    let id = || {
        registry
            .client()
            .get("/v2/")
            .header("x-request-id")
            .to_owned()
    };
    let (first, second) = (id(), id());
    assert_ne!(first, second);
}

/// Routes are matched from the end of the path, so a repository name may contain route segments.
#[test]
fn repositories_may_be_named_like_routes() {
    let registry = shared::registry();
    for (seed, name) in [
        "manifests",
        "tags/list",
        "blobs/uploads",
        "base/manifests/latest",
        "base/blobs/uploads/x",
        "base/referrers/a",
        "v2/base",
        "base/tags/list/tags/list",
    ]
    .into_iter()
    .enumerate()
    {
        let repository = registry.repository(name);
        let image = repository.push_image("list", seed as u64);
        let response = repository.get_manifest("list").expect(200);
        assert_eq!(response.body, image.manifest.bytes(), "{name}");
        let tags = repository.tags("").expect(200).json();
        assert_eq!(tags["name"], name);
        assert_eq!(tags["tags"][0], "list", "{name}");
        repository
            .referrers(&image.manifest.digest(), "")
            .expect(200);
        let layer = roadstead_tests::fixture::digest(&image.layers[0]);
        repository.get_blob(&layer).expect(200);
    }
}
