//! The owner of one project learns nothing about another, and cannot change it.

use roadstead_tests::receiver::Receiver;
use roadstead_tests::visitor::Visitor;
use roadstead_tests::{Client, Response};
use serde_json::{Value, json};

use super::fixture::{api, text, user};
use super::teams::{call, put, request, robot, sign_in, start};

const TABS: [&str; 11] = [
    "",
    "members",
    "robots",
    "robots&rotate=ci",
    "robots&revoke=ci",
    "policy",
    "webhooks",
    "webhooks&delete=deploy",
    "audit",
    "settings",
    "settings&delete=true",
];

const PAGES: [&str; 14] = [
    "",
    "?namespace=team",
    "projects",
    "search?q=team",
    "search?q=1.0",
    "trash",
    "trash?repository=team/app",
    "r/team/app",
    "r/team/app:1.0",
    "r/team/app?tab=description",
    "describe/team/app",
    "admin/users",
    "admin/groups",
    "admin/robots",
];

/// Returns a body without the nonces of its forms, which differ in every response.
fn without_nonces(response: &Response) -> String {
    let body = text(response);
    let mut parts = body.split("name=\"nonce\" value=\"");
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |all, part| {
        all + part.split_once('"').map_or(part, |(_, rest)| rest)
    })
}

/// Every operation of the OpenAPI description as a method and a path. Its examples name `team`.
fn operations(client: &Client) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (template, item) in api(client, "openapi.json")["paths"]
        .as_object()
        .expect("a valid description")
    {
        for (method, operation) in item.as_object().expect("a valid description") {
            let mut path = format!("{}?", &template[1..]);
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                match (
                    parameter["name"].as_str().expect("a valid description"),
                    parameter["example"].as_str(),
                ) {
                    ("name", Some(example)) => path = path.replace("{name}", example),
                    (name, Some(example)) => path += &format!("&{name}={example}"),
                    ("digest", None) => path += &format!("&digest=sha256:{}", "0".repeat(64)),
                    ("project", None) => {
                        found.push((method.to_uppercase(), format!("{path}project=team")))
                    }
                    _ => {}
                }
            }
            found.push((method.to_uppercase(), path));
        }
    }
    assert!(found.len() > 50, "{found:?}");
    found
}

fn body(method: &str, path: &str, url: &str) -> Value {
    match (method, path.split(['/', '?']).next()) {
        ("PUT", Some("robots")) => robot("team"),
        ("PUT", Some("webhooks")) => json!({ "url": url }),
        ("PUT", Some("description")) => json!({ "text": "defaced" }),
        ("POST", Some("apply")) => json!({ "resources": [{ "kind": "Project", "name": "team" }] }),
        ("POST", Some("image")) => json!({ "source": "team/app:1.0", "target": "rival/app" }),
        ("PUT" | "POST", _) => json!({}),
        _ => Value::Null,
    }
}

/// Sends every request that could reveal or change `team`.
fn probe(client: &Client, visitor: &mut Visitor, url: &str) -> Vec<(String, Response)> {
    let mut responses = Vec::new();
    for (method, path) in operations(client) {
        let response = request(client, &method, &path, &body(&method, &path, url)).send();
        assert!(method == "GET" || response.status >= 400, "{method} {path}");
        responses.push((format!("{method} {path}"), response));
    }
    let tabs = TABS.map(|tab| format!("p/team?tab={tab}"));
    for page in tabs.iter().map(String::as_str).chain(PAGES) {
        let path = format!("/ui/{page}");
        responses.push((format!("GET {path}"), visitor.get(&path)));
        let fields = [
            ("confirm", "team"),
            ("version", "0"),
            ("restore", "team/app"),
        ];
        responses.push((format!("POST {path}"), visitor.submit(&path, &fields)));
    }
    responses
}

#[test]
fn another_project_changes_no_response() {
    let (registry, receiver) = (start(), Receiver::start(200));
    let [admin, owner, rival] = ["admin", "owner", "cleaner"].map(|it| user(&registry, it));
    // The rival cannot create projects, so that a taken name is no exception.
    let members = json!({ "members": [{ "user": "reader", "role": "owner" }] });
    put(&admin, "projects/tea", &members).expect(201);
    let (stranger, mut visitor) = (user(&registry, "reader"), sign_in(&registry, "reader"));
    let before = probe(&stranger, &mut visitor, &receiver.url());

    put(&owner, "projects/team", &json!({ "description": "hidden" })).expect(201);
    put(&owner, "robots/team+ci", &robot("team")).expect(201);
    put(
        &owner,
        "webhooks/team+deploy",
        &json!({ "url": receiver.url() }),
    )
    .expect(201);
    put(&admin, "users/dana", &json!({})).expect(201);
    owner.repository("team/app").push_image("1.0", 1);
    owner.repository("team/app").push_image("0.9", 2);
    call(&owner, "DELETE", "image?repository=team/app&reference=0.9").expect(200);
    put(
        &owner,
        "description?repository=team/app",
        &json!({ "text": "hidden" }),
    )
    .expect(200);

    let after = probe(&stranger, &mut visitor, &receiver.url());
    for ((label, before), (_, after)) in before.iter().zip(&after) {
        assert!(after.status < 500, "{label}");
        assert_eq!(
            (after.status, without_nonces(after)),
            (before.status, without_nonces(before)),
            "{label}"
        );
    }
    put(&rival, "projects/team", &json!({})).expect(403);
    // The owner does see what the requests name.
    for (_, path) in operations(&owner)
        .iter()
        .filter(|it| it.0 == "GET" && it.1.contains("team"))
    {
        let status = call(&owner, "GET", path).status;
        let is_absent = ["users", "groups", "upstreams", "replication", "sboms/"];
        let is_absent = is_absent.iter().any(|it| path.starts_with(it));
        assert!(status == 200 || is_absent, "{path}");
    }
}

#[test]
fn a_mount_does_not_reveal_its_source() {
    let registry = start();
    let [admin, owner] = ["admin", "owner"].map(|it| user(&registry, it));
    put(&owner, "projects/shop", &json!({})).expect(201);
    let digest = admin.repository("hidden/app").push_blob(b"layer");
    let mount = format!("blobs/uploads/?mount={digest}&from=hidden/app");
    let path = format!("/v2/shop/app/{mount}");
    admin.request("POST", &path).send().expect(201);
    for path in [
        "/api/v1/project-audit?project=shop",
        "/ui/p/shop?tab=audit&layers=true",
    ] {
        let shown = text(&owner.get(path).expect(200));
        assert!(
            shown.contains("blob.mount") && !shown.contains("hidden/app"),
            "{shown}"
        );
    }
}
