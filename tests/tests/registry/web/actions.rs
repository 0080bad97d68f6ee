//! Deletions and administration.

use roadstead_tests::receiver::Receiver;
use roadstead_tests::{Setup, wait};
use serde_json::json;

use super::fixture::{
    Forms, api, apply_policy, attach, attribute, basic, column, page, text, user, with_rules,
};

const TAG: (&str, &str) = ("/ui/delete/team/app:1.0", "confirm=team/app:1.0");
const REPOSITORY: (&str, &str) = ("/ui/delete/team/app", "confirm=team/app");
const ROBOT: (&str, &str) = (
    "/ui/admin/robots",
    "name=ci&repositories=team/**,+base/*&actions=pull&days=7",
);

#[test]
fn forged_and_unauthorized_forms_change_nothing() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    admin.repository("team/app").push_image("1.0", 1);
    let forms = Forms::new(&admin);
    let before = api(&admin, "admin/audit");
    for (path, fields) in [
        TAG,
        REPOSITORY,
        ROBOT,
        ("/ui/admin/storage", "action=pause"),
    ] {
        let signed = format!("csrf={}&{fields}", forms.token);
        let post = || admin.request("POST", path).header("cookie", &forms.cookie);
        post().body(fields).send().expect(403);
        post()
            .header("sec-fetch-site", "cross-site")
            .body(signed.clone())
            .send()
            .expect(403);
        let other_browser = Forms {
            token: forms.token.clone(),
            ..Forms::new(&admin)
        };
        other_browser.post(&admin, path, fields).expect(403);
        admin.get(&format!("{path}?{signed}")).expect(200);
        forms
            .post(&user(&registry, "reader"), path, fields)
            .expect(403);
        forms.post(&registry.client(), path, fields).expect(303);
    }
    assert_eq!(api(&admin, "admin/audit"), before);
}

#[test]
fn deletions_need_confirmation_and_respect_immutability() {
    let registry = with_rules(Setup::default());
    let [admin, owner, cleaner] = ["admin", "owner", "cleaner"].map(|name| user(&registry, name));
    let repository = admin.repository("team/app");
    repository.push_image("1.0", 1);
    repository.push_image("latest", 1);
    let forms = Forms::new(&admin);
    apply_policy(
        &registry,
        "immutability: [{repositories: ['**'], tags: ['1.*']}]",
    );
    let tags = api(&admin, "tags?repository=team/app&sort=name");
    assert_eq!(column(&tags["items"], "is_immutable"), json!([true, false]));
    for (path, fields) in [TAG, REPOSITORY] {
        forms.post(&owner, path, "confirm=team/other").expect(400);
        assert!(text(&forms.post(&owner, path, fields).expect(403)).contains("immutable"));
    }
    apply_policy(&registry, "{}");

    forms.post(&cleaner, TAG.0, TAG.1).expect(303);
    forms.post(&cleaner, REPOSITORY.0, REPOSITORY.1).expect(403);
    assert_eq!(repository.tags("").json()["tags"], json!(["latest"]));
    assert_eq!(
        column(&api(&admin, "admin/audit?user=cleaner")["items"], "action"),
        json!(["tag.delete"])
    );
    forms.post(&owner, REPOSITORY.0, REPOSITORY.1).expect(303);
    repository.get_manifest("latest").expect(404);
    assert_eq!(api(&admin, "search?q=app")["total"], 0);
}

#[test]
fn disabled_deletion_also_applies_to_administrators() {
    let registry = with_rules(Setup::plain());
    let admin = user(&registry, "admin");
    admin.repository("team/app").push_image("1.0", 1);
    for (path, fields) in [TAG, REPOSITORY] {
        Forms::new(&admin).post(&admin, path, fields).expect(405);
    }
    admin.repository("team/app").get_manifest("1.0").expect(200);
}

#[test]
fn refused_collection_is_not_reported_as_started() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    let forms = Forms::new(&admin);
    let post = |fields| forms.post(&admin, "/ui/admin/storage", fields);
    post("action=pause").expect(303);
    for _ in 0..10 {
        assert!(text(&post("action=run").expect(409)).contains("paused"));
    }
}

