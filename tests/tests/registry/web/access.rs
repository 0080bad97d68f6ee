//! Access rules apply to every page, operation, result and count.

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::{Client, Registry, Setup};
use serde_json::json;

use super::fixture::{
    ADMIN_PAGES, api, authorized, basic, column, operations, page, user, with_rules, with_users,
};

const REPOSITORY_PAGES: [&str; 5] = [
    "/ui/r/team/app",
    "/ui/r/team/app:1.0",
    "/ui/r/team/app:1.0?tab=vulnerabilities",
    "/ui/r/team/app:1.0?tab=history",
    "/ui/r/team/app:1.0?tab=manifest",
];

fn token(registry: &Registry, scope: &str) -> Client {
    let issued = user(registry, "admin")
        .get(&format!("/v2/token?scope={scope}"))
        .expect(200)
        .json();
    authorized(
        registry,
        &format!("Bearer {}", issued["token"].as_str().expect("a token")),
    )
}

#[test]
fn hidden_content_changes_no_response() {
    let registry = with_rules(Setup::default());
    let (admin, anonymous) = (user(&registry, "admin"), registry.client());
    let manifest = admin.repository("public/app").push_image("1.0", 1).manifest;
    let (digest, layer) = (manifest.digest(), &manifest.value["layers"][0]["digest"]);
    let searches = [
        "app",
        "1.0",
        "team/app:",
        digest.as_str(),
        layer.as_str().unwrap(),
    ];
    let mut urls = operations(&anonymous);
    urls.extend(REPOSITORY_PAGES.map(str::to_owned));
    urls.extend(searches.map(|text| format!("/api/v1/search?q={text}&limit=1")));
    urls.push("/api/v1/repositories?limit=1".to_owned());
    let before: Vec<_> = urls.iter().map(|url| anonymous.get(url)).collect();

    admin.repository("team/app").push_image("1.0", 1);
    for (url, before) in urls.iter().zip(before) {
        assert_eq!(
            anonymous.get(url).expect(before.status).body,
            before.body,
            "{url}"
        );
        admin.get(url).expect(200);
    }
    for path in [
        "/ui/",
        "/ui/search?q=1.0",
        &format!("/ui/search?q={digest}"),
    ] {
        assert!(page(&admin, path).contains("r/team/app"), "{path}");
        let html = page(&anonymous, path);
        assert!(
            html.contains("r/public/app") && !html.contains("team/"),
            "{path}"
        );
    }
    let scoped = token(&registry, "repository:public/app:pull");
    assert_eq!(
        column(&api(&scoped, "repositories")["items"], "name"),
        json!(["public/app"])
    );
    let history = "history?repository=team/app&tag=1.0";
    assert_eq!(
        column(&api(&admin, history)["items"], "user"),
        json!(["admin"])
    );
    assert_eq!(
        column(&api(&user(&registry, "reader"), history)["items"], "user"),
        json!([null])
    );
}

#[test]
fn links_to_private_repositories_lead_to_the_sign_in_page() {
    let registry = with_rules(Setup::default());
    let response = registry.client().get("/ui/r/team/app:1.0").expect(303);
    assert_eq!(
        response.header("location"),
        "/ui/login?next=r%2Fteam%2Fapp%3A1.0"
    );
    registry.client().get("/ui/r/public/missing").expect(404);
    user(&registry, "reader").get("/ui/r/other/app").expect(404);
}

#[test]
fn only_users_with_admin_on_everything_administer() {
    let registry = with_rules(Setup::default());
    let robot = run_cli_json(&registry, &["robot", "create", "ci", "--grant", "**:admin"]);
    let others = [
        user(&registry, "reader"),
        user(&registry, "owner"),
        token(&registry, "registry:catalog:*"),
        basic(&registry, "robot+ci", robot["secret"].as_str().unwrap()),
    ];
    let mut urls = operations(&registry.client());
    urls.retain(|url| url.contains("/admin/"));
    for url in urls.iter().map(String::as_str).chain(ADMIN_PAGES) {
        user(&registry, "admin").get(url).expect(200);
        registry
            .client()
            .get(url)
            .expect(if url.starts_with("/ui") { 303 } else { 401 });
        for client in &others {
            client.get(url).expect(403);
        }
    }
}

#[test]
fn htpasswd_alone_hides_everything_and_has_no_administrator() {
    let registry = with_users(Setup::default());
    let (admin, anonymous) = (user(&registry, "admin"), registry.client());
    admin.repository("team/app").push_image("1.0", 1);
    for url in operations(&anonymous) {
        assert!(anonymous.get(&url).expect(401).has("www-authenticate"));
        admin
            .get(&url)
            .expect(if url.contains("/admin/") { 403 } else { 200 });
    }
    for path in REPOSITORY_PAGES
        .into_iter()
        .chain(["/ui/", "/ui/search?q=app"])
    {
        assert!(
            anonymous
                .get(path)
                .expect(303)
                .header("location")
                .starts_with("/ui/login")
        );
    }
    for path in ["/ui/", "/api/v1/repositories"] {
        basic(&registry, "reader", "wrong").get(path).expect(401);
    }
}

#[test]
fn without_authentication_the_ui_is_read_only() {
    let registry = Registry::start(Setup::default());
    let client = registry.client();
    registry.repository("team/app").push_image("1.0", 1);
    let html = page(&client, "/ui/r/team/app");
    assert!(!html.contains("/ui/delete") && !html.contains("/ui/admin"));
    for path in ADMIN_PAGES
        .into_iter()
        .chain(["/ui/delete/team/app", "/ui/delete/team/app:1.0"])
    {
        client.get(path).expect(403);
    }
    for url in operations(&client) {
        client
            .get(&url)
            .expect(if url.contains("/admin/") { 403 } else { 200 });
    }
}
