//! What reconciliation copies, and how many requests it takes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use roadstead_tests::cli::{run_cli, run_cli_events, run_cli_json};
use roadstead_tests::fixture::{self, Document};
use roadstead_tests::proxy::Fault;
use roadstead_tests::{Proxy, Registry, Setup};
use serde_json::{Value, json};

use super::profiles::forward;
use super::scenario::{
    RULES, attach, caught_up, changes, connect, eventually, has, note, pull, put, replicating,
    rules, settle, sign, signature_tag, signers, site, status, tags, url,
};
use super::scripted::{Reply, Scripted};

#[test]
fn every_digest_of_a_moving_tag_arrives() {
    for rule in [json!({}), json!({ "tags": ["main"] })] {
        let target = Registry::start(Setup::default().with("http", "relativeurls: true"));
        let link = Proxy::in_front_of(&target.address());
        let source = replicating("push", &format!("http://{}", link.address()), rule);
        caught_up(&source);
        link.inject(|_| Some(Fault::Reset));
        let images = [1, 2].map(|seed| source.repository("app").push_image("main", seed));
        link.heal();
        caught_up(&source);
        has(&target.repository("app"), "main", &images[1].manifest);
        pull(&target.repository("app"), &images[0]);
    }
}

#[test]
fn untagged_images_from_before_the_rule_arrive() {
    let (mut source, target) = (site(), site());
    let app = source.repository("app");
    let [old, _] = [1, 2].map(|seed| app.push_image("main", seed));
    let signature = attach(&app, &old.manifest, 3);
    source.variable(RULES, &rules("push", &url(&target), json!({})));
    source.restart();
    caught_up(&source);
    pull(&target.repository("app"), &old);
    pull(&target.repository("app"), &signature);
}

/// Waits for the first exchange. A merge can untag a site's list while that site reconciles, so the
/// next reconciliation may still copy that list by digest.
fn settle_after_merge(sites: &[Registry; 2]) {
    settle(sites);
    for change in sites.iter().flat_map(changes) {
        assert!(change.starts_with("copy app@"), "{change}");
    }
    settle(sites);
}

#[test]
fn two_sites_that_sign_one_image_keep_both_signatures() {
    let (mut sites, image) = ([site(), site()], note("image"));
    for (site, signer) in sites.iter().zip(["east", "west"]) {
        put(&site.repository("app"), "v1", image.clone());
        sign(&site.repository("app"), &image, &[signer]);
    }
    connect(&mut sites, "push", &json!({ "delete": true }));
    settle_after_merge(&sites);
    for site in &sites {
        assert_eq!(signers(site, &image), ["east", "west"]);
        assert!(changes(site).is_empty());
    }
    sign(&sites[0].repository("app"), &image, &["west", "north"]);
    settle(&sites);
    for site in &sites {
        assert!(changes(site).is_empty());
        assert_eq!(signers(site, &image), ["west", "north"]);
    }
}

#[test]
fn a_pull_rule_adds_to_local_signatures() {
    let (source, image) = (site(), note("image"));
    let target = replicating("pull", &url(&source), json!({ "manual": true }));
    put(&source.repository("app"), "v1", image.clone());
    sign(&source.repository("app"), &image, &["vendor"]);
    sign(&target.repository("app"), &image, &["us"]);
    changes(&target);
    assert_eq!(signers(&target, &image), ["us", "vendor"]);
    assert!(changes(&target).is_empty());
}

#[test]
fn a_newer_list_gets_the_signatures_that_its_site_never_had() {
    let (mut sites, image) = ([site(), site()], note("image"));
    for (site, signers) in sites.iter().zip([&["east", "west"][..], &["west"]]) {
        put(&site.repository("app"), "v1", image.clone());
        sign(&site.repository("app"), &image, signers);
    }
    connect(&mut sites, "push", &json!({}));
    settle_after_merge(&sites);
    for site in &sites {
        assert!(changes(site).is_empty());
        assert_eq!(signers(site, &image), ["east", "west"]);
    }
}

