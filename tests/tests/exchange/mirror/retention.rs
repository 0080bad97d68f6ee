//! Retention of copied images: push time travels with the image.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::client::Image;
use roadstead_tests::fixture::{self, CONFIG};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, SetOnDrop, sleep_unless, until};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::reconciliation::as_other_product;
use super::scenario::{
    RULES, apply_policy, caught_up, changes, connect, eventually, note, pull, put, replicating,
    rules, settle, signature_tag, site, tags, url,
};

const KEEP_3: &str = "retention: [{repositories: [app], keep: {last: 3}}]";

/// Their alphabetical order differs from this one.
const RELEASES: [&str; 6] = ["1.7.0", "1.8.0", "1.9.0", "1.10.0", "1.11.0", "1.12.0"];
const NEWEST: [&str; 3] = ["1.10.0", "1.11.0", "1.12.0"];

fn push_releases(registry: &Registry) -> Vec<Image> {
    let app = registry.repository("app");
    let releases = RELEASES.iter().zip(1..);
    releases
        .map(|(tag, seed)| app.push_image(tag, seed))
        .collect()
}

fn run_retention(registry: &Registry) -> Value {
    run_cli(registry, &["retention", "run"]).expect_exit(0);
    tags(&registry.repository("app"))
}

fn undated(registry: &Registry) -> Value {
    run_cli_json(registry, &["retention", "preview"])["total"]["undated_tags"].take()
}

#[test]
fn push_time_travels_with_the_image_between_two_sites() {
    for forces in [false, true] {
        let mut sites = [site(), site()];
        let images = push_releases(&sites[0]);
        connect(
            &mut sites,
            "push",
            &json!({ "delete": true, "force": forces }),
        );
        settle(&sites);
        for site in [1, 0] {
            apply_policy(&sites[site], KEEP_3);
            assert_eq!(run_retention(&sites[site]), json!(NEWEST));
            settle(&sites);
        }
        for site in &sites {
            assert!(changes(site).is_empty());
            assert_eq!(tags(&site.repository("app")), json!(NEWEST));
            pull(&site.repository("app"), &images[5]);
        }
    }
}

#[test]
fn pushing_the_same_digest_again_renews_the_copy() {
    let mut sites = [site(), site()];
    connect(&mut sites, "push", &json!({ "delete": true }));
    let images = push_releases(&sites[0]);
    settle(&sites);
    put(
        &sites[0].repository("app"),
        "1.7.0",
        images[0].manifest.clone(),
    );
    settle(&sites);
    apply_policy(&sites[1], KEEP_3);
    assert_eq!(
        run_retention(&sites[1]),
        json!(["1.11.0", "1.12.0", "1.7.0"])
    );
}

#[test]
fn copies_without_a_push_time_stay_until_the_source_gives_it() {
    let source = site();
    push_releases(&source);
    let (proxy, manual) = (as_other_product(&source), json!({ "manual": true }));
    let mut target = replicating("pull", &proxy.url(), manual.clone());
    changes(&target);
    apply_policy(&target, KEEP_3);
    assert_eq!(undated(&target), 6);
    assert_eq!(run_retention(&target), tags(&source.repository("app")));

    target.variable(RULES, &rules("pull", &url(&source), manual));
    target.restart();
    assert_eq!(undated(&target), 6);
    assert_eq!(changes(&target).len(), 6);
    assert_eq!(run_retention(&target), json!(NEWEST));
    assert!(changes(&target).is_empty());
}

