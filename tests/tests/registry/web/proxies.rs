//! The UI and the JSON API behind a proxy, which may guard only `/v2`.

use roadstead_tests::raw::Raw;
use roadstead_tests::{Registry, Response, Setup};

use super::fixture::with_rules;

const PATHS: [&str; 2] = ["/ui/", "/api/v1/repositories"];

fn through_proxy(registry: &Registry, method: &str, path: &str) -> Response {
    let request = registry.client().request(method, path);
    request.header("x-forwarded-for", "192.0.2.1").send()
}

#[test]
fn without_a_login_every_sign_of_a_proxy_is_refused() {
    for setup in [
        Setup::default(),
        Setup::default().variable("REGISTRY_AUTH", "none"),
    ] {
        let registry = Registry::start(setup);
        registry.repository("app").push_image("v1", 1);
        for path in PATHS {
            registry.client().get(path).expect(200);
            for name in [
                "forwarded",
                "via",
                "x-forwarded-for",
                "x-forwarded-proto",
                "x-real-ip",
            ] {
                let request = registry.client().request("GET", path).header(name, "a");
                request
                    .send()
                    .expect_error(403, "DENIED")
                    .mentions("ui.enabled");
            }
            // HAProxy adds no header by default, but passes on the name that its client used.
            let request = registry.client().request("GET", path);
            request
                .header("host", "registry.example.com")
                .send()
                .expect_error(403, "DENIED");
            let request = format!("GET {path} HTTP/1.0\r\nHost: registry\r\n\r\n");
            Raw::round_trip(&registry.address(), request).expect_error(403);
        }
        through_proxy(&registry, "GET", "/v2/app/manifests/v1").expect(200);
    }
}

#[test]
fn a_trusted_proxy_needs_no_header_to_be_refused() {
    let registry = Registry::start(Setup::default().with("http", "trustedproxies: [127.0.0.1]"));
    for path in PATHS {
        registry.client().get(path).expect_error(403, "DENIED");
    }
}

#[test]
fn scanners_and_in_use_reports_are_unaffected() {
    let registry = Registry::start(Setup::default());
    for (method, path) in [
        ("POST", "/api/v1/scanner/jobs"),
        ("PUT", "/api/v1/in-use/prod"),
    ] {
        let direct = registry.client().request(method, path).send();
        let proxied = through_proxy(&registry, method, path);
        assert_eq!(
            (proxied.status, proxied.body),
            (direct.status, direct.body),
            "{path}"
        );
    }
}

#[test]
fn a_written_setting_or_a_login_admits_a_proxy() {
    let registry = Registry::start(Setup::default().with("ui", "enabled: true"));
    for path in PATHS {
        through_proxy(&registry, "GET", path).expect(200);
    }
    through_proxy(&with_rules(Setup::default()), "GET", "/ui/login").expect(200);
}

#[test]
fn a_website_cannot_reach_an_open_registry_under_its_own_name() {
    let registry = Registry::start(Setup::default().with("ui", "enabled: true"));
    registry.repository("app").push_image("v1", 1);
    let own = registry.address();
    let foreign = own.replace("127.0.0.1", "rebound.example");
    for (host, header, status) in [
        (foreign.as_str(), "origin", 403),
        (&foreign, "accept-language", 403),
        // A container runtime with an entry in its hosts file.
        (&foreign, "accept", 200),
        (&own, "origin", 200),
        // A browser behind a proxy.
        ("registry.example.com", "origin", 200),
    ] {
        for path in ["/v2/app/tags/list", "/api/v1/repositories"] {
            let request = registry.client().request("GET", path).header("host", host);
            let request = request.header("x-forwarded-host", "localhost");
            request.header(header, "*/*").send().expect(status);
        }
    }
}
