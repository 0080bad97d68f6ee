//! Usage over time: what is counted, and who sees it.

use roadstead_tests::fixture::{digest, index};
use roadstead_tests::wait::{LONG, poll, until};
use roadstead_tests::{Group, Registry, Setup};
use serde_json::{Value, json};

use super::fixture::{ACCESS, admin, admin_json, apply, documents, login, names, project, user};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::PASSWORD;
use crate::policy::gate::fixture::Clock;
use crate::registry::web::fixture::{basic, page};

const FLUSH: &str = "ROADSTEAD_USAGE_FLUSH_MS";

fn quick(setup: Setup) -> Setup {
    setup.variable(FLUSH, "50")
}

/// Waits until the total of `roadstead usage ARGUMENTS` has these values.
#[track_caller]
fn wait_for(registry: &Registry, arguments: &str, expected: &Value) {
    let mut total = Value::Null;
    let found = poll(LONG, || {
        total = admin_json(registry, &format!("usage {arguments}"))["total"].take();
        let mut fields = expected.as_object()?.iter();
        fields.all(|it| total[it.0] == *it.1).then_some(())
    });
    assert!(found.is_some(), "{total} lacks {expected}");
}

/// Returns one field of each row of a report.
fn column(report: &Value, field: &str) -> Value {
    let rows = report["rows"].as_array().expect("rows").iter();
    rows.map(|row| row[field].clone()).collect()
}

#[test]
fn an_image_is_one_pull_whatever_its_platforms_and_signatures() {
    let registry = Registry::start(quick(Setup::default()));
    let app = registry.repository("team/app");
    let platforms = [1, 2].map(|seed| app.push_content(seed));
    for image in &platforms {
        (app.put_manifest(image.manifest.digest(), &image.manifest)).expect(201);
    }
    let all = index(&platforms.each_ref().map(|it| it.manifest.descriptor()));
    app.put_manifest("v1", &all).expect(201);
    let signature_tag = all.digest().as_str().replace(':', "-") + ".sig";
    app.push_image(&signature_tag, 3);
    let referrer = (app.push_content(4).manifest).with("subject", all.descriptor());
    app.put_manifest(referrer.digest(), &referrer).expect(201);

    // Docker resolves the tag with HEAD, and Podman with GET.
    app.head_manifest("v1").expect(200);
    let unchanged = format!("\"{}\"", all.digest());
    let check = app.request("GET", "manifests/v1");
    check.header("if-none-match", &unchanged).send().expect(304);
    app.get_manifest("absent").expect(404);
    let layer = digest(&platforms[0].layers[0]);
    app.head_blob(&layer).expect(200);
    let part = app.request("GET", &format!("blobs/{layer}"));
    let downloads = [
        app.get_manifest(all.digest()),
        app.get_manifest("v1"),
        app.get_manifest(platforms[0].manifest.digest()),
        app.get_manifest(platforms[1].manifest.digest()),
        app.get_manifest(&signature_tag),
        app.get_manifest(referrer.digest()),
        app.get_blob(&layer),
        part.header("range", "bytes=0-9").send(),
    ];
    let sent: usize = downloads.iter().map(|it| it.body.len()).sum();
    let expected = json!({ "pulls": 2, "checks": 2, "pushes": 1, "sent_bytes": sent });
    wait_for(&registry, "--since 1d", &expected);
    let tags = admin_json(&registry, "tag list team/app --sort name");
    assert_eq!(
        [0, 1].map(|it| tags["tags"][it]["pulls"].as_u64()),
        [Some(0), Some(2)]
    );
    assert!(page(&registry.client(), "/ui/r/team/app").contains(">2 pulls<"));

    admin(&registry, "repository delete team/app --yes --purge").expect_exit(0);
    let csv = admin(&registry, "usage --by repository --csv").expect_exit(0);
    let row = format!("team/app,2,2,1,{sent},0,0,0,0,0,");
    assert!(
        csv.stdout.lines().nth(1).unwrap().starts_with(&row),
        "{csv:?}"
    );
    let table = admin(&registry, "usage --by account").expect_exit(0).stdout;
    assert!(
        table.starts_with("ACCOUNT") && table.contains("(anonymous)"),
        "{table}"
    );
}

#[test]
fn a_client_that_pins_a_platform_has_a_day_of_last_use() {
    let (clock, registry) = Clock::start(quick(Setup::default()));
    clock.set_time("2090-01-02 12:00:00");
    let app = registry.repository("app");
    let platform = app.push_content(1).manifest;
    app.put_manifest(platform.digest(), &platform).expect(201);
    (app.put_manifest("v1", &index(&[platform.descriptor()]))).expect(201);
    wait_for(
        &registry,
        "app --by account",
        &json!({ "pushes": 1, "last_used": null }),
    );
    app.get_manifest(platform.digest()).expect(200);
    wait_for(
        &registry,
        "app --by account",
        &json!({ "last_used": "2090-01-02" }),
    );
}

