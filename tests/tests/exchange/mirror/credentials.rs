//! Where credentials come from, and where they are sent.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use roadstead_tests::fixture::digest;
use serde_json::json;

use super::profiles::{ARTIFACTORY, DOCKER_HUB, ECR, GHCR, HARBOR, NEXUS, QUAY, Simulation};
use super::scenario::{cache_of, eventually, has, metric, note, put, site};
use super::scripted::{Reply, Scripted};

const LOGIN: &str = "username: user\npassword: hunter2";
const BASIC: &str = "Basic dXNlcjpodW50ZXIy";

fn challenge(realm: &str) -> Reply {
    Reply::status(401).with(
        "www-authenticate",
        format!("Bearer realm=\"{realm}/token\",service=\"test\""),
    )
}

fn require_basic(upstream: &Scripted, reply: Reply) {
    upstream.script(move |request| match request.authorization.as_str() {
        BASIC => reply.clone(),
        _ => Reply::status(401).with("www-authenticate", "Basic realm=\"test\""),
    });
}

#[test]
fn tokens_are_reused_until_they_expire_or_are_rejected() {
    let upstream = Scripted::start(Reply::status(404));
    let issue = |token: &'static str, seconds: u64| {
        upstream.script(move |request| {
            if request.line == "GET /token?service=test&scope=repository%3Aapp%3Apull"
                && request.authorization == BASIC
            {
                Reply::ok(json!({ "access_token": token, "expires_in": seconds }).to_string())
            } else if request.authorization == format!("Bearer {token}") {
                Reply::manifest(&note(token))
            } else {
                challenge(&format!("http://{}", request.host))
            }
        });
    };
    let cache = cache_of(&upstream.url(), LOGIN);
    let (app, issued) = (cache.repository("app"), || {
        upstream.requests("GET /token").len()
    });
    issue("first", 900);
    has(&app, "a", &note("first"));
    has(&app, "b", &note("first"));
    assert_eq!(issued(), 1);
    issue("second", 1);
    eventually("the token is renewed without a challenge", || {
        has(&app, "c", &note("second"));
        issued() > 2
    });
}

