//! Undoing a deletion, restoring a retention run, and rolling back a tag.

use roadstead_tests::cli::run_cli;
use roadstead_tests::visitor::{Visitor, text};
use roadstead_tests::{Registry, Repository, Response, Setup, fixture};
use serde_json::{Value, json};

use super::fixture::{api, apply_policy, attach, attribute, user, with_rules};
use super::teams::sign_in;

/// Returns a registry, its repository `team/app`, and the browser of that repository's owner.
fn start(setup: Setup) -> (Registry, Repository, Visitor) {
    let registry = with_rules(setup);
    let app = user(&registry, "admin").repository("team/app");
    let owner = sign_in(&registry, "owner");
    (registry, app, owner)
}

fn tags(repository: &Repository) -> Value {
    repository.tags("").json()["tags"].take()
}

fn html(visitor: &mut Visitor, path: &str) -> String {
    text(&visitor.get(path).expect(200)).to_owned()
}

/// Confirms a deletion, and returns the address of the page that follows.
fn delete(visitor: &mut Visitor, path: &str, subject: &str) -> String {
    let response = visitor.submit(path, &[("confirm", subject)]).expect(303);
    response.header("location").to_owned()
}

/// Submits the form of a page's Undo button as a script would, without its nonce and its origin.
fn undo(visitor: &mut Visitor, page: &str) -> Response {
    let (before, _) = page.split_once(">Undo</button>").expect("an Undo button");
    let (_, form) = before.rsplit_once("<form").expect("a form");
    let inputs = form.split("<input").skip(4);
    let fields = inputs.map(|input| (attribute(input, "name=\""), attribute(input, "value=\"")));
    visitor.submit(attribute(form, "action=\""), &Vec::from_iter(fields))
}

#[test]
fn undo_returns_a_tag_but_never_replaces_a_newer_push() {
    let (_registry, app, mut owner) = start(Setup::default());
    let image = app.push_image("1.0", 1).manifest;
    let next = delete(&mut owner, "/ui/delete/team/app:1.0", "team/app:1.0");
    let page = html(&mut owner, &next);
    assert!(page.contains("Deleted the tag team/app:1.0."), "{page}");
    assert!(text(&undo(&mut owner, &page).expect(200)).contains("Open team/app"));
    assert_eq!(app.get_manifest("1.0").expect(200).body, image.bytes());
    assert!(!html(&mut owner, &next).contains("Deleted the tag"));

    delete(&mut owner, "/ui/delete/team/app:1.0", "team/app:1.0");
    let newer = app.push_image("1.0", 2).manifest;
    assert!(text(&undo(&mut owner, &page)).contains("the tag now points to"));
    assert_eq!(app.get_manifest("1.0").expect(200).body, newer.bytes());
}

#[test]
fn undo_returns_only_the_selected_images_with_their_attachments() {
    let (_registry, app, mut owner) = start(Setup::default());
    let [earlier, first, second] =
        [("0", 1), ("1", 2), ("2", 3)].map(|(tag, seed)| app.push_image(tag, seed).manifest);
    let sbom = attach(&app, &first, "application/spdx+json", b"{}");
    let path = format!("/ui/delete/team/app@{}", earlier.digest());
    delete(&mut owner, &path, "team/app");
    let (first, second) = (first.digest(), second.digest());
    let path = format!("/ui/delete-images/team/app?digest={first}&digest={second}");
    let next = delete(&mut owner, &path, "team/app");

    let page = html(&mut owner, &next);
    assert!(
        page.contains("Deleted team/app:2, team/app:1.")
            || page.contains("Deleted team/app:1, team/app:2."),
        "{page}"
    );
    undo(&mut owner, &page).expect(200);
    assert_eq!(tags(&app), json!(["1", "2"]));
    app.get_manifest(sbom.digest()).expect(200);
    undo(&mut owner, &page).expect(404);
    assert!(!html(&mut owner, &next).contains("Undo"));
}

#[test]
fn undo_of_a_repository_is_whole_and_happens_once() {
    let (_registry, app, mut owner) = start(Setup::default());
    app.push_image("leaked", 1);
    let image = app.push_image("0", 2).manifest;
    for number in 1..300 {
        app.put_manifest(number.to_string(), &image).expect(201);
    }
    delete(&mut owner, "/ui/delete/team/app:leaked", "team/app:leaked");
    let before = tags(&app);

    let next = delete(&mut owner, "/ui/delete/team/app", "team/app");
    let page = html(&mut owner, &next);
    assert!(page.contains("Deleted the repository team/app."), "{page}");
    assert!(!text(&undo(&mut owner, &page).expect(200)).contains("Not restored"));
    assert_eq!(tags(&app), before);
    undo(&mut owner, &page).expect(404);
    assert_eq!(tags(&app), before);
    assert!(!html(&mut owner, &next).contains("Deleted the repository"));
}

