//! Starting and stopping under TLS.

use std::io::Read;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

use roadstead_tests::balancer::Balancer;
use roadstead_tests::tls::Authority;
use roadstead_tests::wait::{LONG, SetOnDrop, until};
use roadstead_tests::{Client, Group, Registry, Setup, fixture};
use rustix::process::Signal;

#[test]
fn startup_listener_speaks_tls() {
    let mut group = Group::prepare_https(3, &Authority::new(), "");
    group.nodes[0].spawn();
    let client = group.nodes[0].client();
    until("the node is live", LONG, || {
        client.request("GET", "/livez").try_send().ok()
    })
    .expect(200);
    client.get("/v2/").expect(503);
    group.nodes[0].debug_client().get("/livez").expect(200);
}

#[test]
fn goaway_stops_new_streams_and_leaves_a_download_intact() {
    let ca = Authority::new();
    let mut registry = Registry::start(Setup::default().with_tls(&ca, ""));
    let content = fixture::random(2, 12 << 20);
    let digest = registry.repository("a").push_blob(&content);
    let settings = ca.builder().http2_prior_knowledge();
    let client = settings.pool_max_idle_per_host(1).build().unwrap();
    let base = format!("https://{}/v2/", registry.address());
    let mut download = client
        .get(format!("{base}a/blobs/{digest}"))
        .send()
        .unwrap();
    assert_eq!(download.version(), reqwest::Version::HTTP_2);
    registry.signal(Signal::TERM);
    until("the client tries a new connection", LONG, || {
        client
            .get(&base)
            .send()
            .err()
            .filter(reqwest::Error::is_connect)
    });
    let mut received = Vec::new();
    download.read_to_end(&mut received).unwrap();
    assert!(received == content);
    drop((download, client));
    assert!(registry.wait_for_exit().success());
}

#[test]
fn rolling_restart_fails_no_request() {
    let ca = Authority::new();
    let mut group = Group::prepare_https(3, &ca, "drain:\n  notice: 3s");
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    let addresses: Vec<_> = group.nodes.iter().map(Registry::address).collect();
    let balancer = Balancer::passthrough(&addresses);
    let is_over = AtomicBool::new(false);
    let rounds: [AtomicU64; 4] = Default::default();
    thread::scope(|scope| {
        let _over = SetOnDrop(&is_over);
        for (index, rounds) in rounds.iter().enumerate() {
            let settings = ca.builder().pool_max_idle_per_host(1);
            let settings = if index == 0 {
                settings.http1_only()
            } else {
                settings.http2_prior_knowledge()
            };
            let repository =
                Client::https(&balancer.address(), settings).repository(&format!("r{index}"));
            let is_over = &is_over;
            scope.spawn(move || {
                while !is_over.load(Relaxed) {
                    let image = repository.push_image("latest", rounds.load(Relaxed));
                    assert_eq!(
                        repository.get_manifest("latest").expect(200).body,
                        image.manifest.bytes()
                    );
                    let layer = &image.layers[0];
                    assert_eq!(
                        repository
                            .get_blob(&fixture::digest(layer))
                            .expect(200)
                            .body,
                        layer
                    );
                    rounds.fetch_add(1, Relaxed);
                }
            });
        }
        let all_progress = || {
            for rounds in &rounds {
                let before = rounds.load(Relaxed);
                until("every client progresses", LONG, || {
                    (rounds.load(Relaxed) > before).then_some(())
                });
            }
        };
        for node in &mut group.nodes {
            all_progress();
            node.restart();
            balancer.wait_until_all_up();
        }
        all_progress();
    });
}