#[test]
fn a_foreign_realm_is_contacted_only_if_it_is_listed() {
    let realm = Scripted::start(Reply::ok(r#"{"token":"t"}"#));
    let upstream = Scripted::start(challenge(&realm.url()));
    let cache = cache_of(&upstream.url(), LOGIN);
    cache.repository("app").get_manifest("v1").expect(503);
    cache.wait_for_log(&["trustedrealms"]);
    assert!(realm.requests("").is_empty());

    let cache = cache_of(
        &upstream.url(),
        &format!("{LOGIN}\ntrustedrealms: ['{}']", realm.url()),
    );
    // A 401 for a fresh token is how Docker Hub reports an unknown repository.
    cache.repository("app").get_manifest("v1").expect(404);
    assert_eq!(realm.requests("")[0].authorization, BASIC);
    assert!(
        upstream
            .requests("")
            .iter()
            .all(|it| it.authorization != BASIC)
    );
}

#[test]
fn redirect_targets_and_linked_pages_get_no_credentials() {
    let (cdn, upstream) = (
        Scripted::start(Reply::ok("{}")),
        Scripted::start(Reply::status(404)),
    );
    let cache = cache_of(&upstream.url(), LOGIN);
    let app = cache.repository("app");
    require_basic(
        &upstream,
        Reply::ok("{}").with("link", format!("<{}>; rel=next", cdn.url())),
    );
    app.tags("").expect(200);
    require_basic(
        &upstream,
        Reply::status(307).with("location", format!("{}/?signature=hunter2", cdn.url())),
    );
    app.get_blob(&digest(b"{}")).expect(200);
    cdn.always(challenge(&cdn.url()));
    app.get_blob(&digest(b"other")).expect(503);
    let sent: Vec<_> = cdn
        .requests("")
        .into_iter()
        .map(|it| it.authorization)
        .collect();
    // The last is a request for an anonymous token.
    assert_eq!(sent, ["", "", "", ""]);
    cdn.always(Reply::status(0));
    app.get_blob(&digest(b"other")).expect(503);
    cache.wait_for_log(&["connection to the remote registry failed"]);
    assert!(!cache.logs().contains("hunter2"));
}

#[test]
fn a_credential_helper_runs_as_often_as_its_lifetime_requires() {
    let upstream = Scripted::start(Reply::status(404));
    require_basic(&upstream, Reply::manifest(&note("one")));
    for (lifetime, runs) in [("", 1), ("lifetime: 1h", 1), ("lifetime: 0", 3)] {
        let directory = tempfile::tempdir().unwrap();
        let helper = directory.path().join("helper");
        let script = "#!/bin/sh\necho \"$1 $(cat)\" >> \"$0.log\"\necho '{\"Username\":\"user\",\"Secret\":\"hunter2\"}'";
        fs::write(&helper, script).unwrap();
        fs::set_permissions(&helper, fs::Permissions::from_mode(0o755)).unwrap();
        let cache = cache_of(
            &upstream.url(),
            &format!("exec:\n  command: {}\n  {lifetime}", helper.display()),
        );
        has(&cache.repository("app"), "a", &note("one"));
        has(&cache.repository("app"), "b", &note("one"));
        let call = upstream.url().replace("http://", "get ") + "\n";
        assert_eq!(
            fs::read_to_string(helper.with_extension("log")).unwrap(),
            call.repeat(runs)
        );
    }
    for (lines, message) in [
        ("exec: {command: '{folder}/absent'}", "credential helper"),
        ("", "missing or wrong"),
    ] {
        let cache = cache_of(&upstream.url(), lines);
        cache.repository("app").get_manifest("a").expect(503);
        cache.wait_for_log(&[message]);
    }
}

#[test]
fn an_anonymous_client_signs_in_at_any_realm_and_after_a_redirect() {
    let realm = Scripted::start(Reply::ok(r#"{"token":"t"}"#));
    let (registry, unauthorized) = (Scripted::start(Reply::status(404)), challenge(&realm.url()));
    registry.script(move |request| match request.authorization.as_str() {
        "Bearer t" => Reply::manifest(&note("one")),
        _ => unauthorized.clone(),
    });
    has(
        &cache_of(&registry.url(), "").repository("app"),
        "v1",
        &note("one"),
    );

    let (front, target) = (Scripted::start(Reply::status(404)), registry.url());
    front.script(move |request| match request.authorization.as_str() {
        BASIC => Reply::status(307).with("location", format!("{target}{}", request.target())),
        _ => Reply::status(401).with("www-authenticate", "Basic realm=\"test\""),
    });
    has(
        &cache_of(&front.url(), LOGIN).repository("app"),
        "v1",
        &note("one"),
    );
    assert_eq!(realm.requests("").len(), 2, "each cache reuses its token");
    let elsewhere = [realm.requests(""), registry.requests("")].concat();
    assert!(elsewhere.iter().all(|it| it.authorization != BASIC));
}

#[test]
fn expired_credentials_are_renewed_and_rejected_ones_are_reported() {
    let store = site();
    put(&store.repository("org/app"), "v1", note("one"));
    let directory = tempfile::tempdir().unwrap();
    let helper = directory.path().join("helper");
    fs::write(&helper, "#!/bin/sh\ncat \"$0.json\"").unwrap();
    fs::set_permissions(&helper, fs::Permissions::from_mode(0o755)).unwrap();
    let issue = |secret: &str| {
        let output = json!({ "Username": "user", "Secret": secret }).to_string();
        fs::write(helper.with_extension("json"), output).unwrap();
    };
    let profiles = [DOCKER_HUB, ECR, GHCR, HARBOR, QUAY, NEXUS, ARTIFACTORY];
    let remotes = profiles.map(|profile| Simulation::start(profile, &store.address()));
    let upstreams = remotes.iter().enumerate().map(|(index, remote)| {
        json!({ "prefix": format!("up{index}"), "remoteurl": remote.url(), "exec": { "command": helper } })
    });
    let cache = cache_of(
        "''",
        &format!("upstreams: {}", json!(Vec::from_iter(upstreams))),
    );
    for (index, remote) in remotes.iter().enumerate() {
        let app = cache.repository(&format!("up{index}/org/app"));
        for secret in ["hunter2", "second"] {
            issue(secret);
            remote.change_password(secret);
            assert!(
                !app.get_manifest("v1").expect(200).has("warning"),
                "{index}"
            );
        }
        remote.change_password("unknown to the helper");
        app.get_manifest("v2").expect_error(503, "UNAVAILABLE");
        app.head_blob(&digest(b"layer")).expect(503);
        let upstream = remote.url().replace("http://", "");
        cache.wait_for_log(&["cannot authenticate", &upstream]);
        let failures = format!("roadstead_proxy_failures_total{{upstream=\"{upstream}\"}}");
        assert_eq!(metric(&cache, &failures), 2);
    }
}
