//! Beginning, checking and ending a pair.

use roadstead_tests::Setup;
use roadstead_tests::proxy::Fault;
use roadstead_tests::visitor::text;
use roadstead_tests::wait::{LONG, until};

use super::{Site, copy_htpasswd, cut, heal, paired, run_pair, run_pair_at, settle, unpaired};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, basic};
use crate::access::projects::fixture::{ACCESS, admin_json, apply, apply_policy, project};
use crate::storage::store_move::scenario::find;

#[test]
fn one_command_shows_what_it_replaces_and_connects_both_directions() {
    let (east, west) = unpaired();
    west.apply(&project("lab", ""));
    west.app().push_image("own", 2);
    let blocked = west.app().push_image("bad", 3).manifest.digest();
    west.must("image block shop/app:bad --reason leak");
    let (old, token) = (west.token("reader"), east.token("dev"));
    let robot = east.robot("create shop+ci --grant shop/**:push");
    let revoked = east.token("writer");
    west.must("user revoke writer");
    let later = east.token("writer");

    let preview = run_pair(&east, &west, "--dry-run").expect_exit(0).stdout;
    assert!(preview.contains("west: delete Project lab"), "{preview}");
    assert!(west.must("site status").contains("not paired"));
    run_pair(&east, &west, "").expect_exit(0);
    assert!(west.admits(&robot) && west.admits(&token) && !west.admits(&old));
    for site in [&east, &west] {
        assert!(!site.admits(&revoked) && site.admits(&later));
    }
    east.wait_for_tag("own", 200);
    west.wait_for_tag("1", 200);
    assert!(east.must("policy show").contains(blocked.as_str()));
    assert_eq!(west.roles(), ["follower", "primary"]);
    assert!(!west.must("robot list").contains("site"));
    assert!(
        west.must("access list shop/app --action delete")
            .contains("robot+_site")
    );

    let page = auth::signed_in(&west.node, "root")
        .get("/ui/admin/sites")
        .expect(200);
    assert!(text(&page).contains("Follower"), "{page}");
    west.run("site status --check")
        .expect_failure(7, &["--context east"]);
    let checked = east.must("site status --check");
    assert!(checked.contains("west can take over"), "{checked}");
}

#[test]
fn the_gate_does_not_stop_the_pair_and_its_secret_opens_nothing_else() {
    let (east, west) = paired();
    apply_policy(&east.node, "minimumage: [{repositories: ['**'], age: 24h}]");
    settle(&west);
    east.app().push_image("young", 2);
    until("west has the image", LONG, || {
        west.must("tag list shop/app")
            .contains("young")
            .then_some(())
    });
    east.must("site status --check");

    for authorization in [
        basic("root", PASSWORD),
        "Bearer rsr_0".to_owned(),
        "Bearer ".to_owned(),
    ] {
        let client = auth::client(&east.node, &authorization);
        client
            .request("POST", "/v2/_roadstead/sync/pair")
            .send()
            .expect(403);
    }
    east.run("robot create _site --grant **:pull")
        .expect_exit(2);
    assert!(!east.admits(&basic("robot+_site", "")));
}

#[test]
fn an_image_that_was_blocked_before_it_was_copied_follows_when_it_is_unblocked() {
    let (east, west) = paired();
    west.link.inject(|_| Some(Fault::Reset));
    east.app().push_image("2", 2);
    east.must("image block shop/app:2 --reason suspect");
    until("west has the block", LONG, || {
        west.must("policy show").contains("suspect").then_some(())
    });
    west.link.heal();
    until("the rule has run", LONG, || {
        let output = east.run("replication run to-west");
        output.stdout.contains("made").then_some(())
    });
    west.app().head_manifest("2").expect(404);
    east.must("image unblock shop/app:2");
    west.wait_for_tag("2", 200);
}

#[test]
fn the_status_names_what_differs_and_the_check_fails_for_it() {
    let (east, west) = paired();
    west.apply("{kind: Upstream, name: hub, remoteurl: 'http://127.0.0.1:1'}");
    let checked = east.must("site status --check");
    assert!(
        checked.contains("differ between the sites: the upstreams"),
        "{checked}"
    );

    let layer = east.app().push_image("2", 2).layers[0].clone();
    west.wait_for_tag("2", 200);
    // Either site would repair what the check finds.
    west.link
        .inject(|it| it.path.contains("/uploads/").then_some(Fault::Error));
    east.link
        .inject(|it| it.path.contains("/blobs/").then_some(Fault::Error));
    while let Some(file) = find(&west.node.data(), &layer) {
        std::fs::remove_file(file).expect("a writable store");
    }
    let output = east.run("site status --check").expect_exit(8);
    assert!(output.stdout.contains("west shop/app:2"), "{output:?}");

    auth::write_users(&west.node);
    east.wait_for_condition("the htpasswd file differs");
    cut([&east, &west]);
    west.wait_for_condition("site promote --force --context west");
    east.run("site status --check").expect_exit(8);
}

