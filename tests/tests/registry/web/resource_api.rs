//! Projects and other resources in the JSON API.

use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait;
use serde_json::{Value, json};

use super::fixture::{api, basic, column, user};
use super::teams::{call, put, request, robot, sign_in, start};

#[test]
fn every_kind_can_be_read_back_and_put_again() {
    let (registry, receiver) = (start(), Receiver::start(200));
    let admin = user(&registry, "admin");
    let rule = json!({ "direction": "push", "url": receiver.url(), "repositories": ["none/**"] });
    let documents = [
        ("users", "dana", json!({ "password": "correct-horse" })),
        ("groups", "devs", json!({ "members": ["dana"] })),
        (
            "projects",
            "shop/eu",
            json!({ "members": [{ "group": "devs", "role": "guest" }] }),
        ),
        ("robots", "shop/eu+ci", robot("shop/eu")),
        (
            "webhooks",
            "shop/eu+deploy",
            json!({ "url": receiver.url(), "threshold": 0 }),
        ),
        ("upstreams", "hub", json!({ "remoteurl": receiver.url() })),
        ("replication-rules", "copy", rule),
    ];
    let description = api(&admin, "openapi.json");
    for (kind, name, document) in &documents {
        let path = format!("{kind}/{name}");
        assert!(description["paths"][format!("/{kind}/{{name}}")]["put"].is_object());
        put(&admin, &format!("{path}?dry_run=true"), document).expect(200);
        call(&admin, "GET", &path).expect_error(404, "NOT_FOUND");
        let created = put(&admin, &path, document).expect(201);
        let read = call(&admin, "GET", &path).expect(200);
        assert_eq!(read.header("etag"), created.header("etag"), "{path}");
        let stored = read.json();
        assert!(stored["password"].is_null() && stored["passwordhash"].is_null());
        let again = put(&admin, &path, &stored).expect(200).json();
        assert_eq!(again["results"][0]["effect"], "unchanged", "{path}");
        assert!(
            api(&admin, kind)["items"]
                .as_array()
                .unwrap()
                .contains(&stored)
        );
        call(&registry.client(), "PUT", &path).expect(401);
    }
    let dana = basic(&registry, "dana", "correct-horse");
    assert_eq!(
        api(&dana, "project-summary?project=shop/eu")["role"],
        "guest"
    );
    for (kind, name, _) in documents.iter().rev() {
        let path = format!("{kind}/{name}");
        call(&dana, "DELETE", &path).expect(403);
        call(&admin, "DELETE", &path).expect(200);
        call(&admin, "GET", &path).expect(404);
    }
}

#[test]
fn an_outdated_version_changes_nothing() {
    let registry = start();
    let (owner, path) = (user(&registry, "owner"), "projects/shop");
    let send = |method, header, value: &str, body: &Value| {
        request(&owner, method, path, body)
            .header(header, value)
            .send()
    };
    let (first, second) = (json!({ "description": "1" }), json!({ "description": "2" }));
    let created = send("PUT", "if-none-match", "*", &first).expect(201);
    send("PUT", "if-none-match", "*", &second).expect(412);
    let (etag, read) = (created.header("etag"), api(&owner, path));
    send("PUT", "if-match", &format!("W/{etag}"), &second).expect(200);

    send("PUT", "if-match", etag, &first).expect_error(412, "VERSION_MISMATCH");
    send("DELETE", "if-match", etag, &Value::Null).expect(412);
    put(&owner, path, &read).expect(412);
    send("PUT", "if-match", "7", &first).expect(400);
    send("PUT", "if-match", "\"99\"", &read).expect(400);
    assert_eq!(api(&owner, path)["description"], "2");
}

