//! The CLI, the JSON API and the UI give a member the same permissions.

use roadstead_tests::Setup;

use super::fixture::{ACCESS, admin_json, apply, apply_policy, documents, login, start};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{robot, signed_in};
use crate::registry::web::fixture::page;

/// A stranger, and then the roles of `shop` from guest to owner.
const PEOPLE: [&str; 5] = ["boris", "gus", "dev", "mia", "olga"];

/// The first of `PEOPLE` who may do it, a command, a request with its body, and a page with the form that does it.
#[rustfmt::skip]
const TABLE: &[(&str, &str, &str, &str, &str)] = &[
    ("gus",  "tag list shop/web",               "GET tags?repository=shop/web",                   "r/shop/web", ""),
    ("gus",  "image list shop/web",             "GET tags?repository=shop/web",                   "r/shop/web", ""),
    ("gus",  "image show shop/web:v1",       "GET artifact?repository=shop/web&reference=v1",  "r/shop/web:v1", ""),
    ("gus",  "tag history shop/web:v1",         "GET history?repository=shop/web&tag=v1",         "r/shop/web:v1?tab=history", ""),
    ("gus",  "get project shop",                "GET projects/shop",                              "p/shop?tab=members", ""),
    ("gus",  "usage shop",                      "GET project-summary?project=shop",               "p/shop", ""),
    ("dev",  "image copy shop/web:v1 shop/live", r#"POST image/copy {"source":"shop/web:v1","target":"shop/live"}"#, "copy/shop/web:v1@DIGEST", "target=shop/live"),
    ("mia",  "image delete shop/web:v1 --yes",  "DELETE image?repository=shop/web&reference=v1",  "delete/shop/web:v1", "confirm=shop/web:v1"),
    ("olga", "audit list --repository shop/**", "GET project-audit?project=shop",                 "p/shop?tab=audit", ""),
    ("olga", "robot renew shop+ci",             "POST robots/shop+ci/renew",                      "p/shop?tab=robots&renew=ci", "confirm=shop+ci days=9"),
    ("olga", "robot rotate shop+ci",            "POST robots/shop+ci/secret",                     "p/shop?tab=robots&rotate=ci", "confirm=shop+ci"),
];

#[test]
fn every_interface_follows_one_table() {
    let registry = start();
    let web = auth::user(&registry, "root").repository("shop/web");
    let image = web.push_image("v1", 1);
    robot(&registry, "create shop+ci --grant shop/**:pull");
    let reset = |is_allowed: bool| {
        web.put_manifest("v1", &image.manifest).expect(201);
        is_allowed
    };
    for (rank, name) in PEOPLE.into_iter().enumerate() {
        let (operator, api, mut visitor) = (
            login(&registry, name),
            auth::user(&registry, name),
            signed_in(&registry, name),
        );
        for (first, command, request, page, form) in TABLE {
            let (method, path) = request.split_once(' ').unwrap();
            let (path, body) = path.split_once(' ').unwrap_or((path, ""));
            let page = format!("/ui/{page}").replace("DIGEST", image.manifest.digest().as_str());
            let form = Vec::from_iter(form.split(' ').filter_map(|it| it.split_once('=')));
            let results = [
                reset(operator.run(command).code == Some(0)),
                reset(
                    api.request(method, &format!("/api/v1/{path}"))
                        .header("content-type", "application/json")
                        .body(body)
                        .send()
                        .status
                        < 300,
                ),
                reset(
                    if form.is_empty() {
                        visitor.get(&page)
                    } else {
                        visitor.submit(&page, &form)
                    }
                    .status
                        < 400,
                ),
            ];
            assert_eq!(
                results,
                [PEOPLE[..=rank].contains(first); 3],
                "{name}: {command}"
            );
        }
        for listing in ["repository list", "search web"] {
            assert_eq!(
                operator
                    .run(listing)
                    .expect_exit(0)
                    .stdout
                    .contains("shop/web"),
                rank > 0,
                "{name}: {listing}"
            );
        }
    }
}

#[test]
fn a_maintainer_undoes_a_run_in_the_own_project_even_if_deletes_are_disabled() {
    let registry = auth::start(
        Setup::default()
            .with("access", ACCESS)
            .variable("REGISTRY_STORAGE_DELETE_ENABLED", "false"),
    );
    apply(&registry, &documents(), "").expect_exit(0);
    let repositories =
        ["shop/a", "shop/b", "bank/a"].map(|it| auth::user(&registry, "root").repository(it));
    repositories
        .iter()
        .for_each(|it| drop(it.push_image("v1", 1)));
    apply_policy(
        &registry,
        "retention: [{repositories: ['**'], keep: {nothing: true}}]",
    );
    let undo = format!(
        "trash restore --run {}",
        admin_json(&registry, "retention run")["run"]
    );
    assert_ne!(login(&registry, "dev").run(&undo).code, Some(0));
    for command in ["trash restore shop/a:v1", &undo] {
        login(&registry, "mia").run(command).expect_exit(0);
    }
    assert_eq!(
        repositories.map(|it| it.get_manifest("v1").status),
        [200, 200, 404]
    );
}

#[test]
fn the_audit_page_filters_and_hides_layers() {
    let registry = start();
    auth::user(&registry, "dev")
        .repository("shop/web")
        .push_image("v1", 1);
    auth::user(&registry, "mia")
        .repository("shop/web")
        .delete_manifest("v1")
        .expect(202);
    for (query, shown) in [
        ("", [false, true, true]),
        ("layers=true", [true; 3]),
        ("user=dev", [false, true, false]),
        ("action=Delete", [false, false, true]),
    ] {
        let text = page(
            &auth::user(&registry, "olga"),
            &format!("/ui/p/shop?tab=audit&{query}"),
        );
        assert_eq!(
            ["blob.push", "manifest.push", "tag.delete"].map(|it| text.contains(it)),
            shown,
            "{query}"
        );
    }
}
