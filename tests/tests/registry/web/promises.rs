//! A page offers and promises only what works.

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::index;
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::fixture::{apply_policy, attach, content, page, user, with_rules, with_users};
use super::teams::{put, start};
use crate::exchange::mirror::scenario::{eventually, url};

#[test]
fn delete_is_offered_exactly_where_it_succeeds() {
    let registry = with_rules(Setup::default());
    let (admin, owner) = (user(&registry, "admin"), user(&registry, "owner"));
    let app = admin.repository("team/app");
    let release = app.push_image("v1", 1).manifest;
    app.put_manifest("latest", &release).expect(201);
    let platform = app.push_image("amd64", 2).manifest;
    let list = index(&[platform.descriptor()]);
    app.put_manifest("multi", &list).expect(201);
    let signature = attach(
        &app,
        &release,
        "application/vnd.cncf.notary.signature",
        b"s",
    );
    let signature = format!("@{}", signature.digest());
    let cosign = format!("sha256-{}.sig", release.digest().hex());
    app.push_image(&cosign, 3);
    assert!(page(&owner, "/ui/r/team/app").contains("Delete repository"));
    apply_policy(
        &registry,
        "immutability: [{repositories: ['team/**'], tags: ['v*']}]",
    );

    let listed = page(&owner, "/ui/r/team/app?attachments=true");
    assert!(!listed.contains("Delete repository"));
    assert_eq!(listed.matches("title=\"Delete image\"").count(), 1);
    for (client, reference, tag, image) in [
        (&owner, ":v1", false, false),
        (&owner, ":latest", true, false),
        (&owner, ":amd64", true, false),
        (&owner, ":multi", true, true),
        (&owner, &signature, false, false),
        (&admin, &signature, false, true),
        (&owner, &format!(":{cosign}"), false, false),
        (&admin, &format!(":{cosign}"), false, true),
    ] {
        let html = page(client, &format!("/ui/r/team/app{reference}"));
        let offers = ["Delete tag", "Delete image"].map(|label| html.contains(label));
        assert_eq!(offers, [tag, image], "{reference}");
        let manifest = app.get_manifest(&reference[1..]).expect(200);
        let digest = manifest.header("docker-content-digest");
        let plan = client.get(&format!("/ui/delete/team/app@{digest}"));
        assert_eq!(plan.status == 200, image, "{reference}");
    }
}

#[test]
fn an_owner_is_offered_to_delete_only_an_empty_project() {
    let registry = start();
    let (admin, owner) = (user(&registry, "admin"), user(&registry, "owner"));
    put(&owner, "projects/shop", &json!({})).expect(201);
    let is_offered = |client| page(client, "/ui/p/shop?tab=settings").contains("delete=true");
    assert!(is_offered(&owner));
    owner.repository("shop/app").push_image("1", 1);
    assert!(!is_offered(&owner) && is_offered(&admin));
}

#[test]
fn unblocking_warns_of_a_rule_that_still_refuses_the_image() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    let [image, _] = ["team/app", "team/new"].map(|it| admin.repository(it).push_image("1", 1));
    apply_policy(
        &registry,
        "minimumage: [{repositories: ['team/new'], age: 24h}]",
    );
    let block = ["image", "block", "team/app:1", "--reason", "leak"];
    run_cli(&registry, &block).expect_exit(0);
    let html = page(&admin, &format!("/ui/unblock/{}", image.manifest.digest()));
    assert!(html.contains("from team/new will still fail"), "{html}");
    assert!(!html.contains("from team/app"), "{html}");
}

#[test]
fn a_chart_is_pulled_by_digest_unless_its_tag_is_a_version() {
    let registry = Registry::start(Setup::default());
    let charts = registry.repository("chart");
    let config = ("application/vnd.cncf.helm.config.v1+json", &b"{}"[..]);
    let chart = content(&charts, config, ("application/gzip", b"chart"));
    let by_digest = format!("@{}", chart.digest());
    for (tag, expected) in [
        ("1.2.0-rc.1_b5", " --version 1.2.0-rc.1+b5"),
        ("v2.0", " --version v2.0"),
        ("stable", &by_digest),
        ("2025.04", &by_digest),
        ("1.0.0_a_b", &by_digest),
    ] {
        charts.put_manifest(tag, &chart).expect(201);
        let html = page(&registry.client(), &format!("/ui/r/chart:{tag}"));
        assert!(html.contains(&format!("/chart{expected} --plain")), "{tag}");
    }
}

#[test]
fn a_cache_fails_if_its_upstream_denies_everything_but_not_for_a_typo() {
    let upstream = with_rules(Setup::default());
    let source = user(&upstream, "admin").repository("public/app");
    source.push_image("1", 1);
    let proxy = format!("remoteurl: {}", url(&upstream));
    let rules = "rules: [{repositories: ['**'], actions: [admin], users: [admin]}]";
    let registry = with_users(Setup::default().with("access", rules).with("proxy", &proxy));
    let admin = user(&registry, "admin");
    let is_failing = || page(&admin, "/ui/admin/caches").contains("Failing");
    let pull_denied = || {
        for tag in ["1", "2", "3"] {
            admin.repository("team/app").get_manifest(tag).expect(404);
        }
    };
    pull_denied();
    eventually("the denial is shown", is_failing);
    assert!(page(&admin, "/ui/admin/caches?name=*").contains("401"));

    admin.repository("public/app").get_manifest("1").expect(200);
    eventually("the failure ends", || !is_failing());
    pull_denied();
    let doctor = run_cli(&registry, &["doctor"]).stdout;
    assert!(!doctor.contains("requests to the upstream"), "{doctor}");
}

#[test]
fn the_overview_groups_conditions_and_shortens_digests() {
    let registry = with_rules(Setup::default());
    let admin = user(&registry, "admin");
    let image = admin.repository("team/app").push_image("1", 1).manifest;
    let layer = image.value["layers"][0]["digest"]
        .as_str()
        .expect("a digest");
    for blob in registry.digests() {
        std::fs::remove_file(&blob.0).expect("a stored blob");
    }
    run_cli(&registry, &["verify"]);
    let mut html = String::new();
    eventually("both blobs are reported", || {
        html = page(&admin, "/ui/admin");
        html.matches(" is damaged").count() > 1
    });
    for once in ["<h3>Blob damaged", "push one of the images again"] {
        assert_eq!(html.matches(once).count(), 1, "{once}: {html}");
    }
    assert!(html.contains(&layer[7..19]) && !html.contains(&layer[7..20]));
}
