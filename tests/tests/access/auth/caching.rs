//! `Cache-Control` on responses that needed credentials.

use roadstead_tests::tls::Authority;
use roadstead_tests::{Client, Registry, Setup};

use super::fixture::{RULES, start, user};

/// Pushes an image, and returns the paths that read it or something missing.
fn paths(client: &Client, repository: &str) -> Vec<String> {
    let blob = client.repository(repository).push_blob(b"blob");
    let digest = client
        .repository(repository)
        .push_image("v1", 1)
        .manifest
        .digest();
    let paths = [
        format!("blobs/{blob}"),
        format!("manifests/{digest}"),
        format!("referrers/{digest}"),
        "manifests/v1".to_owned(),
        "manifests/missing".to_owned(),
        "tags/list".to_owned(),
    ];
    paths.map(|path| format!("/v2/{repository}/{path}")).into()
}

#[track_caller]
fn check(client: &Client, paths: &[String], is_private: bool) {
    for path in paths {
        for method in ["GET", "HEAD"] {
            let response = client.request(method, path).send();
            let directives = response.list("cache-control");
            let has = |name: &str| directives.iter().any(|it| it == name);
            let is_restricted = has("no-store") || has("private") && !has("public");
            assert_eq!(is_restricted, is_private, "{response}");
        }
    }
}

#[test]
fn only_public_repositories_can_be_cached_by_others() {
    let headers = "headers: {Cache-Control: [public]}";
    let registry = start(Setup::default().with("access", RULES).with("http", headers));
    let root = user(&registry, "root");
    let (public, mut private) = (paths(&root, "public/app"), paths(&root, "team/app"));
    let others = [
        "/v2/",
        "/v2/_catalog",
        "/v2/token",
        "/ui/",
        "/api/v1/search?q=a",
        "/api/v1/none",
    ];
    private.extend(others.map(str::to_owned));
    for client in [&root, &registry.client()] {
        check(client, &public, false);
        check(client, &private, true);
    }
    let blob = root.get(&private[0]).expect(200);
    assert_eq!(
        blob.header("cache-control"),
        "private, max-age=31536000, immutable"
    );
}

#[test]
fn a_shared_cache_soon_asks_whether_content_is_still_public() {
    let registry = start(Setup::default().with("access", RULES));
    let paths = paths(&user(&registry, "root"), "public/app");
    let header = |path: &str| {
        registry
            .client()
            .get(path)
            .header("cache-control")
            .to_owned()
    };
    for path in &paths[..2] {
        assert_eq!(header(path), "s-maxage=300, max-age=31536000, immutable");
    }
    assert_eq!(header(&paths[3]), "no-cache");
}

#[test]
fn passwords_and_client_certificates_make_every_repository_private() {
    let registry = start(Setup::default());
    let root = user(&registry, "root");
    check(&root, &paths(&root, "app"), true);

    let ca = Authority::new();
    let tls = format!("clientcas: ['{}']", ca.path().display());
    let registry = Registry::start(Setup::default().with_tls(&ca, &tls));
    let machine = ca.client_as(&registry.address(), &ca.issue("machine", &[]));
    check(&machine, &paths(&machine, "app"), true);
}
