//! Expressions and versions in policies, retention by version and group, and the reasons of a preview.

use roadstead_tests::cli::run_cli;
use roadstead_tests::{Registry, Repository, Setup};
use serde_json::{Value, json};

use super::scenario::{apply, cli, file, json, manifest, push, start, tags};

const GUIDE: &str = include_str!("../../../../docs/guides/policies.md");

/// Returns the example in the guide that has this text.
pub(crate) fn example(text: &str) -> &'static str {
    let mut blocks = GUIDE
        .split("```yaml\n")
        .flat_map(|it| it.split("```").next());
    blocks.find(|it| it.contains(text)).expect("an example")
}

/// Projects need an `access` section.
fn with_projects(setup: Setup) -> Setup {
    let rules = "rules: [{repositories: ['**'], anonymous: true, actions: [push]}]";
    setup.with("access", rules)
}

fn push_all(repository: &Repository, names: &str) {
    for (seed, tag) in (1..).zip(names.split(' ')) {
        push(repository, tag, seed);
    }
}

/// Returns each tag of a preview's list with its rule and reason.
fn explained(list: &Value) -> Vec<String> {
    let rows = list.as_array().expect("a list").iter();
    let line = |it: &Value| format!("{}: {}: {}", it["tag"], it["rule"], it["reason"]);
    rows.map(|it| line(it).replace('"', "")).collect()
}

fn survivors(policy: &str, pushed: &str) -> Value {
    let registry = start(policy);
    let app = registry.repository("shop/web");
    push_all(&app, pushed);
    cli(&registry, "retention run").expect_exit(0);
    let shown = cli(&registry, "policy show").expect_exit(0).stdout;
    assert!(apply(&registry, shown).stdout.contains("unchanged"));
    tags(&app)
}

#[test]
fn backports_do_not_displace_the_releases_of_another_minor_version() {
    let pushed = "2.0.0 v2.1.0 1.9.10 1.9.8 1.9.9 1.9.11 1.9.7 1.9 1.9.1-rc1";
    assert_eq!(
        survivors(example("per: minor"), pushed),
        json!([
            "1.9",
            "1.9.1-rc1",
            "1.9.10",
            "1.9.11",
            "1.9.9",
            "2.0.0",
            "v2.1.0"
        ])
    );
}

#[test]
fn a_busy_branch_does_not_displace_the_builds_of_others() {
    let quiet = (0..20).map(|branch| format!("fix-{branch:02}-abcdef0"));
    let busy = (0..7).map(|build| format!("main-abcdef{build}"));
    let mut pushed = Vec::from_iter(quiet.chain(busy));
    pushed.insert(0, "release-1-abcdef0".to_owned());
    let kept = survivors(example("groups: 20"), &pushed.join(" "));
    let removed = ["fix-00-abcdef0", "main-abcdef0", "main-abcdef1"];
    pushed.retain(|tag| !removed.contains(&tag.as_str()));
    pushed.sort();
    assert_eq!(kept, json!(pushed));
}

#[test]
fn each_architecture_keeps_its_own_releases() {
    let pushed = "10-amd64 9-amd64 3-amd64 3-arm64 2-arm64 1-arm64 1";
    assert_eq!(
        survivors(example("arm64"), pushed),
        json!(["1", "10-amd64", "2-arm64", "3-arm64", "9-amd64"])
    );
}

#[test]
fn only_final_releases_are_immutable() {
    let registry = start(example("# final releases"));
    let app = registry.repository("shop/web");
    push_all(&app, "1.20.3 1.20.3-rc1 1.20 latest");
    push(&app, "other", 9);
    for (tag, status) in [
        ("1.20.3", 403),
        ("1.20.3-rc1", 201),
        ("1.20", 201),
        ("latest", 201),
    ] {
        app.put_manifest(tag, &manifest(9)).expect(status);
    }
    let range = "immutability: [{repositories: ['**'], tags: ['*'], versions: 1.20}]";
    apply(&registry, range).expect_exit(0);
    app.delete_manifest("1.20").expect(403);
    app.put_manifest("latest", &manifest(1)).expect(201);
}

