//! A password that the other registry no longer accepts.

use std::os::unix::fs::PermissionsExt;
use std::{fs, thread};

use roadstead_tests::cli::run_cli;
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{RULES, cache_of, eventually, has, note, rules, status};
use super::scripted::{Reply, Scripted};

const OLD: &str = "Basic dXNlcjpvbGQ=";
const NEW: &str = "Basic dXNlcjpuZXc=";

fn accept(upstream: &Scripted, scheme: &'static str, login: &'static str) {
    upstream.script(move |request| {
        if request.authorization != login && request.authorization != "Bearer valid" {
            let challenge = format!("{scheme} realm=\"http://{}/token\"", request.host);
            Reply::status(401).with("www-authenticate", challenge)
        } else if request.target().starts_with("/token") {
            Reply::ok(r#"{"token":"valid"}"#)
        } else {
            Reply::manifest(&note("one"))
        }
    });
}

fn old_logins(upstream: &Scripted) -> usize {
    let requests = upstream.requests("").into_iter();
    requests
        .filter(|request| request.authorization == OLD)
        .count()
}

#[test]
fn pulls_and_rules_share_one_pause_that_an_operator_ends() {
    for scheme in ["Basic", "Bearer"] {
        let upstream = Scripted::start(Reply::status(404));
        accept(&upstream, scheme, NEW);
        let url = upstream.url();
        let upstreams =
            json!([{ "prefix": "hub", "remoteurl": url, "username": "user", "password": "old" }]);
        let rule = json!({ "repositories": ["app"], "username": "user", "password": "old" });
        let setup = Setup::default().with("proxy", &format!("upstreams: {upstreams}"));
        let cache = Registry::start(setup.variable(RULES, &rules("pull", &url, rule)));
        for number in 0..10 {
            cache
                .repository(&format!("hub/app{number}"))
                .get_manifest("v1")
                .expect(503);
        }
        status(&cache, |it| {
            it["last_error"].as_str().is_some_and(|it| !it.is_empty())
        });
        // An attempt takes two logins, and a slow machine may reach the second attempt.
        assert!((1..=4).contains(&old_logins(&upstream)), "{scheme}");

        let before = old_logins(&upstream);
        run_cli(&cache, &["replication", "run"]).expect_exit(1);
        assert!(old_logins(&upstream) > before, "{scheme}");

        accept(&upstream, scheme, OLD);
        run_cli(&cache, &["upstream", "test", "hub", "--image=app:v1"]).expect_exit(0);
        has(&cache.repository("hub/app"), "v1", &note("one"));
    }
}

#[test]
fn a_burst_makes_one_attempt_and_a_new_secret_is_tried_immediately() {
    let directory = tempfile::tempdir().unwrap();
    let helper = directory.path().join("helper");
    fs::write(&helper, "#!/bin/sh\ncat \"$0.json\"").unwrap();
    fs::set_permissions(&helper, fs::Permissions::from_mode(0o755)).unwrap();
    let issue = |secret: &str| {
        let output = json!({ "Username": "user", "Secret": secret });
        fs::write(helper.with_extension("json"), output.to_string()).unwrap();
    };
    let upstream = Scripted::start(Reply::status(404));
    accept(&upstream, "Bearer", NEW);
    issue("old");
    let cache = cache_of(
        &upstream.url(),
        &format!("exec: {}", json!({ "command": helper })),
    );
    thread::scope(|scope| {
        for number in 0..30 {
            let app = cache.repository(&format!("app{number}"));
            scope.spawn(move || app.get_manifest("v1").expect(503));
        }
    });
    assert!((1..=4).contains(&old_logins(&upstream)));
    issue("new");
    has(&cache.repository("app"), "v1", &note("one"));
}

#[test]
fn the_same_password_is_tried_again_after_the_pause() {
    let upstream = Scripted::start(Reply::status(404));
    accept(&upstream, "Bearer", NEW);
    let cache = cache_of(&upstream.url(), "username: user\npassword: old");
    let app = cache.repository("app");
    app.get_manifest("v1").expect(503);
    accept(&upstream, "Bearer", OLD);
    eventually("the pause ends", || app.get_manifest("v1").status == 200);
}