#[test]
fn watchers_replication_and_redirects_are_counted_apart() {
    let redirect = "storage: [{name: redirect, options: {baseurl: 'http://store.test'}}]";
    let setup = quick(Setup::default()).with("access", auth::RULES);
    let setup = setup.with("middleware", redirect);
    let registry = auth::start(setup.with("policy", "watchers: [reader]"));
    // These clients follow no redirect.
    let clients = ["root", "reader"].map(|name| basic(&registry, name, PASSWORD));
    let [root, watcher] = clients.map(|it| it.repository("team/app"));
    let image = root.push_image("v1", 1);
    let layer = digest(&image.layers[0]);
    watcher.head_manifest("v1").expect(200);
    watcher.get_manifest("v1").expect(200);
    watcher.get_blob(&layer).expect(307);
    let copy = root.request("GET", "manifests/v1");
    (copy.header("user-agent", "roadstead-replication").send()).expect(200);
    let verification = root.request("GET", "manifests/v1");
    (verification.header("user-agent", "cosign/v3.0.4").send()).expect(200);
    root.get_blob(&layer).expect(307);
    let expected = json!({
        "pulls": 0,
        "checks": 0,
        "sent_bytes": 0,
        "estimated_redirected_bytes": 2000,
        "background_requests": 4,
        "background_bytes": 2000 + 3 * image.manifest.bytes().len(),
    });
    wait_for(&registry, "--by account", &expected);
}

#[test]
fn a_cache_reports_what_it_saved() {
    let upstream = Registry::start(Setup::default());
    let app = upstream.repository("app");
    let image = app.push_image("amd64", 1);
    app.put_manifest("v1", &index(&[image.manifest.descriptor()]))
        .expect(201);
    let proxy = format!("remoteurl: http://{}", upstream.address());
    let cache = Registry::start(quick(Setup::default()).with("proxy", &proxy));
    let (app, layer) = (cache.repository("app"), digest(&image.layers[0]));
    app.get_manifest("v1").expect(200);
    app.get_manifest(image.manifest.digest()).expect(200);
    app.get_blob(&layer).expect(200);
    until("the layer is stored", LONG, || {
        (admin_json(&cache, "usage")["bytes"].as_u64() >= Some(2000)).then_some(())
    });
    app.get_blob(&layer).expect(200);
    app.head_manifest("v1").expect(200);
    let expected = json!({ "pulls": 1, "checks": 1, "saved_bytes": 2000 });
    wait_for(&cache, "--since 1d", &expected);
}

#[test]
fn people_see_what_they_may_pull_and_owners_see_accounts() {
    let registry = auth::start(quick(Setup::default()).with("access", ACCESS));
    apply(&registry, &documents(), "").expect_exit(0);
    for name in ["shop/web", "shop/sdk/go", "bank/core", "legacy/app"] {
        let repository = auth::user(&registry, "root").repository(name);
        repository.push_image("v1", 1);
        repository.get_manifest("v1").expect(200);
    }
    wait_for(&registry, "--since 1d", &json!({ "pulls": 4 }));
    for (name, by, rows, pulls) in [
        ("root", "project", vec!["bank", "legacy", "shop"], 4),
        ("gus", "project", vec!["shop"], 2),
        ("gus", "repository", vec!["shop/sdk/go", "shop/web"], 2),
        ("sid", "repository", vec!["shop/sdk/go"], 1),
        ("mia", "account", vec!["(hidden)"], 2),
        ("olga", "account", vec!["root"], 2),
        ("boris", "account", vec!["root"], 1),
    ] {
        let printed = login(&registry, name).run(&format!("usage --by {by} --output json"));
        let printed: Value = serde_json::from_str(&printed.expect_exit(0).stdout).unwrap();
        let served = auth::user(&registry, name).get(&format!("/api/v1/usage?by={by}"));
        for report in [printed, served.expect(200).json()] {
            let mut found = names(&report["rows"]);
            found.sort_unstable();
            assert_eq!(
                (&found, &report["total"]["pulls"]),
                (&rows, &json!(pulls)),
                "{name}"
            );
        }
    }
    for (name, query, pulls, has_size) in [
        ("sid", "by=day", 1, false),
        ("sid", "prefix=shop", 1, false),
        ("gus", "prefix=shop&by=day", 2, true),
    ] {
        let report = auth::user(&registry, name).get(&format!("/api/v1/usage?{query}"));
        let total = report.expect(200).json()["total"].take();
        assert_eq!(total["pulls"], pulls, "{name} {query}");
        assert_eq!(total["stored_bytes"].is_u64(), has_size, "{name} {query}");
    }
    for (name, path, has_accounts) in [
        ("root", "admin", true),
        ("olga", "p/shop?tab=usage", true),
        ("olga", "r/shop/web?tab=usage&since=365d", true),
        ("mia", "p/shop?tab=usage", false),
        ("gus", "r/shop/web?tab=usage", false),
    ] {
        let text = page(&auth::user(&registry, name), &format!("/ui/{path}"));
        assert!(text.contains("aria-label=\"Pulls by day"), "{path}");
        assert_eq!(text.contains(">root</td>"), has_accounts, "{name} {path}");
    }
    let boris = auth::user(&registry, "boris");
    boris.get("/ui/r/shop/web?tab=usage").expect(404);
    for hidden_or_mistyped in ["shop", "bank/cor"] {
        let path = format!("/api/v1/usage?prefix={hidden_or_mistyped}&by=account");
        boris.get(&path).expect(404);
    }
    for query in [
        "since=yesterday",
        "since=2999-01-01",
        "by=team",
        "prefix=A",
        "format=xml",
    ] {
        boris.get(&format!("/api/v1/usage?{query}")).expect(400);
    }
}

