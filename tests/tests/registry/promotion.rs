//! `roadstead image copy`. `tests/clients/test_promotion.py` repeats the signatures with cosign.

mod repositories;

use std::fs;

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::fixture::{self, digest};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Group, Registry, Response, Setup};
use serde_json::{Value, json};

use crate::access::auth::fixture as auth;
use crate::access::projects::fixture as projects;
use crate::access::projects::fixture::{admin, admin_json};
use crate::exchange::mirror::scenario::{
    apply_policy, attach, eventually, has, pull, push_index, put, replicating, sign, signature_tag,
    site, tags, url,
};
use crate::policy::scanning::scenario as scanning;
use crate::policy::scanning::scenario::Lab;
use crate::policy::signatures::fixture as signatures;
use crate::policy::signatures::fixture::{SIGN, attest, key, rule, sign_by_tag};

#[track_caller]
fn copy(registry: &Registry, arguments: &str) -> Value {
    admin_json(registry, &format!("image copy {arguments}"))
}

fn try_copy(registry: &Registry, arguments: &str) -> CliOutput {
    admin(registry, &format!("image copy {arguments}"))
}

fn post(client: &Client, source: &str, target: &str) -> Response {
    let body = json!({ "source": source, "target": target }).to_string();
    let request = client.request("POST", "/api/v1/image/copy");
    request.body(body).send()
}

/// Expects that copying `staging/web:1` is refused, and that not even a blob has reached the target.
#[track_caller]
fn refused(registry: &Registry, words: &[&str]) {
    try_copy(registry, "staging/web:1 prod/web").expect_failure(7, words);
    let target = registry.repository("prod/web");
    target.tags("").expect_error(404, "NAME_UNKNOWN");
}

#[test]
fn an_image_arrives_whole_through_a_follower_and_no_object_is_written() {
    let (group, key) = (Group::start(3), key());
    let node = &group.nodes[(group.leader() + 1) % 3];
    signatures::apply(node, &[rule(&key)]);
    let [staging, prod] = ["staging/web", "prod/web"].map(|it| node.repository(it));
    let (index, platforms) = push_index(&staging, "1.4");
    let signature = sign_by_tag(&staging, &index, &key);
    let bundle = attest(&staging, &platforms[0].manifest, &key, SIGN);
    let countersignature = attest(&staging, &bundle, &key, SIGN);
    let objects = group.objects().finished;

    let copied = copy(node, "staging/web:1.4 prod/web");
    assert_eq!(copied["digest"], index.digest().as_str());
    assert_eq!([&copied["manifests"], &copied["added_manifests"]], [6, 6]);
    assert_eq!(copied["pull"]["result"], "allowed");
    assert_eq!(tags(&prod), json!(["1.4", signature_tag(&index)]));
    has(&prod, "1.4", &index);
    has(&prod, signature_tag(&index), &signature);
    for attachment in [bundle, countersignature] {
        has(&prod, attachment.digest(), &attachment);
    }
    platforms.iter().for_each(|it| pull(&prod, it));
    assert_eq!(group.objects().finished, objects);
}

#[test]
fn a_repeat_changes_nothing_but_brings_new_signatures_and_keeps_those_of_the_target() {
    let (registry, prod, theirs) = signatures::protected();
    let (staging, ours) = (registry.repository("staging/app"), key());
    let image = staging.push_image("1", 1).manifest;
    let pushed = || admin_json(&registry, "tag history prod/app:1");
    let first = copy(&registry, "staging/app:1 prod/app");
    assert_eq!(first["pull"]["result"], "refused");
    assert_eq!(first["pull"]["violations"][0]["check"], "signatures");
    let history = pushed();

    sign_by_tag(&prod, &image, &theirs);
    sign_by_tag(&staging, &image, &ours);
    for is_changed in [true, false] {
        let again = copy(&registry, "staging/app:1 prod/app");
        assert_eq!(again["is_changed"], is_changed);
        assert_eq!(again["pull"]["result"], "allowed");
    }
    assert_eq!(pushed(), history);
    let merged = prod.get_manifest(signature_tag(&image)).expect(200).json();
    assert_eq!(merged["layers"].as_array().map(Vec::len), Some(2));
    signatures::apply(&registry, &[rule(&ours), rule(&theirs)]);
    has(&prod, "1", &image);
}

