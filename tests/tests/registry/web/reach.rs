//! A list reaches everything that it counts.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::fixture::{Document, index};
use roadstead_tests::{Client, Registry, Repository, Setup};
use serde_json::json;

use super::fixture::{Forms, api, apply_policy, attribute, column, page, text, user, with_rules};

/// Pushes one image with the tags `t0`, `t1` and so on.
fn push_tags(repository: &Repository, count: usize) -> Document {
    let manifest = index(&[]);
    let tags = Vec::from_iter((0..count).map(|number| format!("tag=t{number}")));
    for batch in tags.chunks(50) {
        let reference = format!("{}?{}", manifest.digest(), batch.join("&"));
        repository.put_manifest(reference, &manifest).expect(201);
    }
    manifest
}

/// Returns the tags to which a page links, in order.
fn linked_tags(html: &str) -> Vec<&str> {
    let links = html.split("/ui/r/team/app:").skip(1);
    links.filter_map(|rest| rest.split('"').next()).collect()
}

fn unescaped(link: &str) -> String {
    link.replace("&#38;", "&").replace("&amp;", "&")
}

#[test]
fn every_tag_of_an_image_can_be_reached_and_filtered() {
    let registry = with_rules(Setup::default());
    let (admin, reader) = (user(&registry, "admin"), user(&registry, "reader"));
    let digest = push_tags(&admin.repository("team/app"), 520).digest();
    let filtered = page(&reader, "/ui/r/team/app?q=T49&sort=version");
    let matches = (490..500).map(|number| format!("t{number}"));
    assert!(linked_tags(&filtered)[1..].iter().copied().eq(matches));

    let path = format!("/ui/r/team/app@{digest}");
    assert!(filtered.contains(&format!("{path}?tab=tags")));
    let first = page(&reader, &format!("{path}?tab=tags"));
    let next = unescaped(attribute(&first, "rel=\"next\" href=\""));
    let second = page(&reader, &format!("{path}{next}"));
    let all = [linked_tags(&first), linked_tags(&second)].concat();
    assert!(all.into_iter().eq((0..520).map(|it| format!("t{it}"))));
    let one = page(&reader, &format!("{path}?tab=tags&q=t519"));
    assert_eq!(linked_tags(&one), ["t519"]);
    let stranger = user(&registry, "viewer");
    stranger.get(&format!("{path}?tab=tags")).expect(404);
    assert!(page(&admin, &format!("/ui/delete/team/app@{digest}")).contains("t99"));
}

#[test]
fn a_release_follows_its_candidates() {
    let registry = Registry::start(Setup::default());
    let ascending = [
        "0.9",
        "1.0.0-beta",
        "1.0.0-rc.2",
        "1.0.0-rc.10",
        "1.0.0rc1",
        "1.0.0",
        "1.0.0_build",
        "1.0.1-rc.1",
        "latest",
        "v2-rc",
        "v2",
        "v2.1",
    ];
    for tag in ascending {
        let pushed = registry.repository("app").put_manifest(tag, &index(&[]));
        pushed.expect(201);
    }
    let tags = api(&registry.client(), "tags?repository=app&sort=version");
    assert_eq!(column(&tags["items"], "tag"), json!(ascending));
}

#[test]
fn a_sort_that_runs_out_of_time_shows_no_wrong_order() {
    let registry = Registry::start(Setup::default().variable("ROADSTEAD_SORT_TIMEOUT_MS", "0"));
    registry.repository("app").push_image("1", 1);
    for path in ["/ui/r/app?", "/api/v1/tags?repository=app&"] {
        let refusal = registry.client().get(&format!("{path}sort=size"));
        assert!(text(&refusal.expect(400)).contains("filter them first"));
        page(&registry.client(), &format!("{path}sort=name"));
    }
}