#[test]
fn the_rules_of_a_timer_are_adopted_and_protected() {
    let (east, west) = unpaired();
    let rule = format!(
        "{{kind: ReplicationRule, name: dr, direction: push, url: 'http://{}', username: root, \
         password: '{PASSWORD}', repositories: ['**'], delete: true, bandwidth: 10MiB}}",
        west.link.address()
    );
    east.apply(&rule);
    let export = east.node.directory().join("export").display().to_string();
    east.must(&format!("accounts export {export}"));
    west.must(&format!("accounts apply {export} --new-origin"));

    let output = run_pair(&east, &west, "").expect_exit(0);
    assert!(
        output.stderr.contains("adopt rule dr") && output.stderr.contains("stop the timer"),
        "{output:?}"
    );
    assert_eq!(east.status()["rule"], "dr");
    let stored = east.must("get replicationrule dr -o yaml");
    assert!(stored.contains("10MiB"), "{stored}");
    west.run(&format!("accounts apply {export}"))
        .expect_failure(7, &["paired"]);
    apply(&east.node, &rule, "").expect_failure(7, &["belongs to the pair"]);
    east.run("replication delete dr")
        .expect_failure(7, &["site unpair"]);
    east.apply(&stored.replace("10MiB", "20MiB"));
    let other = "{kind: ReplicationRule, name: x, direction: pull, url: 'http://127.0.0.1:1', \
        repositories: [x], manual: true}";
    apply(&east.node, other, "--prune").expect_exit(0);
    east.app().push_image("2", 2);
    west.wait_for_tag("2", 200);
}

#[test]
fn a_wrong_request_changes_nothing() {
    let (east, west) = unpaired();
    run_pair(&west, &east, "").expect_failure(7, &["west is empty"]);
    run_pair(&east, &east, "").expect_failure(7, &["same registry"]);
    for urls in [[&east, &east], [&west, &west], [&west, &east]] {
        run_pair_at(&east, &west, urls, "").expect_failure(7, &["a different site"]);
    }
    cut([&east, &west]);
    run_pair(&east, &west, "").expect_failure(7, &["east cannot reach west"]);
    heal([&east, &west]);
    for site in [&east, &west] {
        assert!(site.must("site status").contains("not paired"));
        site.run("site promote --force")
            .expect_failure(7, &["not paired"]);
    }
}

#[test]
fn a_lost_site_is_paired_again_from_the_survivor() {
    let (east, west) = paired();
    east.describe("shop/app", "Checkout").expect(200);
    let (token, robot) = (east.token("dev"), east.robot("create ci --grant **:pull"));
    settle(&west);
    west.wait_for_description("shop/app", "Checkout");
    drop(east);
    let east = Site::start("east");
    copy_htpasswd(&west, &east);
    east.app().push_image("test", 9);
    run_pair(&east, &west, "").expect_failure(7, &["--context west --with east"]);
    run_pair(&west, &east, "").expect_failure(7, &["promote --force"]);
    west.must("site promote --force");
    run_pair(&west, &east, "").expect_exit(0);
    east.must("site promote");
    east.app().get_manifest("1").expect(200);
    assert!(east.admits(&token) && east.admits(&robot));
    assert_eq!(east.description("shop/app"), "Checkout");
    east.must("site status --check");

    // The same command replaces the secrets of a working pair.
    run_pair(&east, &west, "").expect_exit(0);
    east.app().push_image("2", 2);
    west.wait_for_tag("2", 200);
}

#[test]
fn unpairing_ends_both_halves() {
    let (east, west) = paired();
    let robot = east.robot("create ci --grant **:pull");
    settle(&west);
    west.must("robot delete ci");
    west.must("site unpair");
    assert!(!east.admits(&robot));
    for site in [&east, &west] {
        assert!(site.must("site status").contains("not paired"));
        assert_eq!(
            admin_json(&site.node, "replication status")["rules"],
            serde_json::json!([])
        );
        site.apply(&project("lab", ""));
        site.app().get_manifest("1").expect(200);
    }
}

#[test]
fn both_sites_export_the_metrics_that_the_alerts_use() {
    let setup = || Setup::default().with("access", ACCESS).with_debug();
    let [east, west] = ["east", "west"].map(|name| Site::start_with(name, setup()));
    copy_htpasswd(&east, &west);
    run_pair(&east, &west, "").expect_exit(0);
    let alerts = include_str!("../../../../../deploy/monitoring/alerts.yml");
    let words = alerts.split(['(', ')']);
    let names = Vec::from_iter(words.filter(|it| it.starts_with("roadstead_site_")));
    assert_eq!(names.len(), 2);
    for site in [&east, &west] {
        let metrics = site.node.settled_metrics();
        for name in &names {
            assert!(metrics.contains(&format!("\n{name} ")), "{name}");
        }
    }
}