#[test]
fn an_interrupted_merge_loses_no_signature() {
    let (mut source, image) = (site(), note("image"));
    let target = Registry::start(Setup::default().with("http", "relativeurls: true"));
    for (site, signers) in [(&source, &["east", "west"][..]), (&target, &["west"])] {
        put(&site.repository("app"), "v1", image.clone());
        sign(&site.repository("app"), &image, signers);
    }
    let link = Proxy::in_front_of(&target.address());
    link.inject(|it| (it.method == "PUT" && it.path.contains("/sha256-")).then_some(Fault::Reset));
    let address = format!("http://{}", link.address());
    source.variable(RULES, &rules("push", &address, json!({})));
    source.restart();
    eventually("the merge fails", || {
        link.count(|it| it.fault.is_some()) > 0
    });
    link.heal();
    caught_up(&source);
    assert_eq!(signers(&target, &image), ["east", "west"]);
}

#[test]
fn a_pull_rule_keeps_the_signatures_that_another_site_pushed() {
    let (vendor, image) = (site(), note("image"));
    let target = replicating("pull", &url(&vendor), json!({ "manual": true }));
    let signing = replicating("push", &url(&target), json!({}));
    for (site, signer) in [(&signing, "us"), (&vendor, "vendor")] {
        put(&site.repository("app"), "v1", image.clone());
        sign(&site.repository("app"), &image, &[signer]);
    }
    caught_up(&signing);
    changes(&target);
    assert_eq!(signers(&target, &image), ["us", "vendor"]);
}

#[test]
fn a_pull_rule_without_history_replaces_only_the_signatures_of_its_source() {
    for is_roadstead in [true, false] {
        let vendor = site();
        let other_product = as_other_product(&vendor);
        let source = match is_roadstead {
            true => url(&vendor),
            false => other_product.url(),
        };
        // Another product does not say whether it has replaced or deleted its list.
        let rule = json!({ "manual": true, "delete": is_roadstead });
        let setup = Setup::default().variable(RULES, &rules("pull", &source, rule));
        let mut target = Registry::start(setup);
        let signing = replicating("push", &url(&target), json!({}));
        let countersigned = put(&signing.repository("app"), "v1", note("one"));
        sign(&signing.repository("app"), &countersigned, &["us"]);
        caught_up(&signing);
        let app = vendor.repository("app");
        let mirrored = put(&app, "v2", note("two"));
        sign(&app, &mirrored, &["withdrawn"]);
        changes(&target);
        expire_history(&mut target, &mirrored);

        let list = app.head_manifest(signature_tag(&mirrored)).expect(200);
        app.delete_manifest(list.header("docker-content-digest"))
            .expect(202);
        put(&app, "v1", countersigned.clone());
        sign(&app, &countersigned, &["vendor"]);
        sign(&app, &mirrored, &["vendor"]);
        changes(&target);
        assert_eq!(signers(&target, &countersigned), ["us", "vendor"]);
        assert_eq!(signers(&target, &mirrored), ["vendor"]);
        assert!(changes(&target).is_empty());
    }
}

#[test]
fn a_pull_rule_without_history_keeps_a_relayed_signature() {
    let (vendor, auditor, image) = (site(), site(), note("image"));
    for (site, signer) in [(&auditor, "auditor"), (&vendor, "vendor")] {
        put(&site.repository("app"), "v1", image.clone());
        sign(&site.repository("app"), &image, &[signer]);
    }
    let [vendor, auditor] = [&vendor, &auditor].map(as_other_product);
    let mut target = replicating("pull", &vendor.url(), json!({ "manual": true }));
    let mut relay = replicating("pull", &auditor.url(), json!({ "manual": true }));
    changes(&relay);
    relay.variable(RULES, &rules("push", &url(&target), json!({})));
    relay.restart();
    caught_up(&relay);
    relay.stop();
    expire_history(&mut target, &image);

    changes(&target);
    assert_eq!(signers(&target, &image), ["auditor", "vendor"]);
}