#[test]
fn tags_of_unknown_push_time_stay_at_every_site_unless_a_rule_dates_them() {
    let target = site();
    let source = replicating("push", &url(&target), json!({}));
    let app = source.repository("app");
    let created = ["2024-03-01", "2024-01-01", "2024-02-01", "1970-01-01"];
    for (tag, day) in ["a", "b", "c", "reproducible"].into_iter().zip(created) {
        let config = json!({ "created": format!("{day}T00:00:00Z") }).to_string();
        app.push_blob(config.as_bytes());
        let image = fixture::image(&fixture::descriptor(CONFIG, config.as_bytes()), &[]);
        put(&app, image.digest().as_str(), image.clone());
        // As a rule sends a tag that it took from another product.
        let request = app.request("PUT", &format!("manifests/{tag}"));
        request
            .header("roadstead-tag-time", &u64::MAX.to_string())
            .body(fixture::index(&[image.descriptor()]).bytes())
            .send()
            .expect(201);
    }
    caught_up(&source);
    let copy = target.repository("app");
    put(&copy, "older", note("older"));
    copy.push_image("own", 1);
    apply_policy(
        &target,
        "retention: [{repositories: [app], keep: {last: 1}}]",
    );
    assert_eq!(undated(&target), 4);
    assert_eq!(
        run_retention(&target),
        json!(["a", "b", "c", "own", "reproducible"])
    );
    apply_policy(
        &target,
        "retention: [{repositories: [app], keep: {last: 2, undated: created}}]",
    );
    assert_eq!(undated(&target), 1);
    assert_eq!(run_retention(&target), json!(["a", "own", "reproducible"]));
    assert!(changes(&source).is_empty());
}

#[test]
fn a_backup_site_does_not_receive_expired_tags_again() {
    let target = site();
    let source = replicating("push", &url(&target), json!({}));
    let (app, copy) = (source.repository("app"), target.repository("app"));
    let images = push_releases(&source);
    app.push_image(&signature_tag(&images[0].manifest), 7);
    caught_up(&source);
    apply_policy(
        &target,
        "retention: [{repositories: [app], keep: {last: 2}}]",
    );
    assert_eq!(run_retention(&target), json!(["1.11.0", "1.12.0"]));
    assert!(changes(&source).is_empty());

    put(&app, "1.8.0", images[1].manifest.clone());
    caught_up(&source);
    assert_eq!(run_retention(&target), json!(["1.12.0", "1.8.0"]));
    apply_policy(&target, "{}");
    changes(&source);
    assert_eq!(tags(&copy), tags(&app));
}

#[test]
fn a_longer_window_brings_back_an_expired_tag() {
    let source = site();
    let target = replicating("pull", &url(&source), json!({ "manual": true }));
    let keep_for = |window: &str| {
        let rule = json!({ "repositories": ["app"], "keep": { "pushedwithin": window } });
        apply_policy(&target, &json!({ "retention": [rule] }).to_string());
    };
    // The window starts at the arrival, however old the push is.
    let request = source.repository("app").request("PUT", "manifests/v1");
    let request = request.header("roadstead-tag-time", "1000000000000");
    request.body(note("one").bytes()).send().expect(201);
    assert_eq!(changes(&target), ["copy app:v1"]);
    keep_for("2s");
    eventually("the tag expires", || {
        run_cli(&target, &["retention", "run"]).expect_exit(0);
        target.repository("app").head_manifest("v1").status == 404
    });
    assert!(changes(&target).is_empty());
    keep_for("1s");
    assert!(changes(&target).is_empty());

    keep_for("1h");
    assert_eq!(changes(&target), ["copy app:v1"]);
    assert_eq!(run_retention(&target), json!(["v1"]));
}

#[test]
fn a_free_slot_brings_back_only_the_newest_expired_tag() {
    let target = site();
    let source = replicating("push", &url(&target), json!({ "delete": true }));
    push_releases(&source);
    caught_up(&source);
    apply_policy(&target, KEEP_3);
    assert_eq!(run_retention(&target), json!(NEWEST));
    source
        .repository("app")
        .delete_manifest("1.11.0")
        .expect(202);
    caught_up(&source);
    changes(&source);
    assert_eq!(
        tags(&target.repository("app")),
        json!(["1.10.0", "1.12.0", "1.9.0"])
    );
}