#[test]
fn a_dry_run_foresees_the_gate_and_require_pullable_leaves_the_tag() {
    let (registry, prod, key) = signatures::protected();
    let staging = registry.repository("staging/app");
    let [working, new] =
        [(&prod, 1), (&staging, 2)].map(|(it, seed)| it.push_image("1", seed).manifest);
    sign_by_tag(&prod, &working, &key);
    let planned = copy(&registry, "staging/app:1 prod/app --dry-run");
    assert_eq!(planned["pull"]["result"], "refused");
    assert_eq!(planned["previous_digest"], working.digest().as_str());
    for options in ["--require-pullable --dry-run", "--require-pullable"] {
        try_copy(&registry, &format!("staging/app:1 prod/app {options}"))
            .expect_failure(7, &["was not changed", "valid signature"]);
    }
    has(&prod, "1", &working);
    prod.get_manifest(new.digest()).expect(404);

    sign_by_tag(&staging, &new, &key);
    let mut planned = copy(&registry, "staging/app:1 prod/app --dry-run");
    has(&prod, "1", &working);
    planned["is_dry_run"] = false.into();
    assert_eq!(
        copy(&registry, "staging/app:1 prod/app --require-pullable"),
        planned
    );
    has(&prod, "1", &new);
}

#[test]
fn the_host_of_another_registry_is_refused() {
    let unnamed = site();
    let setup = Setup::default().with("http", "host: https://prod.test");
    let named = Registry::start(setup);
    for (registry, host) in [(&unnamed, "docker.io"), (&named, "staging.test")] {
        try_copy(registry, &format!("{host}/a:1 b")).expect_failure(2, &["is not this registry"]);
    }
    for (registry, host) in [(&unnamed, "staging.test"), (&named, "prod.test:443")] {
        try_copy(registry, &format!("{host}/a:1 b")).expect_failure(5, &["a:1 does not exist"]);
    }
}

#[test]
fn references_are_read_as_people_write_them() {
    let registry = site();
    let image = registry.repository("a").push_image("1", 1).manifest;
    let (host, full) = (registry.address(), image.digest());
    for (arguments, tag) in [
        (format!("{host}/a:1 {host}/b"), "1"),
        ("registry.test/a:1 registry.test/b:2".to_owned(), "2"),
        (format!("a@{} b:3", &full.hex()[..12]), "3"),
        (format!("a:4@{full} b"), "4"),
        ("b:1 b:5".to_owned(), "5"),
    ] {
        copy(&registry, &arguments);
        has(&registry.repository("b"), tag, &image);
    }
    for (arguments, code, words) in [
        ("a b".to_owned(), 2, "a:TAG"),
        (format!("a@{full} b"), 2, "b:TAG"),
        (format!("a:1 b@{full}"), 2, "b:TAG"),
        (format!("a:1 b:{}", signature_tag(&image)), 2, "cosign"),
        ("a:1 other.test/b".to_owned(), 2, "within one registry"),
        (format!("{host}/a:1 other.test:5000/b"), 2, "host"),
        ("a:2 b".to_owned(), 5, "does not exist"),
    ] {
        try_copy(&registry, &arguments).expect_failure(code, &[words]);
    }
    registry.repository("registry.test/a").push_image("1", 2);
    try_copy(&registry, "registry.test/a:1 b").expect_failure(2, &["ambiguous"]);
}

#[test]
fn a_rule_of_either_side_refuses_the_copy_before_anything_is_written() {
    let mut registry = site();
    let staging = registry.repository("staging/web");
    let (index, [_, platform]) = push_index(&staging, "1");
    let attachment = attach(&staging, &index, 3);
    let blocking = |blocked: &[u8], repositories: &str| {
        json!({"blocklist": [{
            "digest": digest(blocked).as_str(), "reason": "leak", "repositories": [repositories],
        }]})
    };
    let mut signed = rule(&key());
    signed["repositories"] = json!(["staging/**"]);
    let aging = json!([{"repositories": ["staging/**"], "age": "72h"}]);
    for (policy, words) in [
        (blocking(&platform.layers[0], "staging/**"), "staging/web@"),
        (blocking(&platform.layers[0], "prod/**"), "prod/web@"),
        (blocking(&attachment.layers[0], "prod/**"), "is blocked"),
        (blocking(&attachment.layers[0], "staging/**"), "attachment"),
        (json!({"signatures": [signed]}), "valid signature"),
        (json!({ "minimumage": aging }), "is too new"),
        // Each of the three layers would fit.
        (
            json!({"quotas": [{"prefix": "prod", "size": "5KiB"}]}),
            "quota exceeded",
        ),
    ] {
        apply_policy(&registry, &policy.to_string());
        refused(&registry, &[words]);
    }
    apply_policy(&registry, "{}");
    registry.variable("REGISTRY_POLICY_REPOSITORY_CLASSES", "[plugin]");
    registry.restart();
    refused(&registry, &["policy.repository.classes"]);
    registry.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY_ENABLED", "true");
    registry.restart();
    refused(&registry, &["read-only"]);
}

