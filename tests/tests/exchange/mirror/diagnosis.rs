//! `roadstead upstream test`.

use std::fs;

use roadstead_tests::cli::CliOutput;
use roadstead_tests::process::{command, free_port};
use roadstead_tests::tls::Authority;
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::profiles::{DOCKER_HUB, ECR, HARBOR, QUAY, Simulation};
use super::scenario::{note, put, site};

fn run(mut config: Value, arguments: &[&str]) -> CliOutput {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    (config["version"], config["storage"]) = (json!("0.1"), json!({ "inmemory": {} }));
    fs::write(&file, config.to_string()).expect("a writable file");
    let mut command = command();
    command.args(["upstream", "test"]).args(arguments);
    command.arg(file.path()).output().expect("it starts").into()
}

/// The result of each step, such as `tls=ok challenge=failed`.
#[track_caller]
fn results(config: Value, arguments: &[&str], code: i32) -> String {
    let result = run(config, &[arguments, &["--output", "json"]].concat()).expect_exit(code);
    assert!(!result.stdout.contains("hunter2"));
    let document: Value = serde_json::from_str(&result.stdout).expect("JSON");
    let steps = document["steps"].as_array().expect("steps").iter();
    let steps = steps.map(|it| format!("{}={}", it["step"], it["result"]).replace('"', ""));
    Vec::from_iter(steps).join(" ")
}

fn rule(url: &str, password: &str, repository: &str) -> Value {
    json!({ "replication": { "rules": [{
        "name": "in", "direction": "pull", "url": url, "repositories": [repository],
        "username": "user", "password": password,
    }] } })
}

#[test]
fn each_step_of_a_rule_is_reported() {
    let store = site();
    put(&store.repository("org/app"), "v1", note("one"));
    let start = "tls=warning challenge=ok";
    for profile in [ECR, HARBOR, QUAY] {
        let remote = Simulation::start(profile, &store.address());
        assert_eq!(
            results(rule(&remote.url(), "hunter2", "org/*"), &["in"], 0),
            format!("{start} token=ok catalog=ok manifest=ok referrers=ok")
        );
        assert_eq!(
            results(rule(&remote.url(), "wrong", "org/*"), &["in"], 1),
            format!("{start} token=failed")
        );
    }
    let hub = Simulation::start(DOCKER_HUB, &store.address());
    for (repository, code, end) in [
        ("org/*", 1, "catalog=failed manifest=skipped"),
        ("org/app", 0, "catalog=skipped manifest=ok referrers=ok"),
        ("org/absent", 1, "catalog=skipped manifest=failed"),
    ] {
        let found = results(rule(&hub.url(), "hunter2", repository), &["in"], code);
        assert_eq!(found, format!("{start} token=ok {end}"));
    }
    let config = rule(&hub.url(), "hunter2", "org/*");
    run(config.clone(), &["other"]).expect_failure(2, &["`other`", "one of: in"]);
    run(config, &["in", "--image", "Org/App:"]).expect_failure(2, &["--image"]);
}

#[test]
fn connection_failures_name_the_setting_to_change() {
    let authority = Authority::new();
    let upstream = Registry::start(Setup::default().with_debug().with_tls(&authority, ""));
    let app = authority.client(&upstream.address()).repository("app");
    put(&app, "v1", note("one"));
    let url = format!("https://{}", upstream.address());
    let closed = format!("http://127.0.0.1:{}", free_port());
    for (url, advice) in [(&url, "set `ca`"), (&closed, "host and port")] {
        let result = run(json!({ "proxy": { "remoteurl": url } }), &["proxy"]).expect_exit(1);
        assert!(result.stdout.contains(advice), "{result:?}");
    }
    let upstreams = json!([{ "prefix": "up", "remoteurl": url, "ca": authority.path() }]);
    let config = json!({ "proxy": { "upstreams": upstreams } });
    assert_eq!(
        results(config, &["up", "--image", "app:v1"], 0),
        "tls=ok challenge=ok token=skipped catalog=ok manifest=ok referrers=ok"
    );
}
