//! The requests of `ollama pull`, from `server/download.go` and `server/auth.go` of ollama/ollama.

use reqwest::Url;
use roadstead_tests::fixture::random;
use roadstead_tests::{Client, Registry, Response, Setup};

use super::fixture::{client, user, with_rules};
use super::token_server::{Signer, claims, trusting};
use crate::exchange::mirror::scenario::{cache_of, site, url};

const AGENT: &str = "ollama/0.24.0 (amd64 linux) Go/go1.26.0";

fn model() -> Vec<u8> {
    random(1, 200_000)
}

fn get(client: &Client, target: &str) -> Response {
    let request = client.request_to("GET", target);
    request.header("user-agent", AGENT).send()
}

/// Reads `Location` as `client`, and then a range from there without credentials.
fn download(registry: &Registry, client: &Client, path: &str) -> (Url, Response) {
    let first = Url::parse(&format!("{}{path}", url(registry))).expect("a URL");
    let response = get(client, first.as_str()).expect(200);
    assert!(response.body == model());
    let location = first.join(response.header("location")).expect("a URL");
    let request = registry.client().request_to("GET", location.as_str());
    (location, request.header("range", "bytes=10-19").send())
}

#[test]
fn only_ollama_gets_a_location_and_it_leads_to_the_bytes() {
    let registry = site();
    let digest = registry.repository("team/app").push_blob(&model());
    let path = format!("/v2/team/app/blobs/{digest}");
    assert!(!registry.client().get(&path).expect(200).has("location"));
    let cache = cache_of(&url(&registry), "");
    let without_spool = cache_of(&url(&registry), "spoolsize: 1KiB");
    for node in [&registry, &cache, &cache, &without_spool] {
        let (_, part) = download(node, &node.client(), &path);
        assert!(part.expect(206).body == model()[10..20]);
    }
}

#[test]
fn the_location_is_right_below_a_prefix() {
    let registry = Registry::start(Setup::default().with("http", "prefix: /models/"));
    let client = registry.client().with_prefix("/models");
    let digest = client.repository("team/app").push_blob(&model());
    let path = format!("/models/v2/team/app/blobs/{digest}");
    download(&registry, &registry.client(), &path).1.expect(206);
}

#[test]
fn a_redirect_within_the_host_is_left_to_the_ranges() {
    for (store, status) in [("127.0.0.1:9", 200), ("store.test", 307)] {
        let middleware =
            format!("storage: [{{name: redirect, options: {{baseurl: 'http://{store}'}}}}]");
        let registry = Registry::start(Setup::default().with("middleware", &middleware));
        let digest = registry.repository("team/app").push_blob(&model());
        let path = format!("/v2/team/app/blobs/{digest}");
        assert!(
            get(&registry.client(), &path)
                .expect(status)
                .has("location")
        );
        registry.client().get(&path).expect(307);
    }
}

#[test]
fn the_location_carries_only_a_token_that_grants_just_this_pull() {
    let signer = Signer::root();
    let registry = trusting("rootcertbundle", &signer.0.pem(), "");
    let pusher = client(&registry, &signer.sign(&claims(&["pull", "push"])));
    let digest = pusher.repository("team/app").push_blob(&model());
    let path = format!("/v2/team/app/blobs/{digest}");

    let (location, part) = download(&registry, &pusher, &path);
    assert_eq!((location.query(), part.status), (None, 401));

    let puller = client(&registry, &signer.sign(&claims(&["pull"])));
    let (location, part) = download(&registry, &puller, &path);
    assert!(part.expect(206).body == model()[10..20]);
    let query = location.query().expect("a token");
    for (method, target) in [
        ("GET", format!("{path}?{query}x")),
        ("GET", format!("/v2/team/other/blobs/{digest}?{query}")),
        ("GET", format!("/v2/team/app/tags/list?{query}")),
        ("DELETE", format!("{path}?{query}")),
    ] {
        let request = registry.client().request(method, &target);
        request.send().expect(401);
    }
    registry.wait_for_log(&["tags/list?REDACTED"]);
    assert!(!registry.logs().contains("eyJ"));
}

#[test]
fn the_key_of_ollama_gets_an_anonymous_token() {
    let registry = with_rules();
    let key = client(&registry, "AAAAC3NzaC1lZDI1NTE5AAAAIA==:c2lnbmF0dXJl");
    for (name, status) in [("public/app", 200), ("team/app", 401)] {
        let digest = user(&registry, "root").repository(name).push_blob(&model());
        let realm = format!("/v2/token?service=roadstead&scope=repository:{name}:pull");
        key.get(&realm).expect(401);
        let issued = get(&key, &realm).expect(200).json();
        let token = issued["token"].as_str().expect("a token");
        let holder = client(&registry, &format!("Bearer {token}"));
        let response = get(&holder, &format!("/v2/{name}/blobs/{digest}")).expect(status);
        assert!(status == 401 || response.header("location") == format!("./{digest}"));
    }
}