#[test]
fn an_immutable_tag_stays_and_another_tag_moves() {
    let registry = site();
    let [staging, prod] = ["staging/web", "prod/web"].map(|it| registry.repository(it));
    let (new, old) = (staging.push_image("1", 1), prod.push_image("1", 2));
    put(&prod, "latest", old.manifest.clone());
    apply_policy(
        &registry,
        "immutability: [{repositories: ['**'], tags: ['1']}]",
    );
    try_copy(&registry, "staging/web:1 prod/web").expect_failure(7, &["immutable"]);
    prod.head_blob(&digest(&new.layers[0])).expect(404);
    let moved = copy(&registry, "staging/web:1 prod/web:latest");
    assert_eq!(moved["previous_digest"], old.manifest.digest().as_str());
    has(&prod, "1", &old.manifest);
    has(&prod, "latest", &new.manifest);
}

#[test]
fn a_lost_blob_is_noticed_and_a_push_repairs_it() {
    let registry = site();
    let staging = registry.repository("staging/web");
    let image = staging.push_image("1", 1);
    let layer = digest(&image.layers[0]);
    let stored = registry.digests().into_iter().find(|it| it.1 == layer);
    fs::remove_file(stored.expect("the layer's object").0).expect("a file");
    refused(&registry, &[layer.as_str(), "is damaged"]);
    staging.push_image("1", 1);
    copy(&registry, "staging/web:1 prod/web");
    pull(&registry.repository("prod/web"), &image);
}

#[test]
fn an_image_beyond_a_limit_is_refused() {
    let registry = site();
    let staging = registry.repository("staging/web");
    let mut nested = staging.push_image("0", 1).manifest;
    for _ in 0..17 {
        nested = put(&staging, "1", fixture::index(&[nested.descriptor()]));
    }
    refused(&registry, &["more than 16 levels"]);
}

#[test]
fn retention_counts_the_copy_as_the_newest_push() {
    let registry = site();
    registry.repository("staging/web").push_image("old", 1);
    let prod = registry.repository("prod/web");
    prod.push_image("new", 2);
    copy(&registry, "staging/web:old prod/web");
    apply_policy(
        &registry,
        "retention: [{repositories: ['prod/**'], keep: {last: 1}}]",
    );
    admin(&registry, "retention run").expect_exit(0);
    assert_eq!(tags(&prod), json!(["old"]));
}

#[test]
fn a_cache_fetches_what_a_copy_needs_and_is_no_target() {
    let upstream = site();
    let origin = upstream.repository("base");
    let (index, platforms) = push_index(&origin, "1");
    let (signature, referrer) = (
        sign_by_tag(&origin, &index, &key()),
        attach(&origin, &index, 3),
    );
    let upstreams = json!([{"prefix": "hub.test", "remoteurl": url(&upstream)}]).to_string();
    let registry =
        Registry::start(Setup::default().variable("REGISTRY_PROXY_UPSTREAMS", &upstreams));
    apply_policy(
        &registry,
        "vulnerabilities: [{repositories: ['hub.test/**'], deny: high, unscanned: allow}]",
    );
    let planned = copy(&registry, "hub.test/base:1 approved/base --dry-run");
    assert_eq!(planned["pull"]["result"], "unknown");
    let inspect = format!(
        "image show hub.test/base@{}",
        platforms[0].manifest.digest()
    );
    assert_eq!(scanning::cli(&registry, &inspect).stdout, "");
    copy(&registry, "hub.test/base:1 approved/base");
    drop(upstream);
    let approved = registry.repository("approved/base");
    has(&approved, signature_tag(&index), &signature);
    platforms
        .iter()
        .chain([&referrer])
        .for_each(|it| pull(&approved, it));
    try_copy(&registry, "approved/base:1 hub.test/other").expect_failure(7, &["cache"]);
}

