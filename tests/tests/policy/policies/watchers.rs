//! `policy.watchers`: accounts whose reads are not pulls.

use std::time::Duration;

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::scenario::{apply, column, push};
use crate::access::auth::fixture::{RULES, bearer, client, robot, start, user};

#[test]
fn reads_of_watchers_keep_no_tag_and_send_no_event() {
    let receiver = Receiver::start(200);
    let endpoint =
        json!({ "name": "pulls", "url": receiver.url(), "ignore": { "actions": ["push"] } });
    let setup = Setup::default()
        .with("access", RULES)
        .with("notifications", &format!("endpoints: [{endpoint}]"))
        .with("policy", "watchers: [robot+updater, writer]");
    let registry = start(setup);
    let policy = "retention: [{repositories: [team/app], keep: {pulledwithin: 10m}}]";
    apply(&registry, policy).expect_exit(0);
    let app = user(&registry, "writer").repository("team/app");
    push(&app, "pulled", 1);
    push(&app, "watched", 2);
    registry.advance_clock(Duration::from_mins(11));
    let secret = robot(&registry, "create updater --grant team/*:pull");
    let token = bearer(&client(&registry, &secret), "repository:team/app:pull");
    let updater = client(&registry, &token).repository("team/app");
    let reader = user(&registry, "reader").repository("team/app");
    until("only the watched tag expires", LONG, || {
        reader.get_manifest("pulled").expect(200);
        updater.get_manifest("watched").expect(200);
        app.head_manifest("watched").expect(200);
        let preview = run_cli_json(&registry, &["retention", "preview"]);
        (column(&preview["tags"], "tag") == json!(["watched"])).then_some(())
    });
    let events = receiver.wait_for(1);
    assert!(
        events.iter().all(|it| it["actor"]["name"] == "reader"),
        "{events:?}"
    );
}

#[test]
fn a_watcher_is_an_exact_name() {
    let setup = Setup::default().with("policy", "watchers: ['robot+*']");
    let exited = Registry::prepare(setup).run_until_exit();
    exited.expect_failure(&["policy.watchers", "without wildcards"]);
}
