//! A sick node leaves its clients and its leadership to healthy members. `make sick` covers each
//! fault with real clients.

use std::fs;
use std::net::IpAddr;

use roadstead_tests::cli::run_cli;
use roadstead_tests::tls::Authority;
use roadstead_tests::{Client, Group};

use super::scenario::{eventually, start_three, wait_for_condition};

fn is_ready(group: &Group, node: usize) -> bool {
    group.nodes[node].debug_client().get("/readyz").status == 200
}

#[test]
fn a_sick_leader_steps_aside_keeps_voting_and_returns() {
    let clocks = [(); 3].map(|()| tempfile::NamedTempFile::new().unwrap());
    let group = start_three(|node, setup| {
        fs::write(&clocks[node], "+0").unwrap();
        setup.with_clock(clocks[node].path())
    });
    let sick = group.leader();
    let other = &group.nodes[(sick + 1) % 3];
    fs::write(&clocks[sick], "+7m").unwrap();
    eventually("it steps aside", || {
        !is_ready(&group, sick) && !group.is_leader(sick)
    });
    for node in &group.nodes {
        let condition = wait_for_condition(node, "clock_wrong", "ahead of the majority");
        assert_eq!(condition["node"].to_string(), group.id(sick));
        assert!(condition["cause"].to_string().contains(group.address(sick)));
    }
    let status = run_cli(other, &["cluster", "status"]).stdout;
    assert!(status.contains("sick: clock_wrong"), "{status}");
    group.client(sick).get("/livez").expect(200);
    run_cli(other, &["cluster", "ok-to-stop", "--wait=20s"]).expect_exit(0);
    fs::write(&clocks[sick], "+0").unwrap();
    eventually("it returns", || is_ready(&group, sick));
}

#[test]
fn sick_nodes_are_ready_when_no_healthy_one_is_left() {
    let mut group = start_three(|_, setup| setup);
    group.client(0).repository("a/b").push_image("v1", 1);
    let ids = [0, 1, 2].map(|node| group.id(node));
    for node in [1, 2] {
        group.nodes[node].variable("REGISTRY_STORAGE_RESERVE", "1000TiB");
        group.nodes[node].stop();
        group.nodes[node].spawn();
        let id = format!("node {} at {} refuses", ids[node], group.address(node));
        wait_for_condition(&group.nodes[0], "disk_full", &id);
    }
    eventually("only the healthy node is ready", || {
        [0, 1, 2].map(|node| is_ready(&group, node)) == [true, false, false]
    });
    group.nodes[0].kill();
    eventually("the sick nodes serve", || {
        is_ready(&group, 1) && is_ready(&group, 2)
    });
    group
        .client(1)
        .repository("a/b")
        .get_manifest("v1")
        .expect(200);
    group.nodes[2].kill();
    wait_for_condition(
        &group.nodes[1],
        "node_unreachable",
        "it last reported: low disk space",
    );
}

#[test]
fn a_forwarding_node_stays_ready_and_keeps_the_address_of_its_client() {
    let authority = Authority::new();
    let group = start_three(|node, setup| {
        let setup = setup
            .with_tls(&authority, "")
            .with("cluster", "forward: true");
        setup.with(
            "storage",
            if node == 0 {
                "reserve: 1000TiB"
            } else {
                "reserve: 1MiB"
            },
        )
    });
    for (seed, builder) in [
        (1, authority.builder().http2_prior_knowledge()),
        (2, authority.builder().http1_only()),
    ] {
        let source = IpAddr::from([127, 0, 7, seed]);
        // The first connection may precede the sickness, and must not be used forever.
        let builder = builder.local_address(source).pool_max_idle_per_host(1);
        let client = Client::https(&group.nodes[0].address(), builder);
        eventually("an upload is accepted", || {
            client
                .request("POST", "/v2/a/b/blobs/uploads/")
                .send()
                .status
                == 202
        });
        let (repository, content) = (client.repository("a/b"), vec![seed; 5 << 20]);
        let digest = repository.push_blob(&content);
        assert!(repository.get_blob(&digest).expect(200).body == content);
        eventually("a healthy node logs the client", || {
            group.nodes[1..]
                .iter()
                .any(|node| node.logs().contains(&source.to_string()))
        });
    }
    eventually("it is ready", || is_ready(&group, 0));
    wait_for_condition(&group.nodes[1], "disk_full", "refuses pushes");
}

#[test]
fn a_sick_node_keeps_forwarding_while_it_drains() {
    let mut group = Group::prepare_with(3, |_| "forward: true\ndrain: {notice: 10m}".to_owned());
    group.nodes[0].variable("REGISTRY_STORAGE_RESERVE", "1000TiB");
    for node in &mut group.nodes {
        node.spawn();
    }
    group.wait_until_ready();
    let sick = &group.nodes[0];
    let accepts_an_upload = || {
        let response = sick.client().request("POST", "/v2/a/blobs/uploads/").send();
        response.status == 202
    };
    eventually("it forwards", accepts_an_upload);
    sick.signal(rustix::process::Signal::TERM);
    wait_for_condition(&group.nodes[1], "node_draining", "is draining");
    eventually("its monitor has noticed the drain", || {
        let metrics = sick.debug_client().get("/metrics").body;
        String::from_utf8_lossy(&metrics).contains("node_draining")
    });
    assert!(!is_ready(&group, 0) && accepts_an_upload());
}