#[test]
fn the_result_names_a_platform_that_waits_for_its_scan() {
    let lab = Lab::new();
    let registry = lab.registry();
    let staging = registry.repository("staging/web");
    let scanned = scanning::push(&staging, "clean");
    let worker = lab.worker(&registry, &[]);
    scanning::settled(&registry, "staging/web:clean");
    worker.kill();
    let pending = scanning::push(&staging, "other");
    put(
        &staging,
        "both",
        fixture::index(&[scanned.descriptor(), pending.descriptor()]),
    );
    apply_policy(
        &registry,
        "vulnerabilities: [{repositories: ['prod/**'], deny: critical}]",
    );

    let copied = copy(&registry, "staging/web:clean prod/web");
    assert_eq!(copied["pull"]["result"], "allowed");
    // The reports of the built-in scanner are not copied.
    assert_eq!(copied["manifests"], 1);
    let copied = copy(&registry, "staging/web:both prod/web");
    assert_eq!(copied["pull"]["result"], "waiting");
    assert_eq!(copied["stopped_platform"], pending.digest().as_str());
    try_copy(&registry, "prod/web:both dev/web").expect_failure(7, &["waiting for"]);
}

#[test]
fn webhooks_and_replication_see_a_push_whose_tag_comes_last() {
    let (mirror, receiver) = (site(), Receiver::start(200));
    let mut registry = replicating("push", &url(&mirror), json!({"repositories": ["prod/**"]}));
    let staging = registry.repository("staging/web");
    let image = staging.push_image("1", 1);
    let signature = sign_by_tag(&staging, &image.manifest, &key());
    let endpoints = json!([{ "name": "ci", "url": receiver.url() }]).to_string();
    registry.variable("REGISTRY_NOTIFICATIONS_ENDPOINTS", &endpoints);
    registry.restart();
    copy(&registry, "staging/web:1 prod/web");

    let events = |action: &str, repository: &str| {
        let mut all = receiver.events();
        all.retain(|it| it["action"] == action && it["target"]["repository"] == repository);
        all
    };
    let pushes = until("the tag's event arrives", LONG, || {
        Some(events("push", "prod/web"))
            .filter(|all| all.iter().any(|it| it["target"]["tag"] == "1"))
    });
    let named = Vec::from_iter(pushes.iter().filter_map(|it| it["target"]["tag"].as_str()));
    assert_eq!(named, [signature_tag(&image.manifest).as_str(), "1"]);
    assert_eq!(pushes[0]["request"]["host"], registry.address());
    eventually("the pull is reported", || {
        !events("pull", "staging/web").is_empty()
    });
    let replica = mirror.repository("prod/web");
    eventually("the tag is replicated", || {
        replica.head_manifest("1").status == 200
    });
    pull(&replica, &image);
    has(&replica, signature_tag(&image.manifest), &signature);
    let audit = admin_json(&registry, "audit list").to_string();
    assert!(
        audit.contains("source=staging/web:1 target=prod/web"),
        "{audit}"
    );
}

#[test]
fn each_credential_has_only_its_own_access_and_learns_nothing_else() {
    let registry = projects::start();
    let root = auth::user(&registry, "root");
    for name in ["shop/web", "bank/vault", "legacy/app"] {
        root.repository(name).push_image("1", 1);
    }
    let robot = auth::robot(
        &registry,
        "create ci --grant shop/web:pull --grant shop/release:pull,push",
    );
    let scopes = "repository:shop/web:pull&scope=repository:shop/release:pull,push";
    let token = auth::bearer(&root, scopes);
    let [robot, token] = [robot, token].map(|it| auth::client(&registry, &it));
    let [writer, dev, sid] = ["writer", "dev", "sid"].map(|it| auth::user(&registry, it));
    for (client, source, target, status) in [
        (&robot, "shop/web:1", "shop/release", 200),
        (&robot, "shop/web:1", "shop/web:2", 403),
        (&robot, "bank/vault:1", "shop/release", 404),
        (&token, "shop/web:1", "shop/release", 200),
        (&token, "shop/web:1", "shop/web:2", 403),
        (&token, "bank/vault:1", "shop/release", 404),
        (&writer, "legacy/app:1", "legacy/release", 200),
        (&writer, "legacy/app:1", "shop/release", 403),
        (&dev, "shop/web:1", "shop/sdk/web", 200),
        (&dev, "shop/web:1", "bank/web", 403),
        (&sid, "shop/sdk/web:1", "shop/sdk/other", 200),
        (&sid, "shop/web:1", "shop/sdk/other", 404),
        (&registry.client(), "shop/web:1", "shop/release", 401),
    ] {
        assert_eq!(
            post(client, source, target).status,
            status,
            "{source} {target}"
        );
    }
    let [hidden, absent] = ["vault", "other"].map(|name| {
        let response = post(&dev, &format!("bank/{name}:1"), "shop/loot").expect(404);
        response.json().to_string().replace(name, "")
    });
    assert_eq!(hidden, absent);
    let output = projects::login(&registry, "dev").run("image copy bank/vault:1 shop/loot");
    output.expect_failure(5, &["do not have access"]);
}

