//! Nodes that run without authentication.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup};
use serde_json::json;

use super::fixture::{HTPASSWD, user, with_rules, words, write_users};

fn enable(node: &mut Registry) {
    write_users(node);
    node.variable("REGISTRY_AUTH", &node.expand_placeholders(HTPASSWD));
}

#[track_caller]
pub(crate) fn serves_nothing(node: &Registry) {
    node.wait_for_log(&["the cluster requires authentication"]);
    let client = node.client();
    node.wait_for_log(&["listening on"]);
    for path in [
        "/readyz",
        "/v2/",
        "/v2/app/manifests/v1",
        "/ui/",
        "/api/v1/search?q=a",
    ] {
        let refusal = client.get(path).expect_error(503, "UNAVAILABLE");
        assert!(refusal.message.contains("authentication"), "{path}");
    }
    client
        .request("POST", "/v2/app/blobs/uploads/")
        .send()
        .expect(503);
    client.get("/livez").expect(200);
}

#[test]
fn member_without_authentication_serves_nothing_unless_that_is_explicit() {
    let mut group = Group::prepare(3);
    group.nodes[..2].iter_mut().for_each(enable);
    group.nodes.iter_mut().for_each(|node| node.spawn());
    until("a member is ready", LONG, || {
        group.client(0).is_ready().then_some(())
    });
    user(&group.nodes[0], "root")
        .repository("app")
        .push_image("v1", 1);
    serves_nothing(&group.nodes[2]);
    let status = run_cli(&group.nodes[0], &words("cluster status"))
        .expect_exit(0)
        .stdout;
    assert!(
        status.contains("serves nothing") && status.contains("not serving"),
        "{status}"
    );

    group.nodes[2].variable("REGISTRY_AUTH", "none");
    group.nodes[2].restart();
    group.nodes[2]
        .repository("app")
        .get_manifest("v1")
        .expect(200);
    let status = run_cli(&group.nodes[2], &words("cluster status"))
        .expect_exit(0)
        .stdout;
    assert!(
        status.contains("members authenticate differently"),
        "{status}"
    );
}

#[test]
fn authentication_is_enabled_node_by_node_and_not_lost_by_accident() {
    let mut group = Group::start(3);
    for enabled in 0..3 {
        enable(&mut group.nodes[enabled]);
        group.nodes[enabled].restart();
        group.wait_until_ready();
        for (index, node) in group.nodes.iter().enumerate() {
            node.client()
                .get("/v2/")
                .expect(if index <= enabled { 401 } else { 200 });
        }
    }
    assert_eq!(
        run_cli_json(&group.nodes[0], &words("cluster status"))["warnings"],
        json!([])
    );

    group.nodes.iter_mut().for_each(|node| node.kill());
    for node in &mut group.nodes {
        node.variable("REGISTRY_AUTH", "{}");
        node.spawn();
    }
    group.nodes.iter().for_each(serves_nothing);
}

#[test]
fn robot_commands_warn_if_robots_have_no_effect() {
    for (registry, warns) in [
        (Registry::start(Setup::default()), true),
        (with_rules(), false),
    ] {
        for command in ["robot create ci --grant a:pull", "robot rotate ci"] {
            let result = run_cli(&registry, &words(command)).expect_exit(0);
            assert_eq!(
                result.stderr.contains("have no effect"),
                warns,
                "{result:?}"
            );
        }
        assert!(!registry.logs().contains("beyond loopback"));
    }
}
