//! The forms for retention, immutability and vulnerability rules.

use roadstead_tests::Setup;
use roadstead_tests::cli::run_cli;
use roadstead_tests::visitor::{attribute, text};
use serde_json::json;

use super::fixture::{api, apply_policy, user, with_rules};
use super::teams::{edit, put, sign_in, start, version};
use crate::access::projects::fixture::admin_json;

const REGISTRY: &str = "/ui/admin/policy";

#[test]
fn a_form_keeps_the_rules_and_keys_that_it_cannot_show() {
    let registry = start();
    apply_policy(
        &registry,
        "retention:
- {repositories: [ci/**], exclude: [ci/base], tags: [pr-*], keep: {last: 5, aliases: true}}
- {repositories: [tmp/**], keep: {nothing: true}}
vulnerabilities:
- repositories: [prod/**]
  deny: high
  exempt: [robot+mirror]
  allow: [{id: CVE-2099-0001, until: 2099-01-01}]
quotas: [{prefix: ci, size: 1GiB}]
minimumage: [{repositories: [prod/**], age: 72h}]",
    );
    let stored = || admin_json(&registry, "policy show")["policy"].clone();
    let (mut expected, mut admin) = (stored(), sign_in(&registry, "admin"));
    let mut submit = |query: &str, fields: &[(&str, &str)]| {
        let response = edit(&mut admin, &format!("{REGISTRY}?{query}"), fields);
        assert!(response.status < 400, "{}", text(&response));
    };

    let fields = [
        ("repositories", "ci/**"),
        ("tags", "pr-*"),
        ("keep.last", "9"),
    ];
    submit("rule=retention&index=0", &fields);
    expected["retention"][0]["keep"]["last"] = 9.into();
    let fields = [("repositories", "prod/**"), ("deny", "critical")];
    submit("rule=vulnerabilities&index=0", &fields);
    expected["vulnerabilities"][0]["deny"] = "critical".into();
    submit(
        "rule=immutability",
        &[("repositories", "a, b/**"), ("tags", "v*")],
    );
    expected["immutability"] = json!([{ "repositories": ["a", "b/**"], "tags": ["v*"] }]);
    submit("rule=retention&index=1&remove=true", &[]);
    expected["retention"].as_array_mut().unwrap().pop();
    assert_eq!(stored(), expected);
}

#[test]
fn a_preview_shows_what_a_rule_would_do_and_changes_nothing() {
    let registry = start();
    let (owner, mut visitor) = (user(&registry, "owner"), sign_in(&registry, "owner"));
    put(&owner, "projects/shop", &json!({})).expect(201);
    for (seed, tag) in [(1, "v1"), (2, "build-2"), (3, "build-3")] {
        owner.repository("shop/app").push_image(tag, seed);
    }
    user(&registry, "admin")
        .repository("shopping")
        .push_image("v9", 9);
    let before = api(&owner, "projects/shop");
    let mut preview = |section: &str, fields: &[(&str, &str)]| {
        let common = [("action", "preview"), ("repositories", "shop/**")];
        let path = format!("/ui/p/shop?tab=policy&rule={section}");
        let page = edit(&mut visitor, &path, &[fields, &common].concat());
        (page.status, text(&page).to_owned())
    };
    for (section, fields, status, words) in [
        (
            "retention",
            ("keep.last", "2"),
            200,
            ["remove 1 tag", "<dd>2 tags, "],
        ),
        (
            "immutability",
            ("tags", "v*"),
            200,
            ["protect 1 existing", "shop/app:v1"],
        ),
        (
            "vulnerabilities",
            ("deny", "critical"),
            200,
            ["3 existing images", "no scanner is running"],
        ),
        (
            "retention",
            ("keep.last", ""),
            400,
            ["remove every tag", "Preview"],
        ),
        (
            "retention",
            ("keep.pushedwithin", "30"),
            400,
            ["“Keep what was pushed within”", "value=\"30\""],
        ),
    ] {
        let (found, page) = preview(section, &[fields]);
        assert_eq!(found, status, "{page}");
        assert!(
            words.iter().all(|it| page.contains(it)),
            "{words:?}: {page}"
        );
        assert_eq!(page.contains("Save rule"), status == 200);
        assert!(!page.contains("shopping"));
    }
    let path = "/ui/p/shop?tab=policy&rule=retention";
    let rule = |last| [("repositories", "shop/**"), ("keep.last", last)];
    let seen = edit(
        &mut visitor,
        path,
        &[&rule("20")[..], &[("action", "preview")]].concat(),
    );
    let seen = attribute(&seen, "name=\"previewed\" value");
    let mut save = |last| {
        edit(
            &mut visitor,
            path,
            &[&rule(last)[..], &[("previewed", &seen)]].concat(),
        )
    };
    assert!(text(&save("1").expect(200)).contains("remove 2 tags"));
    assert_eq!(api(&owner, "projects/shop"), before);
    save("20").expect(303);
}

#[test]
fn the_suggested_retention_rule_keeps_releases() {
    let registry = start();
    let app = user(&registry, "admin").repository("shop/app");
    let old = ["v1.0.0", "1.1.0", "stable", "latest", "build-0"].map(str::to_owned);
    let builds = (1..=20).map(|number| format!("build-{number}"));
    for (seed, tag) in (1..).zip(old.into_iter().chain(builds)) {
        app.push_image(&tag, seed);
    }
    let (mut admin, path) = (
        sign_in(&registry, "admin"),
        format!("{REGISTRY}?rule=retention"),
    );
    let form = admin.get(&path);
    let keys = ["repositories", "keep.tags"];
    let values = keys.map(|key| attribute(&form, &format!("name=\"{key}\" value")));
    let mut fields = Vec::from_iter(keys.into_iter().zip(values.iter().map(String::as_str)));
    fields.push(("keep.last", "20"));
    edit(&mut admin, &path, &fields).expect(303);
    run_cli(&registry, &["retention", "run"]).expect_exit(0);
    app.get_manifest("build-0").expect(404);
    assert_eq!(app.tags("").json()["tags"].as_array().unwrap().len(), 24);
}

#[test]
fn the_retention_form_offers_releases_and_branches_without_an_expression() {
    let registry = start();
    let app = user(&registry, "admin").repository("shop/app");
    let tags = [
        "1.9.2",
        "1.9.1",
        "2.0.0",
        "fix-abcdef1",
        "main-abcdef1",
        "main-abcdef2",
        "next-abcdef1",
        "next-abcdef2",
        "prod-20260101",
        "prod-20260102",
        "v1.4.0-abcdef1",
        "v1.4.0-abcdef2",
    ];
    for (seed, tag) in (1..).zip(tags) {
        app.push_image(tag, seed);
    }
    let mut admin = sign_in(&registry, "admin");
    let choices = admin.get(&format!("{REGISTRY}?rule=retention"));
    let fields = [
        ("repositories", "shop/**"),
        ("keep.last", "1"),
        ("keep.groups", "20"),
    ];
    for (preset, reason) in [
        ("releases", "among the highest 1 of 1.9"),
        ("branches", "among the last 1 of fix"),
    ] {
        assert!(text(&choices).contains(&format!("preset={preset}")));
        let path = format!("{REGISTRY}?rule=retention&preset={preset}");
        let form = admin.get(&path);
        assert!(!text(&form).contains("name=\"tags\""));
        let except = (preset == "branches").then(|| attribute(&form, "name=\"except\" value"));
        let mut fields = fields.to_vec();
        fields.extend(except.as_deref().map(|it| ("except", it)));
        let preview = edit(
            &mut admin,
            &path,
            &[&fields[..], &[("action", "preview")]].concat(),
        );
        assert!(text(&preview).contains(reason), "{}", text(&preview));
        edit(&mut admin, &path, &fields).expect(303);
    }
    run_cli(&registry, &["retention", "run"]).expect_exit(0);
    let kept = tags
        .into_iter()
        .filter(|it| !["1.9.1", "next-abcdef1"].contains(it));
    assert_eq!(app.tags("").json()["tags"], json!(Vec::from_iter(kept)));
    assert!(text(&admin.get(REGISTRY)).contains("of each of the 20 newest groups"));

    let path = format!("{REGISTRY}?rule=retention&index=1");
    let with = |tags| [&fields[..], &[("tags", tags), ("keep.per", "group")]].concat();
    let refused = edit(&mut admin, &path, &with("/^(?<group>.+$/")).expect(400);
    assert!(text(&refused).contains("at character 3"));
    edit(&mut admin, &path, &with("a,/^(?<group>.+)-.{7,40}$/, b")).expect(303);
    assert_eq!(
        admin_json(&registry, "policy show")["policy"]["retention"][1]["tags"],
        json!(["a", "/^(?<group>.+)-.{7,40}$/", "b"])
    );
}

#[test]
fn an_outdated_form_does_not_change_the_rule_that_took_its_place() {
    let registry = start();
    let rule = |name: &str| format!("\n- {{repositories: [{name}], tags: [v*]}}");
    apply_policy(
        &registry,
        &format!("immutability:{}{}", rule("a"), rule("b")),
    );
    let (mut admin, path) = (
        sign_in(&registry, "admin"),
        format!("{REGISTRY}?rule=immutability&index=0"),
    );
    let old = version(&admin.get(&path));
    apply_policy(&registry, &format!("immutability:{}", rule("b")));
    let before = admin_json(&registry, "policy show");
    let fields = [
        ("version", old.as_str()),
        ("repositories", "a"),
        ("tags", "x"),
    ];
    let refused = admin.submit(&path, &fields).expect(412);
    assert!(text(&refused).contains("name=\"repositories\" value=\"b\""));
    admin
        .submit(&format!("{path}&remove=true"), &fields)
        .expect(412);
    edit(&mut admin, REGISTRY, &[("policy", " ")]).expect(400);
    for name in ["viewer", "operator"] {
        let mut visitor = sign_in(&registry, name);
        edit(&mut visitor, REGISTRY, &[("action", "preview")]).expect(200);
        edit(&mut visitor, REGISTRY, &[("policy", "{}")]).expect(403);
    }
    assert_eq!(admin_json(&registry, "policy show"), before);
}

#[test]
fn a_policy_from_a_file_has_no_form() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "immutability: [{repositories: [a], tags: [v*]}]").unwrap();
    let setting = format!("file: {}", file.path().display());
    let registry = with_rules(Setup::default().with("policy", &setting));
    let mut admin = sign_in(&registry, "admin");
    let page = admin.get(REGISTRY).expect(200);
    assert!(text(&page).contains("policy.file") && !text(&page).contains("Add a rule"));
    edit(&mut admin, REGISTRY, &[("policy", "{}")]).expect(403);
}
