//! Sorting, filtering, paging and search.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::fixture::index;
use roadstead_tests::{Client, Group, Registry, Setup, wait};
use serde_json::{Value, json};

use super::fixture::{api, column, page, push_config};

/// Follows `next` to the end, and checks that `previous` leads back to the same pages.
fn all_tags(client: &Client, query: &str) -> Vec<Value> {
    let get = |cursor: &Value| {
        api(
            client,
            &format!(
                "tags?repository=app&{query}&cursor={}",
                cursor.as_str().unwrap_or("")
            ),
        )
    };
    let (mut current, mut items) = (get(&Value::Null), Vec::new());
    loop {
        assert_eq!(current["offset"], items.len());
        items.extend_from_slice(current["items"].as_array().expect("items"));
        if current["next"].is_null() {
            assert_eq!(current["total"], items.len());
            return items;
        }
        let next = get(&current["next"]);
        assert_eq!(get(&next["previous"]), current);
        current = next;
    }
}

#[test]
fn every_order_pages_through_each_tag_once() {
    let registry = Registry::start(Setup::default());
    let (client, repository) = (registry.client(), registry.repository("app"));
    for number in 0..12 {
        push_config(
            &repository,
            &format!("T{}", number * 5 % 12),
            &" ".repeat(1 + number % 3),
        );
    }
    for (sort, field) in [
        ("name", "tag"),
        ("pushed", "pushed_at_unix_ms"),
        ("size", "size"),
    ] {
        let mut expected = all_tags(&client, "");
        assert_eq!(expected.len(), 12);
        expected.sort_by_key(|it| (it[field].as_u64(), it["tag"].as_str().map(str::to_owned)));
        for order in ["asc", "desc"] {
            for limit in [1, 5, 6] {
                assert_eq!(
                    all_tags(&client, &format!("sort={sort}&order={order}&limit={limit}")),
                    expected
                );
            }
            expected.reverse();
        }
    }

    let query = "tags?repository=app&q=t1&sort=name&limit=1";
    let first = api(&client, query);
    repository.delete_manifest("T1").expect(202);
    let second = api(
        &client,
        &format!("{query}&cursor={}", first["next"].as_str().unwrap()),
    );
    assert_eq!(column(&second["items"], "tag"), json!(["T10"]));

    repository.push_image("Pulled", 1);
    page(&client, "/ui/r/app:T0?tab=manifest");
    repository.get_manifest("Pulled").expect(200);
    let tags = wait::until("the pull is recorded", wait::LONG, || {
        Some(all_tags(&client, "sort=pulled")).filter(|tags| tags[0]["tag"] == "Pulled")
    });
    assert!(
        tags[1]["pulled_at_unix_ms"].is_null(),
        "viewing is not pulling"
    );
}

#[test]
fn long_lists_are_complete_in_the_api_and_the_cli() {
    let registry = Registry::start(Setup::default());
    let client = registry.client();
    let manifest = index(&[]);
    for batch in 0..22 {
        let tags: Vec<_> = (0..50)
            .map(|it| format!("tag=v{:04}", batch * 50 + it))
            .collect();
        registry
            .repository("app")
            .put_manifest(
                format!("{}?{}", manifest.digest(), tags.join("&")),
                &manifest,
            )
            .expect(201);
    }
    let listed = run_cli_json(
        &registry,
        &["tag", "list", "app", "--sort", "name", "--limit", "0"],
    );
    assert_eq!(
        column(&listed["tags"], "tag"),
        (0..1_100).map(|it| format!("v{it:04}")).collect::<Value>()
    );
    let table = run_cli(&registry, &["search", "v", "--limit", "2"])
        .expect_exit(0)
        .stdout;
    assert!(
        table.contains("v0001") && table.contains("showing 2 of 1100 results"),
        "{table}"
    );
    for sort in ["size", "pulled"] {
        let sorted = api(&client, &format!("tags?repository=app&sort={sort}"));
        assert_eq!(sorted["total"], 1_100);
    }
    assert!(page(&client, "/ui/r/app").contains(">+1,089<"));
    run_cli(&registry, &["tag", "list", "missing"]).expect_failure(5, &["missing"]);
    run_cli(&registry, &["search", " "]).expect_failure(2, &["name, tag or digest"]);
}

#[test]
fn search_ranks_names_tags_and_digests_on_any_node() {
    let group = Group::start(3);
    let writer = group.client(0);
    let manifest = writer
        .repository("team/web")
        .push_image("1.2.3", 1)
        .manifest;
    writer.repository("a/webhook").push_image("1.2", 2);
    writer.repository("base").push_image("for-Web", 3);
    writer.repository("base").push_image("web", 4);
    let digest = manifest.digest();
    let cases = [
        (
            "+WEB+",
            "repository team/web, repository a/webhook, tag base web, tag base for-Web",
        ),
        ("1.2", "tag a/webhook 1.2, tag team/web 1.2.3"),
        ("team/:1.2", "tag team/web 1.2.3"),
        (&digest.hex()[..8], "manifest team/web"),
        (&format!("web:old@{digest}"), "manifest team/web"),
        (&format!("base@{digest}"), ""),
        (
            manifest.value["layers"][0]["digest"].as_str().unwrap(),
            "blob team/web",
        ),
        (".*", ""),
        ("%00%C3%A9", ""),
    ];
    let describe = |hit: &Value| {
        let fields = ["kind", "repository", "tag"]
            .into_iter()
            .filter_map(|name| hit[name].as_str());
        fields.collect::<Vec<_>>().join(" ")
    };
    for (number, (query, expected)) in cases.into_iter().enumerate() {
        let found = api(&group.client(number % 3), &format!("search?q={query}"));
        let hits: Vec<_> = found["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(describe)
            .collect();
        assert_eq!(hits.join(", "), expected, "{query}");
    }
    for (query, first) in [
        ("", "a/webhook"),
        ("q=TEAM", "team/web"),
        ("sort=size", "base"),
        ("sort=tags", "base"),
        ("sort=pushed&order=asc", "team/web"),
    ] {
        assert_eq!(
            api(&writer, &format!("repositories?{query}"))["items"][0]["name"],
            first,
            "{query}"
        );
    }
}