#[test]
fn the_preview_names_the_rule_that_keeps_each_tag() {
    let registry = Registry::start(with_projects(Setup::default()));
    let policy = "immutability: [{repositories: ['**'], tags: [stable]}]
retention:
  - {repositories: [other], keep: {last: 1}}
  - {repositories: ['**'], except: [latest], keep: {last: 1, order: version, per: minor}}
  - {repositories: ['**'], versions: '<1.1', keep: {tags: ['/^.*0$/']}}";
    apply(&registry, policy).expect_exit(0);
    push_all(
        &registry.repository("shop/web"),
        "1.0.0 1.0.1 1.0.2 1.0.3 stable latest main",
    );
    push_all(&registry.repository("bank/web"), "1.0.1 1.0.2");
    let project = "{kind: Project, name: shop, policy: {retention: [
        {repositories: [shop/**], tags: ['1.0.2'], keep: {last: 1}},
        {repositories: [shop/**], tags: ['1.0.2'], keep: {last: 2}}]}}";
    let path = file(&registry, project);
    let preview = json(&registry, &format!("retention preview --policy {path}"));
    assert_eq!(
        explained(&preview["kept"]),
        [
            "1.0.0: rule 3 of the global policy: named /^.*0$/",
            "1.0.2: rule 2 of project shop: among the last 2",
            "1.0.3: rule 2 of the global policy: among the highest 1 of 1.0",
            "stable: null: immutable",
            "latest: null: no rule selects it",
            "main: rule 2 of the global policy: it has no version or group to order it by",
        ]
    );
    assert_eq!(
        explained(&preview["tags"]),
        ["1.0.1: null: not named /^.*0$/, not among the highest 1 of each minor version"]
    );

    assert_eq!(json(&registry, "retention preview")["total"]["tags"], 3);
    cli(&registry, &format!("apply -f {path}")).expect_exit(0);
    assert_eq!(
        json(&registry, "retention preview --repository shop"),
        preview
    );
    let table = cli(&registry, "retention preview").expect_exit(0).stdout;
    assert!(table.contains("rule 2 of project shop"), "{table}");
    let path = file(&registry, "{kind: Group, name: a}");
    run_cli(&registry, &["retention", "preview", "--policy", &path])
        .expect_failure(3, &["has no policy"]);
}

#[test]
fn a_mistake_in_a_selector_is_refused_with_its_place() {
    let registry = start("{}");
    for (keys, reason) in [
        (
            "tags: ['/^v(1$/'], keep: {last: 1}",
            "at character 4: unclosed group",
        ),
        (
            "except: ['/v1/'], keep: {last: 1}",
            "at character 2: an expression must start",
        ),
        (
            "versions: '>=1 <two', keep: {last: 1}",
            "at character 6: expected a version",
        ),
        ("versions: '', keep: {last: 1}", "versions has no value"),
        ("except: null, keep: {last: 1}", "except has no value"),
        ("except: [a], untagged: 1h", "keeps nothing"),
        ("keep: {last: 1, per: group}", "the capture `group`"),
        ("keep: {last: 1, per: branch}", "minor"),
        ("keep: {last: 1, per: null}", "per has no value"),
        ("keep: {last: 1, groups: 2}", "needs `per`"),
        ("keep: {pushedwithin: 1h, order: version}", "only to `last`"),
        (
            "keep: {last: 1, order: version, count: images}",
            "counts versions",
        ),
    ] {
        apply(
            &registry,
            format!("retention:\n- {{repositories: [app], {keys}}}"),
        )
        .expect_failure(3, &["policy.yml:2:", reason]);
    }
    let many = json!({ "repositories": ["app"], "tags": vec!["/^a$/"; 101] });
    apply(&registry, json!({ "immutability": [many] }).to_string())
        .expect_failure(3, &["more than 100 regular expressions"]);
}
