//! Configuration, headers and invalid requests.

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::{Registry, Setup};

use super::fixture::{api, page, text};

#[test]
fn every_link_and_asset_works_under_a_prefix() {
    let registry = Registry::start(Setup::default().with("http", "prefix: /registry/"));
    let (client, below) = (
        registry.client(),
        registry.client().with_prefix("/registry"),
    );
    below.repository("team/app").push_image("1.0", 1);
    client.get("/ui/").expect(404);
    let mut links = vec![below.get("/ui").expect(303).header("location").to_owned()];
    let mut visited = 0;
    while let Some(link) = links.get(visited).cloned() {
        let html = page(&client, &link);
        for rest in ["href=\"", "src=\""]
            .into_iter()
            .flat_map(|it| html.split(it).skip(1))
        {
            let target = rest.split('"').next().unwrap().to_owned();
            if !target.starts_with(['#', '?']) && !links.contains(&target) {
                assert!(target.starts_with("/registry/"), "{target}");
                links.push(target);
            }
        }
        visited += 1;
    }
    assert!(links.contains(&"/registry/ui/r/team/app:1.0".to_owned()));

    let description = api(&below, "openapi.json");
    assert_eq!(description["servers"][0]["url"], "/registry/api/v1");
    for rest in description.to_string().split("\"$ref\":\"#").skip(1) {
        let pointer = rest.split('"').next().unwrap();
        assert!(description.pointer(pointer).is_some(), "{pointer}");
    }
}

/// `make api-clients` runs the generators themselves.
#[test]
fn the_description_suits_client_generators() {
    let registry = Registry::start(Setup::default());
    let description = api(&registry.client(), "openapi.json");
    let schemas = description["components"]["schemas"].as_object().unwrap();
    for name in schemas.keys() {
        // Go's constructors and TypeScript's parameter types have these names.
        assert!(!schemas.contains_key(&format!("New{name}")), "New{name}");
        assert!(!name.ends_with("Request"), "{name}");
    }
    let body = &description["paths"]["/robots/{name}/secret"]["post"]["requestBody"];
    assert_ne!(body["required"], true);
    assert!(body["content"]["application/json"]["schema"]["$ref"].is_string());
    let version = &schemas["ProjectResource"]["properties"]["version"];
    assert_eq!(version["format"], "int64");
}

#[test]
fn disabling_the_ui_keeps_the_commands() {
    let registry = Registry::start(Setup::default().with("ui", "enabled: false"));
    registry.repository("app").push_image("1.0", 1);
    for path in [
        "/ui",
        "/ui/",
        "/ui/login",
        "/ui/assets/ui.css",
        "/api/v1/repositories",
    ] {
        registry.client().get(path).expect(404);
    }
    assert_eq!(run_cli_json(&registry, &["search", "app"])["total"], 1);
}

#[test]
fn root_refers_only_browsers_to_an_enabled_ui() {
    let refresh = |registry: &Registry, accept: &str| {
        let request = registry.client().request("GET", "/");
        let response = request.header("accept", accept).send().expect(200);
        response
            .has("refresh")
            .then(|| response.header("refresh").to_owned())
    };
    let enabled = Registry::start(Setup::default());
    assert_eq!(refresh(&enabled, "text/html,*/*").unwrap(), "0; url=/ui/");
    assert_eq!(refresh(&enabled, "*/*"), None);
    let request = enabled.client().request("GET", "/");
    let page = request.header("accept", "text/html").send().expect(200);
    assert!(roadstead_tests::visitor::text(&page).contains(r#"<link rel="icon""#));
    let disabled = Registry::start(Setup::default().with("ui", "enabled: false"));
    assert_eq!(refresh(&disabled, "text/html,*/*"), None);
}

#[test]
fn invalid_requests_get_an_explanation_and_the_security_headers() {
    let registry = Registry::start(Setup::default());
    let client = registry.client();
    for (query, message) in [
        ("limit=0", "1 to 500"),
        ("limit=501", "1 to 500"),
        ("limit=many", "1 to 500"),
        ("sort=pulled", "name, pushed"),
        ("order=up", "asc or desc"),
        ("cursor=x", "first page"),
        (&format!("q={}", "x".repeat(601)), "600 bytes"),
    ] {
        for path in ["/ui/", "/api/v1/repositories"] {
            assert!(
                text(&client.get(&format!("{path}?{query}")).expect(400)).contains(message),
                "{query}"
            );
        }
    }
    assert!(text(&client.get("/api/v1/tags").expect(400)).contains("`repository` is required"));
    client.request("POST", "/api/v1/tags").send().expect(405);
    for (path, status) in [
        ("", 200),
        ("missing", 404),
        ("r/missing", 404),
        ("r/UPPER", 400),
        ("r/a@sha256:x", 400),
    ] {
        let response = client.get(&format!("/ui/{path}")).expect(status);
        let policy = response.header("content-security-policy");
        assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"));
        assert_eq!(response.header("cache-control"), "no-store");
        assert!(response.header("content-type").starts_with("text/html"));
    }
}
