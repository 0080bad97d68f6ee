//! An auditor's questions: who had access, who pulled, and what each action was.

use std::fs;

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::visitor::{Visitor, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::{
    PASSWORD, RULES, entry, robot_form, signed_in, start, user, with_rules, words, write,
};

#[track_caller]
fn run(registry: &Registry, command: &str) -> CliOutput {
    run_cli(registry, &words(command)).expect_exit(0)
}

/// The rows of `audit list`, without the header.
#[track_caller]
fn rows(registry: &Registry, options: &str) -> Vec<String> {
    let table = run(registry, format!("audit list {options}").trim()).stdout;
    table.lines().skip(1).map(str::to_owned).collect()
}

/// The rows of an audit page.
#[track_caller]
fn page_rows(visitor: &mut Visitor, path: &str) -> Vec<String> {
    let page = visitor.get(path).expect(200);
    let rows = text(&page).split("<tr data-kind=").skip(1);
    rows.map(str::to_owned).collect()
}

/// Waits for this many records, and returns the occasion and the document of each, oldest first.
#[track_caller]
fn records(registry: &Registry, count: usize) -> Vec<(String, Value)> {
    until(&format!("{count} records of access"), LONG, || {
        let log = run_cli_json(registry, &words("audit list --action RecordAccess"));
        let (mut records, mut document) = (Vec::new(), String::new());
        for entry in log["entries"].as_array()?.iter().rev() {
            let (header, part) = entry["detail"].as_str()?.split_once(" settings=")?;
            document += part;
            if let Ok(whole) = serde_json::from_str(&document) {
                records.push((header.split(' ').nth(1)?.to_owned(), whole));
                document.clear();
            }
        }
        (records.len() == count).then_some(records)
    })
}

fn edit_config(registry: &Registry, from: &str, to: &str) {
    let config = fs::read_to_string(registry.config()).expect("a readable file");
    assert!(config.contains(from), "{config}");
    fs::write(registry.config(), config.replace(from, to)).expect("a writable file");
}

#[test]
fn access_is_recorded_at_each_start_and_each_change() {
    let mut registry = start(Setup::default().with("access", RULES));
    let first = &records(&registry, 1)[0].1;
    assert_eq!(
        first["access"]["rules"][5],
        json!({ "repositories": ["**"], "actions": ["admin"], "users": ["root"] })
    );
    assert_eq!(first["access"]["groups"]["developers"], json!(["writer"]));

    edit_config(&registry, "users: [root]", "users: [root, reader]");
    let second = &records(&registry, 2)[1].1;
    assert_eq!(second["access"]["rules"][5]["users"][1], "reader");
    write(&registry, "htpasswd", &entry("root", PASSWORD));
    assert_eq!(records(&registry, 3)[2].1["htpasswd"], json!(["root"]));

    // A new password changes no name.
    write(&registry, "htpasswd", &entry("root", "another"));
    until("the password is replaced", LONG, || {
        (user(&registry, "root").get("/v2/").status == 401).then_some(())
    });
    registry.restart();
    let all = records(&registry, 4);
    assert_eq!(
        Vec::from_iter(all.iter().map(|(occasion, _)| &occasion[9..])),
        ["start", "reload", "reload", "start"]
    );
    assert!(!format!("{all:?}").contains("$2"));
    let table = run(&registry, "audit list --action access --limit 1").stdout;
    assert!(table.contains("admin on **: root, reader"), "{table}");
}

#[test]
fn a_large_htpasswd_file_is_recorded_whole_in_one_row() {
    let registry = start(Setup::default());
    records(&registry, 1);
    let line = entry("", PASSWORD);
    let names = Vec::from_iter((0..8_000).map(|number| format!("employee-{number:05}")));
    let file = String::from_iter(names.iter().map(|name| format!("{name}{line}")));
    write(&registry, "htpasswd.new", &file);
    let directory = registry.directory();
    fs::rename(directory.join("htpasswd.new"), directory.join("htpasswd")).unwrap();
    assert_eq!(records(&registry, 2)[1].1, json!({ "htpasswd": names }));
    assert_eq!(rows(&registry, "").len(), 2);
    let table = run(&registry, "audit list --action access").stdout;
    assert_eq!(table.matches("employee-").count(), names.len());
}

#[test]
fn the_removal_of_all_access_settings_is_recorded() {
    let mut registry = Registry::start(Setup::default().with("access", "rules: []"));
    records(&registry, 1);
    registry.stop();
    edit_config(&registry, "access:\n  rules: []", "auth: none");
    registry.run();
    assert_eq!(records(&registry, 2)[1].1, json!({}));
    assert!(rows(&registry, "")[0].contains("no access rules and no htpasswd file"));
}

#[test]
fn a_search_says_what_the_log_does_not_cover() {
    let registry = with_rules();
    records(&registry, 1);
    let mut root = signed_in(&registry, "root");
    for (name, value, note) in [
        ("action", "pull", "in the access log"),
        ("until", "2020-03-01", "audit log begins at 20"),
        ("since", "2020-03-01", "audit log begins at 20"),
        ("repository", "team/app", "belong to no repository"),
    ] {
        let command = format!("audit list --{name} {value}");
        assert!(run(&registry, &command).stderr.contains(note), "{command}");
        let printed = run(&registry, &format!("{command} --output json"));
        let document: Value = serde_json::from_str(&printed.stdout).unwrap();
        assert!(printed.stderr.contains(note) && document.as_object().unwrap().len() == 2);
        let page = root.get(&format!("/ui/admin/audit?{name}={value}"));
        assert!(text(&page).contains(note), "{name}");
    }
    assert_eq!(run(&registry, "audit list").stderr, "");
    let cut = run(&registry, "audit list --limit 1 --output json").stderr;
    assert!(cut.contains("--limit 0 lists all"), "{cut}");
}

#[test]
fn the_access_log_names_who_pulled_which_digest() {
    let registry = with_rules();
    let pushed = user(&registry, "writer").repository("team/app");
    let digest = pushed.push_image("v1", 1).manifest.digest();
    let request = user(&registry, "reader").request("GET", "/v2/team/app/manifests/v1");
    let request = request.header("referer", "sha256:forged");
    request.header("user-agent", "a").send().expect(200);
    let line = registry.wait_for_log(&[" reader [", "GET /v2/team/app/manifests/v1 "]);
    let ending = format!(" \"{digest}\" \"a\"");
    assert!(line.trim_end().ends_with(&ending), "{line}");
    registry.wait_for_log(&["PUT /v2/team/app/manifests/v1 ", digest.as_str()]);
}

#[test]
fn a_restore_or_a_copy_is_one_row_in_every_interface() {
    let receiver = Receiver::start(200);
    let endpoints = format!("endpoints: [{{name: ci, url: '{}'}}]", receiver.url());
    let setup = Setup::default().with("notifications", &endpoints);
    let registry = start(setup.with("access", RULES));
    run(&registry, "project create shop");
    let client = user(&registry, "root");
    client.repository("shop/web").push_image("v1", 1);
    let mut root = signed_in(&registry, "root");
    run(&registry, "image delete shop/web:v1 --yes");
    root.submit("/ui/trash", &[("restore", "shop/web:v1")]);
    let entries = &run_cli_json(&registry, &words("audit list --action restore"))["entries"];
    assert_eq!(entries[0]["action"], "manifest.push");
    run(&registry, "image delete shop/web:v1 --yes");
    run(&registry, "trash restore shop/web:v1");
    run(&registry, "image copy shop/web:v1 shop/live:v1");

    let restored = "restored shop/web:v1 from the trash";
    let expected = [
        "Someone copied shop/web:v1 to shop/live:v1",
        &format!("Someone {restored}"),
        "Someone deleted shop/web:v1",
        &format!("root {restored}"),
        "Someone deleted shop/web:v1",
        "root signed in",
        "root pushed shop/web:v1",
        "Someone created the project shop",
        "recorded who has access",
    ];
    for rows in [rows(&registry, ""), page_rows(&mut root, "/ui/admin/audit")] {
        assert_eq!(rows.len(), expected.len(), "{rows:#?}");
        for (row, sentence) in rows.iter().zip(expected) {
            assert!(row.contains(sentence), "{sentence}: {row}");
        }
    }
    for (action, count, sentence) in [("restore", 2, restored), ("copy", 1, "shop/live:v1")] {
        for rows in [
            rows(&registry, &format!("--action {action}")),
            rows(&registry, &format!("--action {action} --repository shop")),
            page_rows(&mut root, &format!("/ui/admin/audit?action={action}")),
            page_rows(&mut root, &format!("/ui/p/shop?tab=audit&action={action}")),
        ] {
            assert_eq!(rows.len(), count, "{rows:#?}");
            assert!(rows.iter().all(|row| row.contains(sentence)), "{rows:#?}");
        }
    }
    // Webhooks see the request's method alone.
    let pushes = receiver.wait_for(8);
    let methods = Vec::from_iter(pushes.iter().map(|it| &it["request"]["method"]));
    assert!(methods.contains(&&json!("POST")), "{methods:?}");
}

#[test]
fn a_long_action_is_one_row_whatever_the_limit() {
    let registry = with_rules();
    let repository = user(&registry, "root").repository("app");
    let manifest = repository.push_image("v1", 1).manifest;
    for batch in 0..14 {
        let tags = Vec::from_iter((0..50).map(|number| format!("tag=t{batch}-{number}")));
        let reference = format!("{}?{}", manifest.digest(), tags.join("&"));
        repository.put_manifest(reference, &manifest).expect(201);
    }
    run(&registry, "repository delete app --yes");
    let mut root = signed_in(&registry, "root");
    for rows in [
        rows(&registry, "--limit 2"),
        page_rows(&mut root, "/ui/admin/audit?limit=2"),
    ] {
        assert_eq!(rows.len(), 2);
        assert!(rows[1].contains("deleted the repository app"), "{rows:?}");
        assert!(rows[1].contains("701 tags"), "{rows:?}");
    }
}

#[test]
fn pages_show_no_internal_names() {
    let registry = with_rules();
    let mut root = signed_in(&registry, "root");
    root.submit("/ui/admin/robots", &robot_form("<ci>"));
    root.submit("/ui/admin/robots", &robot_form("ci"))
        .expect(200);
    let found = page_rows(&mut root, "/ui/admin/audit?action=created");
    assert!(found[0].contains("root created the robot ci"), "{found:?}");
    assert!(found[0].contains("lifetime: 7 days"), "{found:?}");
    let page = page_rows(&mut root, "/ui/admin/audit").concat();
    for internal in ["admin.", "604800", "unix_ms", "<ci>"] {
        assert!(!page.contains(internal), "{internal}: {page}");
    }
}