#[test]
fn the_rate_limit_applies_to_the_cli() {
    let setup = Setup::default().with("access", projects::ACCESS);
    let registry = auth::start(setup.with("http", "ratelimit: {rate: 1, burst: 1}"));
    let operator = projects::login(&registry, "root");
    let is_limited = || {
        operator
            .run("image copy a:1 b")
            .stderr
            .contains("rate limit")
    };
    eventually("a call is refused", || (0..3).any(|_| is_limited()));
}

#[test]
fn a_repeated_copy_does_not_bring_back_a_revoked_signature() {
    let (registry, prod, key) = signatures::protected();
    let staging = registry.repository("staging/app");
    let image = staging.push_image("1", 1).manifest;
    sign_by_tag(&staging, &image, &key);
    let referrer = attest(&staging, &image, &key, SIGN);
    let promote = || run_cli(&registry, &["image", "copy", "staging/app:1", "prod/app"]);
    promote().expect_exit(0);

    prod.delete_manifest(referrer.digest()).expect(202);
    let report = promote().expect_exit(0);
    assert!(
        report
            .stderr
            .contains(&format!("prod/app@{} lacks", referrer.digest())),
        "{report:?}"
    );
    prod.head_manifest(referrer.digest()).expect(404);

    prod.delete_manifest(signature_tag(&image)).expect(202);
    promote().expect_failure(7, &["revokes the image"]);
    prod.get_manifest("1").expect(403);

    sign_by_tag(&prod, &image, &key);
    promote().expect_exit(0);
}

#[test]
fn a_repeated_copy_names_what_the_source_has_revoked() {
    let registry = site();
    let [staging, prod] = ["staging/app", "prod/app"].map(|name| registry.repository(name));
    let (index, [platform, _]) = push_index(&staging, "1");
    let list = signature_tag(&index);
    let sbom = list.replace(".sig", ".sbom");
    sign(&staging, &index, &["kept", "revoked"]);
    staging.push_image(&sbom, 7);
    let referrer = attach(&staging, &platform.manifest, 1).manifest.digest();
    let revoked = |options: &str| {
        copy(&registry, &format!("staging/app:1 prod/app{options}"))["revoked_in_source"].take()
    };
    assert_eq!(revoked(""), json!([]));
    sign(&prod, &index, &["kept", "own", "revoked"]);
    attach(&prod, &index, 2);
    staging.push_image(&sbom, 8);
    assert_eq!(revoked(""), json!([]));

    sign(&staging, &index, &["kept"]);
    staging.delete_manifest(&referrer).expect(202);
    staging.delete_manifest(&sbom).expect(202);
    let names = [
        format!("prod/app@{referrer}"),
        format!("prod/app:{list}"),
        format!("prod/app:{sbom}"),
    ];
    for options in [" --dry-run", "", ""] {
        assert_eq!(revoked(options), json!(names));
    }
    let report = try_copy(&registry, "staging/app:1 prod/app").expect_exit(0);
    // The list also has valid signatures.
    assert!(
        report.stderr.contains("image block")
            && !report.stderr.contains(&format!("delete {}", names[1]))
    );
    prod.delete_manifest(&list).expect(202);
    for name in [&names[0], &names[2]] {
        let remedy = format!("image delete {name}");
        assert!(report.stderr.contains(&remedy), "{report:?}");
        admin(&registry, &format!("{remedy} --yes")).expect_exit(0);
    }
    sign(&prod, &index, &["kept", "own"]);
    assert_eq!(revoked(""), json!([]));
}