#[test]
fn robots_and_collection_are_managed_and_audited() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    let forms = Forms::new(&admin);
    let robot = |path: &str, fields: &str| {
        let html = text(&forms.post(&admin, path, fields).expect(200));
        basic(
            &registry,
            "robot+ci",
            &format!("rsr_{}", attribute(&html, "data-copy=\"rsr_")),
        )
    };
    let first = robot(ROBOT.0, ROBOT.1);
    first.get("/v2/").expect(200);
    assert_eq!(
        api(&admin, "admin/robots")["items"][0]["grants"],
        json!(["team/**:pull", "base/*:pull"])
    );
    let again = text(&forms.post(&admin, ROBOT.0, ROBOT.1).expect(409));
    assert!(again.contains("already exists") && again.contains("value=\"ci\""));
    let second = robot("/ui/admin/robots/ci/rotate", "confirm=ci");
    first.get("/v2/").expect(401);
    second.get("/v2/").expect(200);
    forms
        .post(&admin, "/ui/admin/robots/ci/revoke", "confirm=ci")
        .expect(303);
    second.get("/v2/").expect(401);

    for action in ["pause", "resume", "run"] {
        forms
            .post(&admin, "/ui/admin/storage", &format!("action={action}"))
            .expect(303);
        assert_eq!(api(&admin, "admin/gc")["is_paused"], action == "pause");
    }
    let log = wait::until("seven audit entries", wait::LONG, || {
        let log = api(&admin, "admin/audit?user=admin");
        log["items"].get(6).is_some().then(|| log.to_string())
    });
    assert!(
        log.contains("admin.RotateRobot") && !log.contains("rsr_"),
        "{log}"
    );
}

#[test]
fn quotas_and_backlogs_are_reported() {
    let receiver = Receiver::start(500);
    let url = receiver.url();
    let remote = url.replace("/events", "");
    let setup = Setup::default()
        .with(
            "notifications",
            &format!("endpoints: [{{name: chat, url: '{url}'}}]"),
        )
        .with(
            "replication",
            &format!(
                "rules: [{{name: standby, direction: push, url: '{remote}', repositories: ['**']}}]"
            ),
        );
    let registry = with_rules(setup);
    let admin = user(&registry, "admin");
    apply_policy(&registry, "quotas: [{prefix: team, size: 1MiB}]");
    let image = admin.repository("team/app").push_image("1.0", 1);
    let size = image.config.len() + image.layers[0].len();
    assert_eq!(
        api(&admin, "admin/quotas")[1],
        json!({ "prefix": "team", "size": size, "used": size, "pending": 0, "limit": 1_048_576 })
    );
    assert!(page(&admin, "/ui/admin/storage").contains("of 1.00 MiB"));
    wait::until("both deliveries fail", wait::LONG, || {
        (page(&admin, "/ui/admin/delivery")
            .matches("Failing")
            .count()
            == 2)
            .then_some(())
    });
    assert_eq!(api(&admin, "admin/webhooks")[0]["name"], "chat");
    assert_eq!(api(&admin, "admin/replication")[0]["name"], "standby");
    let cluster = api(&admin, "admin/cluster");
    assert_eq!(
        column(&cluster["members"], "node"),
        json!([cluster["leader"]])
    );
}

#[test]
fn a_repeated_copy_links_to_what_the_source_has_revoked() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    let app = admin.repository("team/app");
    let image = app.push_image("1.0", 1).manifest;
    let sbom = attach(&app, &image, "application/spdx+json", b"{}").digest();
    let forms = Forms::new(&admin);
    let path = format!("/ui/copy/team/app:1.0@{}", image.digest());
    let copy = || text(&forms.post(&admin, &path, "target=prod/app").expect(200));
    assert!(!copy().contains("The target keeps"));

    app.delete_manifest(&sbom).expect(202);
    let html = copy();
    let link = attribute(&html, "The target keeps <a href=\"");
    assert!(link.ends_with(&format!("/r/prod/app@{sbom}")), "{link}");
}

#[test]
fn an_administrator_blocks_and_unblocks_an_image_from_its_page() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    let app = admin.repository("team/app");
    let name = format!("team/app@{}", app.push_image("1.0", 1).manifest.digest());
    let [block, unblock] = ["block", "unblock"].map(|action| format!("/ui/{action}/{name}"));
    let forms = Forms::new(&admin);
    assert!(page(&admin, "/ui/r/team/app:1.0").contains(&format!("/block/{name}")));
    assert!(page(&admin, &block).contains("Reason"));

    let other = user(&registry, "owner");
    assert!(!page(&other, "/ui/r/team/app:1.0").contains("Block image"));
    forms.post(&other, &block, "reason=x").expect(403);
    assert!(text(&forms.post(&admin, &block, "reason=").expect(400)).contains("Give a reason"));
    app.get_manifest("1.0").expect(200);

    forms.post(&admin, &block, "reason=%3Cb%3Eleak").expect(303);
    app.get_manifest("1.0").expect(403);
    let html = page(&admin, "/ui/r/team/app:1.0");
    assert!(
        html.contains("Unblock image") && !html.contains("<b>leak"),
        "{html}"
    );
    forms
        .post(&admin, &unblock, &format!("confirm={name}"))
        .expect(303);
    app.get_manifest("1.0").expect(200);
}