#[test]
fn each_day_has_its_counts_and_size_for_400_days() {
    let (clock, registry) = Clock::start(quick(Setup::default()));
    let app = registry.repository("old/app");
    let mut sizes = Vec::new();
    for day in 1..=3 {
        clock.set_time(&format!("2090-01-0{day} 12:00:00"));
        // The day's size is recorded after its first counts, and before its second.
        for pushes in [2 * day - 1, 2 * day] {
            registry.repository("tick").push_image("v1", 0);
            wait_for(&registry, "tick --since 9d", &json!({ "pushes": pushes }));
        }
        app.push_image(&format!("v{day}"), day);
        wait_for(&registry, "old --since 9d", &json!({ "pushes": day }));
        sizes.push(
            admin_json(&registry, "usage old")["bytes"]
                .as_u64()
                .unwrap(),
        );
    }
    let days = admin_json(&registry, "usage old --since 2090-01-01 --by day");
    assert_eq!(
        column(&days, "name"),
        json!(["2090-01-01", "2090-01-02", "2090-01-03"])
    );
    assert_eq!(column(&days, "pushes"), json!([1, 1, 1]));
    assert_eq!(column(&days, "stored_bytes"), json!(sizes));
    let projects = admin_json(&registry, "usage old --since 1d");
    assert_eq!(
        column(&projects, "growth_bytes"),
        json!([sizes[2] - sizes[0]])
    );

    clock.set_time("2091-02-06 12:00:00");
    let kept = admin_json(&registry, "usage old --since 2000-01-01");
    assert_eq!(
        (&kept["since"], &kept["total"]["pushes"]),
        (&json!("2090-01-02"), &json!(2))
    );
}

#[test]
fn a_new_project_does_not_see_the_days_of_an_earlier_owner() {
    let clock = Clock::new();
    clock.set_time("2090-01-02 12:00:00");
    let registry = auth::start(clock.setup(quick(Setup::default())).with("access", ACCESS));
    let app = auth::user(&registry, "root").repository("shop/web");
    app.push_image("v1", 1);
    wait_for(&registry, "--since 9d", &json!({ "pushes": 1 }));
    clock.set_time("2090-01-03 12:00:00");
    let shop = project("shop", "members: [{user: olga, role: owner}]");
    apply(&registry, &(user("olga", PASSWORD) + &shop), "").expect_exit(0);
    app.get_manifest("v1").expect(200);
    wait_for(&registry, "--since 9d", &json!({ "pulls": 1, "pushes": 1 }));
    for by in ["project", "account", "day"] {
        let path = format!("/api/v1/usage?since=365d&by={by}");
        let total = auth::user(&registry, "olga").get(&path).json()["total"].take();
        assert_eq!([&total["pulls"], &total["pushes"]], [1, 0], "{by}");
    }
}

#[test]
fn nodes_add_up_and_lose_nothing_in_an_outage() {
    let mut group = Group::prepare_each(3, |_, setup| quick(setup));
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    let image = group.nodes[0].repository("app").push_image("v1", 1);
    let pull = |node: &Registry| {
        let app = node.repository("app");
        drop(app.get_manifest(image.manifest.digest()).expect(200));
    };
    group.nodes.iter().for_each(pull);
    wait_for(&group.nodes[0], "--since 1d", &json!({ "pulls": 3 }));

    // Without a quorum, a node still serves digests, and repeats its batch.
    group.nodes[1..].iter_mut().for_each(Registry::kill);
    pull(&group.nodes[0]);
    pull(&group.nodes[0]);
    group.nodes[1..].iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    pull(&group.nodes[0]);
    wait_for(&group.nodes[0], "--since 1d", &json!({ "pulls": 6 }));
}

#[test]
fn a_shutdown_writes_the_counts() {
    let mut registry = Registry::start(Setup::default().variable(FLUSH, "3600000"));
    registry.repository("app").push_image("v1", 1);
    registry.repository("app").get_manifest("v1").expect(200);
    registry.restart();
    wait_for(&registry, "--since 1d", &json!({ "pulls": 1, "pushes": 1 }));
}