#[test]
fn a_claimed_push_time_is_shown_beside_the_arrival_and_is_never_in_the_future() {
    let registry = site();
    let now = || u64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    let before = now();
    for (tag, time) in [("future", before * 2), ("past", 1_000_000_000_000)] {
        let request = registry
            .repository("app")
            .request("PUT", &format!("manifests/{tag}"));
        let request = request.header("roadstead-tag-time", &time.to_string());
        request.body(note("one").bytes()).send().expect(201);
    }
    let listed = run_cli_json(&registry, &["tag", "list", "app", "--sort", "name"])["tags"].take();
    let is_now = |time: &Value| (before..=now()).contains(&time.as_u64().unwrap());
    assert!(is_now(&listed[0]["pushed_at_unix_ms"]), "{listed}");
    assert_eq!(listed[1]["pushed_at_unix_ms"], 1_000_000_000_000_u64);
    assert!(is_now(&listed[1]["arrived_at_unix_ms"]), "{listed}");
    let page = registry.client().get("/ui/r/app:past").expect(200).body;
    assert!(String::from_utf8_lossy(&page).contains("Arrived"));
}

#[test]
fn replication_is_not_a_pull() {
    let receiver = Receiver::start(200);
    let endpoints = json!([{ "name": "all", "url": receiver.url() }]).to_string();
    let mut source =
        Registry::start(Setup::default().variable("REGISTRY_NOTIFICATIONS_ENDPOINTS", &endpoints));
    let app = source.repository("app");
    apply_policy(
        &source,
        "retention: [{repositories: [app], keep: {pulledwithin: 10m}}]",
    );
    app.push_image("v1", 1);
    let target = replicating("pull", &url(&source), json!({ "manual": true }));
    source.advance_clock(Duration::from_mins(11));
    changes(&target);
    // A shutdown records the pulls that the node has counted.
    source.restart();
    let preview = run_cli_json(&source, &["retention", "preview"]);
    assert_eq!(preview["total"]["tags"], 1);
    app.get_manifest("v1").expect(200);
    let pulls = until("the client's pull is delivered", LONG, || {
        let mut events = receiver.events();
        events.retain(|it| it["action"] == "pull");
        Some(events).filter(|it| !it.is_empty())
    });
    assert!(!json!(pulls).to_string().contains("roadstead-replication"));
}

#[test]
fn a_site_keeps_what_only_the_other_site_pulls() {
    const POLICY: &str = "retention: [{repositories: [app], keep: {pulledwithin: 6s}}]";
    let mut sites = [site(), site()];
    connect(
        &mut sites,
        "push",
        &json!({ "delete": true, "interval": "1s" }),
    );
    for site in &sites {
        apply_policy(site, POLICY);
    }
    for tag in ["used", "unused"] {
        put(&sites[0].repository("app"), tag, note(tag));
    }
    settle(&sites);
    let (is_over, app) = (AtomicBool::new(false), sites[1].repository("app"));
    thread::scope(|scope| {
        let _over = SetOnDrop(&is_over);
        scope.spawn(|| {
            eventually("the test ends", || {
                app.head_manifest("used").expect(200);
                sleep_unless(Duration::from_millis(200), || false);
                is_over.load(Ordering::Acquire)
            });
        });
        eventually("the unused tag expires", || {
            run_retention(&sites[0]) == json!(["used"])
        });
        settle(&sites);
    });
    assert_eq!(tags(&app), json!(["used"]));
    eventually("it expires once nobody pulls it", || {
        run_cli_json(&sites[0], &["retention", "preview"])["total"]["tags"] == 1
    });
    sites[1].kill();
    assert_eq!(run_retention(&sites[0]), json!(["used"]));
}

#[test]
fn a_deleting_pull_rule_reports_local_pulls_to_its_source() {
    let source = site();
    put(&source.repository("app"), "v1", note("one"));
    let rule = json!({ "delete": true, "manual": true });
    let target = replicating("pull", &url(&source), rule);
    let pulled =
        || run_cli_json(&source, &["tag", "list", "app"])["tags"][0]["pulled_at_unix_ms"].take();
    changes(&target);
    target.repository("app").get_manifest("v1").expect(200);
    eventually("the source knows of the pull", || {
        changes(&target);
        pulled().is_u64()
    });
}