#[test]
fn two_pull_rules_merge_their_signatures() {
    let (sources, image) = ([site(), site()], note("image"));
    let rules = ["east", "west"].into_iter().zip(&sources).map(|(name, site)| {
        put(&site.repository("app"), "v1", image.clone());
        sign(&site.repository("app"), &image, &[name]);
        json!({ "name": name, "direction": "pull", "url": url(site), "repositories": ["**"], "manual": true })
    });
    let rules = Value::from_iter(rules).to_string();
    let target = Registry::start(Setup::default().variable(RULES, &rules));
    changes(&target);
    assert_eq!(signers(&target, &image), ["east", "west"]);
    assert!(changes(&target).is_empty());
}

#[test]
fn a_pull_rule_deletes_only_tags_that_its_source_has_had() {
    let (source, image) = (site(), note("image"));
    let rule = json!({ "manual": true, "delete": true });
    let target = replicating("pull", &url(&source), rule);
    let other = replicating("push", &url(&target), json!({}));
    for site in [&source, &other] {
        put(&site.repository("app"), "v1", image.clone());
        put(&site.repository("app"), "seeded", note("seeded"));
    }
    put(&other.repository("app"), "hotfix", note("hotfix"));
    sign(&other.repository("app"), &image, &["other"]);
    caught_up(&other);
    assert!(changes(&target).is_empty());

    let app = source.repository("app");
    app.delete_manifest("seeded").expect(202);
    changes(&target);
    let expected = json!(["hotfix", signature_tag(&image), "v1"]);
    assert_eq!(tags(&target.repository("app")), expected);
}

#[test]
fn a_pull_rule_deletes_only_referrers_that_its_source_has_had() {
    let (source, image) = (site(), note("image"));
    let rule = json!({ "manual": true, "delete": true });
    let target = replicating("pull", &url(&source), rule);
    let other = replicating("push", &url(&target), json!({}));
    let [app, theirs, copy] = [&source, &other, &target].map(|site| site.repository("app"));
    let [seeded, _] = [&app, &theirs].map(|app| {
        put(app, "v1", image.clone());
        attach(app, &image, 1).manifest
    });
    caught_up(&other);
    assert!(changes(&target).is_empty());
    let foreign = attach(&theirs, &image, 2).manifest;
    caught_up(&other);

    app.delete_manifest(seeded.digest()).expect(202);
    assert_eq!(
        changes(&target),
        [format!("delete app@{}", seeded.digest())]
    );
    copy.get_manifest(foreign.digest()).expect(200);

    app.delete_manifest(image.digest()).expect(202);
    changes(&target);
    copy.get_manifest(foreign.digest()).expect(404);
}

/// Serves a site without the headers by which Roadstead reports push times.
pub(super) fn as_other_product(site: &Registry) -> Scripted {
    let (address, proxy) = (site.address(), Scripted::start(Reply::status(404)));
    proxy.script(move |request| forward(&address, request));
    proxy
}

/// Waits until the signatures of an image have no tag history.
fn expire_history(site: &mut Registry, image: &Document) {
    site.variable("REGISTRY_AUDIT_RETENTION", "1s");
    site.restart();
    let tag = format!("app:{}", signature_tag(image));
    eventually("the history expires", || {
        run_cli_json(site, &["tag", "history", &tag])["entries"] == json!([])
    });
}

