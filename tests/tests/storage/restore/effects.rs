//! Only the verified owner acts.

use std::fs;
use std::time::Duration;

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::cli::{run_cli, run_cli_events, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::release::back_up;
use roadstead_tests::wait::{LONG, poll, until};
use roadstead_tests::{Registry, Setup, directory, tree};
use serde_json::{Value, json};

use super::scenario::{lose_metadata, offline};

/// Several rounds of every background worker.
const QUIET: Duration = Duration::from_millis(1_500);

const RULES: &str = "REGISTRY_REPLICATION_RULES";

/// A rule that overwrites newer tags, as every rule does on a target that is not Roadstead.
fn rules(mirror: &Registry) -> String {
    json!([{
        "name": "mirror", "direction": "push", "url": format!("http://{}", mirror.address()),
        "repositories": ["**"], "force": true, "delete": true,
    }])
    .to_string()
}

fn webhook(receiver: &Receiver) -> Setup {
    let endpoints = json!([{ "name": "hook", "url": receiver.url() }]);
    Setup::default().variable("REGISTRY_NOTIFICATIONS_ENDPOINTS", &endpoints.to_string())
}

fn has(registry: &Registry, tag: &str, seed: u64) -> bool {
    registry.repository("app").get_manifest(tag).body == tree::image(seed).manifest.bytes()
}

#[track_caller]
fn receives(mirror: &Registry, tag: &str, seed: u64) {
    until("the mirror has the tag", LONG, || {
        has(mirror, tag, seed).then_some(())
    });
}

#[track_caller]
fn stays(what: &str, holds: impl Fn() -> bool) {
    assert!(poll(QUIET, || (!holds()).then_some(())).is_none(), "{what}");
}

fn rule_status(registry: &Registry) -> Value {
    run_cli_json(registry, &["replication", "status"])["rules"][0].take()
}

/// Backs up `latest` at seed 1, and leaves the mirror at seed 2.
fn ahead_of_the_backup(setup: Setup, is_rule_in_backup: bool) -> (Registry, Registry) {
    let mirror = Registry::start(Setup::default());
    let mut source = Registry::prepare(setup);
    if is_rule_in_backup {
        source.variable(RULES, &rules(&mirror));
    }
    source.run();
    source.repository("app").push_image("latest", 1);
    back_up(&source);
    if !is_rule_in_backup {
        source.variable(RULES, &rules(&mirror));
        source.restart();
    }
    source.repository("app").push_image("latest", 2);
    receives(&mirror, "latest", 2);
    lose_metadata(&mut source);
    (source, mirror)
}

#[test]
fn push_rule_waits_for_verify_and_resume() {
    for is_rule_in_backup in [true, false] {
        let (mut source, mirror) = ahead_of_the_backup(Setup::default(), is_rule_in_backup);
        offline(&source, &["restore", "backup"]).expect_exit(0);
        source.run();
        source.repository("app").push_image("after", 3);
        run_cli(&source, &["replication", "run"]).expect_failure(7, &["roadstead verify"]);
        run_cli(&source, &["verify"]).expect_exit(0);
        source.restart();
        run_cli(&source, &["replication", "run"]).expect_failure(7, &["replication resume"]);
        assert_eq!(rule_status(&source)["awaits_resume"], true);
        let status = run_cli(&source, &["replication", "status"])
            .expect_exit(0)
            .stdout;
        assert!(status.contains("replication resume"), "{status}");

        let preview = run_cli_events(&source, &["replication", "resume", "--dry-run"]);
        let changes: Vec<_> = preview
            .iter()
            .map(|it| json!([it["action"], it["target"], it["current_digest"]]))
            .collect();
        let newer = tree::image(2).manifest.digest().to_string();
        let expected = json!([["copy", "app:latest", newer], ["copy", "app:after", ""]]);
        assert_eq!(json!(changes), expected);
        stays("nothing is sent", || {
            has(&mirror, "latest", 2) && !has(&mirror, "after", 3)
        });

        let resumed = run_cli(&source, &["replication", "resume"])
            .expect_exit(0)
            .stdout;
        assert!(resumed.contains("copy app:latest") && resumed.contains("resumed mirror"));
        receives(&mirror, "latest", 1);
        receives(&mirror, "after", 3);
        assert_eq!(rule_status(&source)["waiting"], "");
    }
}

#[test]
fn resume_previews_deletions_and_needs_consent_without_a_preview() {
    let (mut source, mut mirror) = ahead_of_the_backup(Setup::default(), true);
    offline(&source, &["restore", "--from-store"]).expect_exit(0);
    source.run();
    source
        .repository("app")
        .delete_manifest("latest")
        .expect(202);
    let preview = run_cli(&source, &["replication", "resume", "--dry-run"]).expect_exit(0);
    assert!(preview.stdout.contains("delete app:latest"), "{preview:?}");
    run_cli(&source, &["replication", "resume", "other"]).expect_failure(5, &["no matching rule"]);
    mirror.kill();
    let refused = run_cli(&source, &["replication", "resume"]).expect_exit(1);
    assert!(
        refused.stderr.contains("nothing was resumed"),
        "{refused:?}"
    );
    assert_eq!(rule_status(&source)["awaits_resume"], true);
    run_cli(&source, &["replication", "resume", "--yes"]).expect_exit(0);
    let status = rule_status(&source);
    assert_eq!(status["awaits_resume"], false);
    assert!(status["waiting"].to_string().contains("roadstead verify"));
}

#[test]
fn webhooks_and_cache_eviction_wait_for_verify() {
    let (upstream, receiver) = (Registry::start(Setup::default()), Receiver::start(200));
    upstream.repository("app").push_image("v1", 1);
    let proxy = format!("remoteurl: http://{}", upstream.address());
    let mut cache = Registry::start(webhook(&receiver).with("proxy", &proxy));
    back_up(&cache);
    lose_metadata(&mut cache);
    offline(&cache, &["restore", "backup"]).expect_exit(0);
    cache.variable("REGISTRY_PROXY_TTL", "1ms");
    cache.run();
    assert_pulls(&cache.repository("app"), "v1", &tree::image(1));
    let manifests = || {
        let repositories = run_cli_json(&cache, &["repository", "list"]);
        repositories["repositories"][0]["manifests"]
            .as_u64()
            .unwrap_or(0)
    };
    until("the image is cached", LONG, || {
        (manifests() == 1).then_some(())
    });
    stays("nothing is sent or evicted", || {
        receiver.deliveries().is_empty() && manifests() == 1
    });
    run_cli(&cache, &["verify"]).expect_exit(0);
    receiver.wait_for(1);
    until("the image is evicted", LONG, || {
        (manifests() == 0).then_some(())
    });
}

#[test]
fn rehearsal_has_no_outside_effect_even_after_verify_and_another_restore() {
    let receiver = Receiver::start(200);
    let (mut copy, mirror) = ahead_of_the_backup(webhook(&receiver), true);
    offline(&copy, &["restore", "backup", "--rehearsal"]).expect_exit(0);
    copy.run();
    lose_metadata(&mut copy);
    let again = offline(&copy, &["restore", "--from-store"])
        .expect_exit(0)
        .stdout;
    assert!(again.contains("This is a rehearsal"), "{again}");
    let sent = receiver.deliveries().len();
    copy.variable(
        "REGISTRY_HTTP_HOST",
        &format!("http://{}", mirror.address()),
    );
    copy.run();
    let manifest = tree::image(1).manifest;
    let pushed = copy.repository("app").put_manifest("again", &manifest);
    let own = format!("http://{}/", copy.address());
    assert!(pushed.header("location").starts_with(&own));
    run_cli(&copy, &["verify"]).expect_exit(0);
    let image = copy.repository("app").push_image("latest", 3);
    assert_pulls(&copy.repository("app"), "latest", &image);
    let policy = copy.directory().join("policy.yml");
    fs::write(
        &policy,
        "retention: [{repositories: ['**'], keep: {last: 1}}]",
    )
    .unwrap();
    run_cli(&copy, &["policy", "apply", &policy.to_string_lossy()]).expect_exit(0);
    for command in [
        &["replication", "resume"][..],
        &["replication", "run"],
        &["retention", "run"],
        &["gc", "run", "--sweep"],
        &["gc", "run", "--older-than", "0s", "--yes"],
    ] {
        let refused = run_cli(&copy, command).expect_exit(7);
        assert!(refused.stderr.contains("--rehearsal"), "{refused:?}");
    }
    let report = run_cli(&copy, &["doctor"]).stdout;
    assert!(
        report.contains("warning  store: background work"),
        "{report}"
    );
    assert!(!report.contains("collection is suspended"), "{report}");
    stays("nothing is sent", || {
        has(&mirror, "latest", 2) && receiver.deliveries().len() == sent
    });

    // A state from before the rehearsal is not part of it.
    lose_metadata(&mut copy);
    offline(&copy, &["restore", "backup"]).expect_exit(0);
    copy.run();
    run_cli(&copy, &["verify"]).expect_exit(0);
    run_cli(&copy, &["gc", "run"]).expect_exit(0);
}

#[test]
fn rolled_back_node_sends_nothing_at_startup() {
    let mirror = Registry::start(Setup::default());
    // With an archive, the node would refuse to start.
    let setup = Setup::default().with("archive", "enabled: false");
    let mut source = Registry::start(setup.variable(RULES, &rules(&mirror)));
    source.repository("app").push_image("latest", 1);
    source.stop();
    let old = source.directory().join("old");
    directory::copy(&source.metadata(), &old);
    let heartbeats = source.data().join("roadstead/v1/heartbeats");
    let known = directory::files(&heartbeats);
    source.run();
    source.repository("app").push_image("latest", 2);
    receives(&mirror, "latest", 2);
    until("a heartbeat is written", LONG, || {
        (directory::files(&heartbeats) != known).then_some(())
    });
    lose_metadata(&mut source);
    fs::rename(old, source.metadata()).unwrap();
    source.run();
    source.wait_for_log(&["metadata diverged"]);
    stays("the mirror is not rewound", || has(&mirror, "latest", 2));
}