#[test]
fn invalid_documents_are_refused_whole() {
    let registry = start();
    let owner = user(&registry, "owner");
    let key_file = json!({ "repositories": ["shop/**"], "cosign": { "keys": ["htpasswd"] } });
    for (document, words) in [
        (json!([]), "expected an object"),
        (json!({ "name": "other" }), "differs from the path"),
        (json!({ "members": null }), "members has the type null"),
        (json!({ "visibilty": "public" }), "visibilty"),
        (
            json!({ "members": [{ "user": "a", "role": "king" }] }),
            "role",
        ),
        (json!({ "policy": { "signatures": [key_file] } }), "file"),
    ] {
        put(&owner, "projects/shop", &document)
            .expect_any_error(400)
            .mentions(words);
    }
    let large = json!({ "description": "x".repeat(1 << 20) });
    put(&owner, "projects/shop", &large).expect(413);
    let project = |name| json!({ "kind": "Project", "name": name });
    let apply = |resources: Value| {
        request(&owner, "POST", "apply", &json!({ "resources": resources })).send()
    };
    apply(json!([project("a"), project("B")]))
        .expect_any_error(400)
        .mentions("resources[1]");
    assert_eq!(api(&owner, "projects")["items"], json!([]));

    apply(json!([project("a"), project("b")])).expect(200);
    let first = api(&owner, "projects?limit=1");
    let second = api(
        &owner,
        &format!("projects?cursor={}", first["next"].as_str().unwrap()),
    );
    assert_eq!(column(&second["items"], "name"), json!(["b"]));
    assert_eq!(second["next"], Value::Null);
}

#[test]
fn an_owner_issues_secrets_and_sees_deliveries() {
    let (registry, receiver) = (start(), Receiver::start(200));
    let owner = user(&registry, "owner");
    put(&owner, "projects/shop", &json!({})).expect(201);
    put(&owner, "robots/shop+ci", &robot("shop")).expect(201);
    put(
        &owner,
        "webhooks/shop+deploy",
        &json!({ "url": receiver.url() }),
    )
    .expect(201);
    let token = basic(
        &registry,
        "token",
        &sign_in(&registry, "owner").create_token("600"),
    );
    call(&token, "POST", "robots/shop+ci/secret").expect(403);
    let too_long = json!({ "lifetime_ms": 1_u64 << 63 });
    request(&owner, "POST", "robots/shop+ci/secret", &too_long)
        .send()
        .expect(400);
    let issued = call(&owner, "POST", "robots/shop+ci/secret")
        .expect(200)
        .json();
    let ci = basic(
        &registry,
        "robot+shop+ci",
        issued["secret"].as_str().unwrap(),
    );
    ci.repository("shop/app").push_image("1", 1);
    ci.repository("shop/app").push_image("2", 2);
    let accounts = api(&owner, "robot-accounts?project=shop");
    assert_eq!(column(&accounts["items"], "name"), json!(["shop+ci"]));

    let deliveries = || api(&owner, "webhooks/shop+deploy/deliveries");
    wait::until("the delivery of the second tag", wait::LONG, || {
        (deliveries()[0]["tag"] == "2").then_some(())
    });
    call(&owner, "POST", "webhooks/shop+deploy/test").expect(200);
    receiver.respond_with(500);
    call(&owner, "POST", "webhooks/shop+deploy/test").expect(409);

    let policy = json!({ "retention": [{ "repositories": ["shop/**"], "keep": { "last": 1 } }] });
    let preview = request(&owner, "POST", "retention-preview?project=shop", &policy);
    assert_eq!(
        column(&preview.send().expect(200).json()["items"], "tag"),
        json!(["1"])
    );
    assert_eq!(
        api(&owner, "retention-preview?project=shop")["items"],
        json!([])
    );
    assert_eq!(
        api(&owner, "project-summary?project=shop")["quota"],
        1 << 30
    );
    let audit = api(&owner, "project-audit?project=shop");
    assert!(
        column(&audit["items"], "user")
            .as_array()
            .unwrap()
            .contains(&json!("robot+shop+ci"))
    );
}
