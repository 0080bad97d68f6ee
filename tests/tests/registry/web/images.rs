//! Images, the trash and in-use reports over HTTP.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::{Client, Response, Setup};
use serde_json::json;

use super::fixture::{Forms, authorized, basic, page, text, user, with_rules};

fn report(client: &Client, source: &str, body: &str) -> Response {
    client
        .request("PUT", &format!("/api/v1/in-use/{source}"))
        .body(body)
        .send()
}

#[test]
fn only_the_bound_identity_reports() {
    let registry = with_rules(Setup::default().with("ui", "enabled: false"));
    user(&registry, "admin")
        .repository("team/app")
        .push_image("1.0", 1);
    let created = run_cli_json(
        &registry,
        &["robot", "create", "prod", "--grant", "none:pull"],
    );
    let robot = basic(&registry, "robot+prod", created["secret"].as_str().unwrap());
    run_cli(
        &registry,
        &[
            "in-use",
            "bind",
            "prod",
            "--identity",
            "robot+prod",
            "--repository",
            "team/**",
        ],
    )
    .expect_exit(0);
    run_cli(
        &registry,
        &["in-use", "bind", "unbound", "--repository", "**"],
    )
    .expect_exit(0);

    let token = robot
        .get("/v2/token?scope=repository:none:pull")
        .expect(200)
        .json()["token"]
        .take();
    let scoped = authorized(&registry, &format!("Bearer {}", token.as_str().unwrap()));
    report(&registry.client(), "prod", "team/app:1.0").expect(401);
    for (client, source) in [
        (&user(&registry, "admin"), "prod"),
        (&scoped, "prod"),
        (&robot, "unbound"),
        (&robot, "unknown"),
    ] {
        report(client, source, "team/app:1.0").expect_error(403, "DENIED");
    }
    let result = report(&robot, "prod", "team/app:1.0").expect(200).json();
    assert_eq!(
        result,
        json!({ "images": 1, "added": 1, "removed": 0, "unresolved": 0, "trashed": [],
            "restored": [], "unread": [] })
    );
    report(&robot, "prod", "").expect(400);
    assert_eq!(
        report(&robot, "prod?allow_empty=true", "")
            .expect(200)
            .json()["removed"],
        1
    );
}

#[test]
fn images_are_deleted_in_bulk_with_a_warning_and_restored() {
    let registry = with_rules(Setup::default());
    let [admin, owner, cleaner, reader] =
        ["admin", "owner", "cleaner", "reader"].map(|name| user(&registry, name));
    let app = admin.repository("team/app");
    let [untagged, tagged] = [1, 2].map(|seed| app.push_image("1.0", seed).manifest.digest());
    run_cli(
        &registry,
        &[
            "in-use",
            "bind",
            "prod-eu",
            "--identity",
            "admin",
            "--repository",
            "**",
        ],
    )
    .expect_exit(0);
    let pod = json!({
        "kind": "Pod",
        "metadata": { "name": "<b>web", "namespace": "shop" },
        "spec": { "containers": [{ "image": "team/app:1.0" }] },
    });
    report(&admin, "prod-eu", &pod.to_string()).expect(200);
    assert!(page(&reader, "/ui/r/team/app").contains("In use"));
    assert!(!page(&reader, "/ui/r/team/app:1.0").contains("prod-eu"));
    let details = page(&owner, "/ui/r/team/app:1.0");
    assert!(details.contains("prod-eu") && !details.contains("<b>web"));
    let listed = page(&cleaner, "/ui/r/team/app?untagged=true");
    assert!(listed.contains(untagged.as_str()) && !listed.contains(tagged.as_str()));

    let path = format!(
        "/ui/delete-images/team/app?digest={}&digest={}",
        &untagged.hex()[..12],
        &tagged.hex()[..12]
    );
    let question = page(&cleaner, &path);
    assert!(
        question.contains("is in use by prod-eu: shop/pod/") && question.contains("(untagged): "),
        "{question}"
    );
    let forms = Forms::new(&admin);
    forms.post(&reader, &path, "confirm=team/app").expect(403);
    forms
        .post(&cleaner, "/ui/delete-images/team/app", "confirm=team/app")
        .expect(303);
    assert!(page(&cleaner, "/ui/r/team/app?selected=none").contains("Nothing was deleted"));
    forms.post(&cleaner, &path, "confirm=team/app").expect(303);
    app.get_manifest(&untagged).expect(404);

    assert!(page(&cleaner, "/ui/trash").contains("team/app:1.0"));
    assert!(!page(&reader, "/ui/trash").contains("team/app"));
    forms
        .post(&cleaner, "/ui/trash", "restore=team/app:1.0")
        .expect(403);
    forms
        .post(&cleaner, "/ui/trash/purge/team/app", "confirm=team/app")
        .expect(403);
    assert!(
        text(
            &forms
                .post(&owner, "/ui/trash", "restore=team/app:1.0")
                .expect(200)
        )
        .contains("1 tag and 1 manifest")
    );
    app.get_manifest("1.0").expect(200);
    forms
        .post(&owner, "/ui/trash/purge/team/app", "confirm=team/app")
        .expect(200);
    assert!(page(&owner, "/ui/trash").contains("Nothing to restore"));
}

#[test]
fn tags_are_grouped_and_sorted_as_versions_and_namespaces_are_browsed() {
    let registry = with_rules(Setup::default());
    let (admin, reader) = (user(&registry, "admin"), user(&registry, "reader"));
    for (tag, seed) in [("2.3.12", 1), ("latest", 1), ("2.3.9", 2), ("2.10.0", 3)] {
        admin.repository("team/shop/web").push_image(tag, seed);
    }
    for name in ["team/app", "teams/other"] {
        admin.repository(name).push_image("1", 1);
    }
    let tags = page(&reader, "/ui/r/team/shop/web?sort=version");
    let positions =
        [">2.3.9<", ">2.3.12<", ">latest<", ">2.10.0<"].map(|tag| tags.find(tag).unwrap());
    assert!(
        positions.is_sorted() && tags.matches("class=\"name\"").count() == 3,
        "{tags}"
    );

    assert!(!page(&reader, "/ui/").contains("teams"));
    let team = page(&admin, "/ui/?namespace=team");
    assert!(
        team.contains("?namespace=team/shop")
            && team.contains("r/team/app")
            && !team.contains("teams/")
    );
    admin.get("/ui/?namespace=%3Cb%3E").expect(400);
}