/// A source with 20 tags and a referrers API, which serves as many requests as `allowance` has left.
fn limited_source(allowance: &Arc<AtomicUsize>) -> Scripted {
    let names: Vec<_> = (10..30).map(|it| it.to_string()).collect();
    let (source, allowance) = (Scripted::start(Reply::status(404)), Arc::clone(allowance));
    source.script(move |request| {
        let spend = |left: usize| left.checked_sub(1);
        let spent = allowance.try_update(Ordering::Relaxed, Ordering::Relaxed, spend);
        let last = request.line.rsplit('/').next().unwrap_or_default();
        let is_named = |it: &&String| *it == last || note(it).digest().as_str() == last;
        match names.iter().find(is_named) {
            _ if spent.is_err() => Reply::status(429).with("retry-after", 1),
            _ if request.line.contains("/referrers/") => Reply::manifest(&fixture::index(&[])),
            Some(name) => Reply::manifest(&note(name)),
            None => Reply::ok(json!({ "tags": names }).to_string()),
        }
    });
    source
}

#[test]
fn a_rate_limited_rule_continues_where_it_stopped() {
    let allowance = Arc::new(AtomicUsize::new(30));
    let source = limited_source(&allowance);
    let target = replicating("pull", &source.url(), json!({ "repositories": ["app"] }));
    status(&target, |it| it["last_error"] != "");
    // Each window is too short for a second look at the tags that have already arrived.
    eventually("all tags arrive", || {
        let _ = allowance.compare_exchange(0, 9, Ordering::Relaxed, Ordering::Relaxed);
        tags(&target.repository("app")).as_array().map(Vec::len) == Some(20)
    });
    allowance.store(usize::MAX, Ordering::Relaxed);
    caught_up(&target);
    allowance.store(30, Ordering::Relaxed);
    assert!(changes(&target).is_empty());
}

#[test]
fn a_rule_that_matches_nothing_warns() {
    let source = site();
    put(&source.repository("app"), "v1", note("one"));
    for (mut rule, key) in [
        (json!({ "repositories": ["org/*"] }), "`repositories`"),
        (json!({ "tags": ["1.*"] }), "`tags`"),
    ] {
        rule["manual"] = json!(true);
        let target = replicating("pull", &url(&source), rule);
        assert_eq!(
            run_cli_events(&target, &["replication", "run"])[0]["action"],
            "warn"
        );
        assert!(
            run_cli(&target, &["replication", "run"])
                .expect_exit(0)
                .stdout
                .contains(key)
        );
        target.wait_for_log(&["replication rule matches nothing"]);
        let status = run_cli(&target, &["replication", "status"]).expect_exit(0);
        assert!(status.stdout.contains("nothing matches"), "{status:?}");
        assert_eq!(
            crate::operations::upkeep::scenario::findings(&target, "backlogs"),
            ""
        );
    }
}

#[test]
fn a_revoked_signature_leaves_a_target_that_has_signed_too() {
    let (target, image) = (site(), note("image"));
    let source = replicating("push", &url(&target), json!({ "delete": true }));
    let app = source.repository("app");
    put(&app, "v1", image.clone());
    sign(&app, &image, &["vendor"]);
    caught_up(&source);
    sign(&target.repository("app"), &image, &["vendor", "us"]);
    app.delete_manifest(signature_tag(&image)).expect(202);
    caught_up(&source);
    assert_eq!(signers(&target, &image), ["us"]);
    // The gate would refuse a config that still names the removed layer.
    let app = target.repository("app");
    let manifest = app.get_manifest(signature_tag(&image)).expect(200).json();
    let path = format!("blobs/{}", manifest["config"]["digest"].as_str().unwrap());
    let config = app.request("GET", &path).send().expect(200).json();
    assert_eq!(
        config["rootfs"]["diff_ids"],
        json!([manifest["layers"][0]["digest"]])
    );
}

#[test]
fn a_push_rule_sends_the_oldest_tag_first() {
    let target = site();
    let source = replicating("push", &url(&target), json!({ "manual": true }));
    source.repository("app").push_image("1.9", 1);
    source.repository("app").push_image("1.10", 2);
    assert_eq!(changes(&source), ["copy app:1.9", "copy app:1.10"]);
}