#[test]
fn a_preview_pages_through_its_lists_and_saves_nothing() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    push_tags(&admin.repository("team/app"), 127);
    let (forms, path) = (Forms::new(&admin), "/ui/admin/policy");
    let policy = "immutability: [{repositories: ['**'], tags: ['*']}]";
    let fields = format!("action=preview&policy={policy}");
    let first = text(&forms.post(&admin, path, &fields).expect(200));
    let next = unescaped(attribute(&first, "formaction=\""));
    let second = forms.post(&admin, &format!("{path}{next}"), &fields);
    let second = text(&second.expect(200));
    assert!(second.contains("101–127 of 127") && !second.contains(">Next<"));
    let mut all = [linked_tags(&first), linked_tags(&second)].concat();
    all.dedup();
    assert_eq!(all.len(), 127);
    let app = admin.repository("team/app");
    app.delete_manifest("t0").expect(202);
}

#[test]
fn an_audit_row_lists_every_change_and_repository() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    for (name, count) in [("team/app", 38), ("team/b", 2), ("team/c", 2)] {
        push_tags(&admin.repository(name), count);
    }
    let policy = "retention: [{repositories: ['team/**'], tags: ['t*'], keep: {tags: [t0]}}]";
    apply_policy(&registry, policy);
    let run = run_cli_json(&registry, &["retention", "run"])["run"].to_string();
    run_cli(&registry, &["trash", "restore", "--run", &run]).expect_exit(0);
    let log = page(&admin, "/ui/admin/audit");
    let mut rows = log.split("<tr data-kind");
    let html = rows.find(|row| row.contains(" restored ")).expect("a row");
    assert_eq!(html.matches("<li>").count(), 39, "{html}");
    for name in ["team/app", "team/b", "team/c"] {
        assert!(html.contains(&format!(">{name}</a>")), "{name}: {html}");
    }
}

#[test]
fn a_deleted_image_is_unblocked_from_the_list() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    let app = admin.repository("team/app");
    let digest = app.push_image("1", 1).manifest.digest();
    let block = ["image", "block", "team/app:1", "--reason", "<b>leak"];
    run_cli(&registry, &block).expect_exit(0);
    assert!(page(&admin, "/ui/admin/blocked").contains(">team/app</a>"));
    app.delete_manifest(&digest).expect(202);

    let (html, path) = (
        page(&admin, "/ui/admin/blocked"),
        format!("/ui/unblock/{digest}"),
    );
    assert!(html.contains(&path) && html.contains("leak") && !html.contains("<b>leak"));
    let (forms, fields) = (Forms::new(&admin), format!("confirm={digest}"));
    let owner = user(&registry, "owner");
    forms.post(&owner, &path, &fields).expect(403);
    forms.post(&admin, &path, &fields).expect(303);
    assert!(page(&admin, "/ui/admin/blocked").contains("No blocked images"));
    app.push_image("1", 1);
    app.get_manifest("1").expect(200);
}

fn trashed(client: &Client, filter: &str) -> String {
    let found = api(client, &format!("trash?q={filter}"));
    let items = found["items"].as_array().expect("a list").iter();
    let names = items.map(|it| format!("{}:{}", it["repository"], it["tag"]).replace('"', ""));
    Vec::from_iter(names).join(" ")
}

#[test]
fn the_trash_is_filtered_by_name_tag_and_digest() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    let app = admin.repository("team/app");
    let digest = app.push_image("PR-17", 1).manifest.digest();
    app.push_image("1.0", 2);
    admin.repository("team/gone").push_image("PR-18", 3);
    for command in [
        ["image", "delete", "team/app:PR-17", "--yes"],
        ["image", "delete", "team/app:1.0", "--yes"],
        ["repository", "delete", "team/gone", "--yes"],
    ] {
        run_cli(&registry, &command).expect_exit(0);
    }
    for (filter, expected) in [
        ("team/app", "team/app:1.0 team/app:PR-17"),
        ("team/app:PR-17", "team/app:PR-17"),
        ("pr-1", "team/gone:PR-18 team/app:PR-17"),
        ("gone", "team/gone:null"),
        (&digest.hex()[..12], "team/app:PR-17"),
        (&format!("team/app@{digest}"), "team/app:PR-17"),
        ("app:2", ""),
    ] {
        assert_eq!(trashed(&admin, filter), expected, "{filter}");
    }
    let html = page(&admin, "/ui/trash?repository=team/app");
    assert!(html.contains("<form class=\"search\" action=\"/ui/trash\">"));
    assert!(html.contains("name=\"repository\" value=\"team/app\""));
}
