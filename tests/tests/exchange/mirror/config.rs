//! Configurations that are inert or refused.

use roadstead_tests::cli::CliOutput;
use roadstead_tests::{Registry, Setup, process};
use serde_json::json;

use super::scenario::{has, note, put, rules};

const URL: &str = "http://registry.invalid";

#[test]
fn an_empty_remote_url_is_inert() {
    let registry =
        Registry::start(Setup::default().with("proxy", "remoteurl: ''\nusername: ''\nttl: 168h"));
    let app = registry.repository("app");
    has(&app, "v1?ns=other.test", &put(&app, "v1", note("one")));
}

#[test]
fn mistakes_are_named_and_secrets_are_not() {
    let upstreams = |second: &str| {
        format!("upstreams: [{{prefix: a, remoteurl: '{URL}'}}, {{remoteurl: '{URL}', {second}}}]")
    };
    let rule = |rule| format!("rules: {}", rules("push", URL, rule));
    for (section, lines, expected) in [
        (
            "proxy",
            "remoteurl: registry.invalid".to_owned(),
            "not an http or https URL",
        ),
        (
            "proxy",
            "remoteurl: http://a:hunter2@registry.invalid".to_owned(),
            "must not contain credentials",
        ),
        (
            "proxy",
            format!("remoteurl: {URL}\nca: absent.pem"),
            "absent.pem",
        ),
        ("proxy", upstreams(""), "prefix is missing"),
        ("proxy", upstreams("prefix: a/b"), "overlaps"),
        ("proxy", upstreams("prefix: b"), "two upstreams serve"),
        (
            "replication",
            "rules: [{name: a}]".to_owned(),
            "direction is missing",
        ),
        (
            "replication",
            rule(json!({ "repositories": [] })),
            "repositories is missing",
        ),
        (
            "replication",
            rule(json!({ "tags": ["^v[0-9]"] })),
            "wildcards",
        ),
        (
            "replication",
            rule(json!({ "bandwidth": 10 })),
            "at least 64KiB",
        ),
        (
            "replication",
            rule(json!({ "targetprefix": "A" })),
            "targetprefix",
        ),
        (
            "replication",
            rule(json!({ "repositories": ["lib/a", "alpine"], "sourceprefix": "lib" })),
            "such as lib/alpine",
        ),
        (
            "replication",
            rule(json!({ "repositories": ["l*/a", "lib/*", "app/*"], "sourceprefix": "lib" })),
            "has app/*, which is outside sourceprefix",
        ),
        (
            "replication",
            rule(json!({ "manual": true, "delete": true })),
            "event log",
        ),
    ] {
        let registry = Registry::prepare(Setup::default().with(section, &lines));
        let result = CliOutput::from(
            process::command()
                .args(["config", "check"])
                .arg(registry.config())
                .output()
                .unwrap(),
        );
        assert!(!result.stderr.contains("hunter2"));
        result.expect_failure(3, &[expected]);
    }
}

#[test]
fn a_target_refuses_a_malformed_tag_time() {
    let node = Registry::start(Setup::default());
    for (time, status) in [("7", 201), ("yesterday", 400)] {
        let request = node
            .repository("app")
            .request("PUT", "manifests/v1")
            .header("roadstead-tag-time", time);
        request.body(note("one").bytes()).send().expect(status);
    }
}