#[test]
fn undo_is_offered_only_where_it_works() {
    let (registry, app, mut owner) = start(Setup::default());
    let digest = app.push_image("1.0", 1).manifest.digest();
    app.push_image("2.0", 2);
    let mut cleaner = sign_in(&registry, "cleaner");
    let path = format!("/ui/delete/team/app@{digest}");
    let next = delete(&mut cleaner, &path, "team/app");
    let page = html(&mut cleaner, &next);
    assert!(page.contains("Deleted team/app:1.0.") && !page.contains(">Undo<"));
    let offer = html(&mut owner, &next);
    for name in ["cleaner", "reader", "operator"] {
        undo(&mut sign_in(&registry, name), &offer).expect(404);
    }
    assert!(!html(&mut sign_in(&registry, "reader"), &next).contains("Deleted"));
    assert_eq!(tags(&app), json!(["2.0"]));
    for forged in [
        "team/app:2.0",
        "team/app&at=1",
        "team/app&removal=1",
        "%3Cb%3E",
    ] {
        assert!(!html(&mut owner, &format!("/ui/?deleted={forged}")).contains("Deleted"));
    }

    let (_registry, app, mut owner) = start(Setup::default().with("gc", "trash: 0s"));
    app.push_image("1.0", 1);
    let digest = app.push_image("2.0", 2).manifest.digest();
    for (target, subject) in [
        ("team/app:1.0", "team/app:1.0"),
        (format!("team/app@{digest}").as_str(), "team/app"),
        ("team/app", "team/app"),
    ] {
        let next = delete(&mut owner, &format!("/ui/delete/{target}"), subject);
        let page = html(&mut owner, &next);
        assert!(
            page.contains("Deleted the") && !page.contains(">Undo<"),
            "{page}"
        );
    }
}

#[test]
fn a_retention_run_is_restored_as_a_whole_where_the_user_may() {
    let (registry, app, mut owner) = start(Setup::default());
    let admin = user(&registry, "admin");
    let (web, secret) = (admin.repository("team/web"), admin.repository("secret/app"));
    for repository in [&app, &web, &secret] {
        for seed in 1..=3 {
            repository.push_image(&format!("build-{seed}"), seed);
        }
    }
    delete(
        &mut owner,
        "/ui/delete/team/app:build-1",
        "team/app:build-1",
    );
    apply_policy(
        &registry,
        "retention: [{repositories: ['**'], keep: {last: 1}}]",
    );
    run_cli(&registry, &["retention", "run"]).expect_exit(0);

    let trash = html(&mut owner, "/ui/trash?repository=team/app");
    assert!(trash.contains("Show the whole run"), "{trash}");
    let run = attribute(&trash, "href=\"/ui/trash?run=");
    let path = format!("/ui/trash?run={run}");
    let listed = html(&mut owner, &path);
    assert!(listed.contains("team/web:build-1") && listed.contains("Restore all"));
    assert!(!listed.contains("secret/") && !listed.contains("team/app:build-1"));
    assert!(!html(&mut sign_in(&registry, "cleaner"), &path).contains("Restore all"));
    owner.submit(&path, &[("run", "0")]).expect(400);

    let result = owner.submit(&path, &[("run", run)]).expect(200);
    assert!(text(&result).contains("3 tags"), "{}", text(&result));
    assert_eq!(tags(&app), json!(["build-2", "build-3"]));
    assert_eq!(tags(&web), json!(["build-1", "build-2", "build-3"]));
    assert_eq!(tags(&secret), json!(["build-3"]));
}

const HISTORY: &str = "/ui/r/team/app:prod?tab=history";
const CONFIRM: [(&str, &str); 1] = [("confirm", "team/app:prod")];

/// Returns the link of the first Roll back button.
fn rollback_link(visitor: &mut Visitor) -> String {
    let page = html(visitor, HISTORY);
    let rest = attribute(&page, "href=\"/ui/rollback/");
    format!("/ui/rollback/{}", rest.replace("&amp;", "&"))
}

#[test]
fn a_tag_is_rolled_back_from_its_history() {
    let (registry, app, mut owner) = start(Setup::default());
    let [good, bad] = [1, 2].map(|seed| app.push_image("prod", seed).manifest);
    let link = rollback_link(&mut owner);
    for name in ["reader", "cleaner"] {
        let mut visitor = sign_in(&registry, name);
        assert!(!html(&mut visitor, HISTORY).contains("Roll back"));
        visitor.submit(&link, &CONFIRM).expect(403);
    }
    assert!(html(&mut owner, &link).contains(&good.digest().hex()[..12]));
    assert_eq!(app.get_manifest("prod").body, bad.bytes());

    let done = owner.submit(&link, &CONFIRM).expect(303);
    assert!(html(&mut owner, done.header("location")).contains("was rolled back"));
    assert_eq!(app.get_manifest("prod").body, good.bytes());
    let log = api(&user(&registry, "admin"), "admin/audit?user=owner");
    assert_eq!(log["items"][0]["tag"], "prod", "{log}");
    assert!(rollback_link(&mut owner).ends_with(bad.digest().as_str()));
}

#[test]
fn a_rollback_changes_nothing_if_it_is_outdated_incomplete_or_forbidden() {
    let (registry, app, mut owner) = start(Setup::default());
    let platform = app.push_image("platform", 1).manifest;
    let index = fixture::index(&[platform.descriptor()]);
    app.put_manifest("prod", &index).expect(201);
    let second = app.push_image("prod", 2).manifest;
    let outdated = rollback_link(&mut owner);
    app.delete_manifest(platform.digest()).expect(202);
    assert!(text(&owner.submit(&outdated, &CONFIRM).expect(409)).contains("from the trash"));

    let current = app.push_image("prod", 3).manifest;
    owner.submit(&outdated, &CONFIRM).expect(412);
    let link = rollback_link(&mut owner);
    apply_policy(
        &registry,
        &format!("blocklist: [{{digest: '{}'}}]", second.digest()),
    );
    assert!(html(&mut owner, &link).contains("Pulls would be refused"));
    apply_policy(
        &registry,
        "immutability: [{repositories: ['**'], tags: [prod]}]",
    );
    assert!(!html(&mut owner, HISTORY).contains("Roll back"));
    owner.submit(&link, &CONFIRM).expect(403);
    apply_policy(&registry, "{}");
    app.delete_manifest(second.digest()).expect(202);
    owner.submit(&link, &CONFIRM).expect(409);
    assert_eq!(app.get_manifest("prod").body, current.bytes());
}
