//! Calls that another node must run work through every node.

use std::fs;

use roadstead_tests::cli::run_cli;
use roadstead_tests::tls::Authority;
use roadstead_tests::visitor::{Visitor, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup};
use tonic::Code;
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::grpc::{channel, wait};
use super::remote::{self, ACCESS, Operator, PASSWORD};

#[test]
fn leader_only_calls_work_through_a_follower_and_after_a_failover() {
    let (ca, target) = (Authority::new(), Registry::start(Setup::default()));
    let [authority, certificate, key] =
        ["ca.crt", "tls.crt", "tls.key"].map(|name| ca.file(name).display().to_string());
    // The remote admin port uses the peer certificate, because there is no other.
    let mut group = Group::prepare_with(3, |_| {
        format!("tls: {{ca: '{authority}', certificate: '{certificate}', key: '{key}'}}")
    });
    for node in &mut group.nodes {
        remote::expose(node, ACCESS);
        let (config, url) = (fs::read_to_string(node.config()).unwrap(), target.address());
        node.write_config(&format!(
            "{config}replication:\n  rules: [{{name: out, direction: push, url: 'http://{url}', \
             repositories: ['**']}}]\n"
        ));
        node.spawn();
    }
    group.wait_until_ready();
    let leader = group.leader();
    let follower = &group.nodes[(leader + 1) % 3];
    let [vera, otto, root] =
        ["vera", "otto", "root"].map(|it| Operator::logged_in(follower, &ca, it));

    vera.run("gc run").expect_failure(7, &["operator role"]);
    for command in ["gc run --sweep", "replication run", "verify"] {
        otto.run(command).expect_exit(0);
    }
    root.run("gc run --older-than 0s --yes").expect_exit(0);
    let mut browser = Visitor::of(follower);
    browser.sign_in("ada", PASSWORD).expect(303);
    assert!(text(&browser.get("/ui/admin/storage")).contains("Run now"));
    browser
        .submit("/ui/admin/storage", &[("action", "run")])
        .expect(303);
    let status = vera.json("gc status");
    assert_eq!(status["is_leader"], false);
    assert!(status["leader"]["last_sweep"].is_object(), "{status}");

    let expected = [
        "admin.FreeSpace root",
        "admin.RunCollection ada",
        "admin.RunCollection otto",
        "admin.RunReplication otto",
        "admin.Verify otto",
    ];
    until("each forwarded call is audited once", LONG, || {
        let log = otto.json("audit list");
        let entries = log["entries"].as_array()?.iter();
        let calls = entries.filter(|it| it["detail"].to_string().contains("via=localhost"));
        let mut calls: Vec<_> = calls
            .map(|it| format!("{} {}", it["action"], it["user"]).replace('"', ""))
            .collect();
        calls.sort();
        (calls == expected).then_some(())
    });

    // An operator certificate on the peer port is still an administrator.
    let holder = Operator::new();
    let peer = group.address((leader + 1) % 3);
    let files = format!("--ca {authority} --certificate {certificate} --key {key}");
    holder.run(&format!("login {peer} {files}")).expect_exit(0);
    assert_eq!(holder.json("whoami")["role"], "admin");
    holder.run("gc run").expect_exit(0);

    group.nodes[leader].kill();
    until("the new leader collects", LONG, || {
        let output = otto.run("gc run");
        assert!(!output.stderr.contains("--address"), "{output:?}");
        (output.code == Some(0)).then_some(())
    });
    group.nodes[(leader + 2) % 3].kill();
    // The saved session can still show what is wrong.
    let status = vera.run("cluster status --output json");
    assert!(
        status.stdout.contains("\"has_quorum\": false"),
        "{status:?}"
    );
}

#[test]
fn health_is_served_on_the_peer_port_and_fails_during_a_drain() {
    let mut group = Group::prepare_with(1, |_| "drain: {notice: 10m}".to_owned());
    group.nodes[0].spawn();
    group.wait_until_ready();
    let node = &group.nodes[0];
    wait(async {
        let peer = Endpoint::from_shared(format!("http://{}", group.address(0))).unwrap();
        let request = HealthCheckRequest::default;
        let checked = HealthClient::new(peer.connect().await.unwrap())
            .check(request())
            .await;
        assert_eq!(
            checked.unwrap().into_inner().status(),
            ServingStatus::Serving
        );
        let watched = HealthClient::new(channel(node).await)
            .watch(request())
            .await;
        let mut statuses = watched.unwrap().into_inner();
        for expected in [ServingStatus::Serving, ServingStatus::NotServing] {
            assert_eq!(
                statuses.message().await.unwrap().unwrap().status(),
                expected
            );
            node.signal(rustix::process::Signal::TERM);
        }
    });
    run_cli(node, &["cluster", "status"]).expect_exit(0);
}

#[test]
fn a_sick_node_passes_admin_calls_on_with_the_rights_of_their_caller() {
    let ca = Authority::new();
    let [certificate, key] = ["tls.crt", "tls.key"].map(|name| ca.file(name).display().to_string());
    let mut group = Group::prepare_with(3, |_| {
        format!("forward: true\nadmin:\n  tls: {{certificate: '{certificate}', key: '{key}'}}")
    });
    group.nodes[0].variable("REGISTRY_STORAGE_RESERVE", "1000TiB");
    for node in &mut group.nodes {
        remote::expose(node, ACCESS);
        node.spawn();
    }
    group.wait_until_ready();
    let (sick, id) = (&group.nodes[0], group.id(0));
    group.client(1).repository("team/app").push_image("v1", 1);
    sick.wait_for_log(&["node is sick"]);
    let [vera, root] = ["vera", "root"].map(|it| Operator::logged_in(sick, &ca, it));

    // The full node would refuse the copy.
    until("a healthy node copies the image", LONG, || {
        let output = root.run("image copy team/app:v1 other/app:v1");
        (output.code == Some(0)).then_some(())
    });
    vera.run("repository list").expect_exit(0);
    vera.run("gc run").expect_failure(7, &["operator role"]);
    assert_eq!(vera.json("cluster status")["answered_by"].to_string(), id);
    let client = ca.builder().http2_prior_knowledge().build().unwrap();
    let method = "roadstead.admin.v1.Administration/ListRepositories";
    for credentials in [None, Some(remote::basic("root", "wrong"))] {
        for prefix in ["", "/relayed"] {
            let url = format!("{}{prefix}/{method}", remote::url(sick));
            let code = remote::probe(&client, &url, credentials.as_deref());
            assert!(
                matches!(code, Some(Code::Unauthenticated | Code::ResourceExhausted)),
                "{url}: {code:?}"
            );
        }
    }
}
