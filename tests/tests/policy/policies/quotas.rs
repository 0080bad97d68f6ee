//! Quotas and `roadstead usage`.

use std::thread;

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::LONG;
use roadstead_tests::{Group, Repository, Response, fixture};
use serde_json::json;

use super::scenario::{apply, blob, column, manifest, push, start, upload, used};

fn mount(repository: &Repository, from: &str, seed: u64) -> Response {
    let digest = fixture::digest(&blob(seed));
    repository
        .request(
            "POST",
            &format!("blobs/uploads/?mount={digest}&from={from}"),
        )
        .send()
}

#[test]
fn each_blob_counts_once_and_deleting_an_image_restores_headroom() {
    let registry = start("quotas: [{prefix: team, size: 2KB}]");
    let [a, b, outside] = ["team/a", "team/b", "team-x"].map(|it| registry.repository(it));
    push(&a, "1", 1);
    let second = push(&a, "2", 2);
    push(&b, "1", 1);
    push(&outside, "3", 3);
    for refused in [upload(&b, 3), mount(&b, "team-x", 3)] {
        refused
            .expect_error(403, "DENIED")
            .mentions("`team`")
            .mentions("2000 of 2000 bytes");
    }
    assert_eq!(
        run_cli_json(&registry, &["upload", "list"])["uploads"],
        json!([])
    );
    let usage = run_cli_json(&registry, &["usage"]);
    assert_eq!(usage["bytes"], 3000);
    assert_eq!(
        ["prefix", "bytes", "limit_bytes"].map(|it| column(&usage["prefixes"], it)),
        [json!(["team"]), json!([2000]), json!([2000])]
    );
    let usage = run_cli_json(&registry, &["usage", "team"]);
    assert_eq!(column(&usage["repositories"], "bytes"), json!([2000, 1000]));
    assert!(
        registry
            .settled_metrics()
            .contains("roadstead_quota_used_bytes{prefix=\"team\"} 2000")
    );

    a.delete_manifest(second.digest()).expect(202);
    mount(&b, "team-x", 3).expect(201);
    b.put_manifest("3", &manifest(3)).expect(201);
    // The deleted image's blob awaits garbage collection, but it cannot be reused for free.
    a.head_blob(&fixture::digest(&blob(2))).expect(200);
    a.put_manifest("2", &second).expect_error(403, "DENIED");
    run_cli(&registry, &["repository", "delete", "team/b", "--yes"]).expect_exit(0);
    a.put_manifest("2", &second).expect(201);
    assert_eq!(used(&registry, "team"), 2000);
}

#[test]
fn concurrent_pushes_and_mounts_fill_a_quota_exactly() {
    let group = Group::start(3);
    apply(&group.nodes[0], "quotas: [{prefix: team, size: 7500B}]").expect_exit(0);
    for seed in 0..9 {
        upload(&group.client(0).repository("base"), seed).expect(201);
    }
    let mut statuses = thread::scope(|scope| {
        let racers = Vec::from_iter((0..18_u64).map(|seed| {
            let repository = group
                .client(seed as usize % 3)
                .repository(&format!("team/{seed}"));
            scope.spawn(move || {
                let linked = match seed {
                    0..9 => mount(&repository, "base", seed),
                    _ => upload(&repository, seed),
                };
                if linked.status == 201 {
                    repository.put_manifest("v1", &manifest(seed)).status
                } else {
                    linked.status
                }
            })
        }));
        Vec::from_iter(racers.into_iter().map(|racer| racer.join().unwrap()))
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [vec![201_u16; 7], vec![403; 11]].concat());
    let usage = run_cli_json(&group.nodes[2], &["usage", "team"])["prefixes"][0].take();
    assert_eq!(
        usage["bytes"],
        7000 + usage["pending_bytes"].as_u64().unwrap()
    );
    group.check_convergence(LONG).unwrap();
}

#[test]
fn layers_of_refused_pushes_block_no_image_and_stay_bounded() {
    let registry = start("quotas: [{prefix: team, size: 2500B}]");
    let app = registry.repository("team/app");
    let layers = [1, 2, 3].map(|seed| {
        upload(&app, seed).expect(201);
        fixture::descriptor(fixture::LAYER, &blob(seed))
    });
    app.put_manifest("large", &fixture::image(&layers[0], &layers[1..]))
        .expect_error(403, "DENIED");
    push(&app, "small", 4);
    assert_eq!(used(&registry, "team"), 4000);
    for seed in [5, 6] {
        upload(&app, seed).expect(201);
    }
    upload(&app, 7)
        .expect_error(403, "DENIED")
        .mentions("5000 of 5000")
        .mentions("freed in about");
    push(&app, "pending", 5);
    run_cli(&registry, &["gc", "run", "--older-than", "0s", "--yes"]).expect_exit(0);
    let usage = run_cli_json(&registry, &["usage", "team"])["prefixes"][0].take();
    assert_eq!([&usage["bytes"], &usage["pending_bytes"]], [2000, 0]);
}

#[test]
fn an_upload_that_cannot_fit_is_refused_before_its_end() {
    use std::io::{Read, Write};

    let registry = start("quotas: [{prefix: team, size: 1500B}]");
    push(&registry.repository("team/base"), "v1", 1);
    let app = registry.repository("team/app");
    let unfinished = format!(
        "Transfer-Encoding: chunked\r\n\r\n800\r\n{}\r\n",
        "x".repeat(0x800)
    );
    for rest in ["Content-Length: 1000000000\r\n\r\n", &unfinished] {
        let (mut stream, mut status) = (
            std::net::TcpStream::connect(registry.address()).unwrap(),
            [0; 12],
        );
        write!(
            stream,
            "PATCH {} HTTP/1.1\r\nHost: a\r\n{rest}",
            app.start_upload().path()
        )
        .unwrap();
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 403");
    }
    assert_eq!(
        run_cli_json(&registry, &["upload", "list"])["uploads"],
        json!([])
    );
    // A layer that the project already has needs no room, although its digest comes last.
    let mut repeated = app.start_upload();
    repeated.patch(&blob(1)).expect(202);
    repeated
        .put(fixture::digest(&blob(1)).as_str(), &[])
        .expect(201);
}

#[test]
fn manifests_have_a_limit_of_their_own() {
    let registry = start("quotas: [{prefix: team, size: 1MiB}]");
    let app = registry.repository("team/app");
    upload(&app, 1).expect(201);
    let [first, second] = ["a", "b"]
        .map(|it| manifest(1).with("annotations", json!({ "padding": it.repeat(600_000) })));
    app.put_manifest("a", &first).expect(201);
    app.put_manifest("b", &second)
        .expect_error(403, "DENIED")
        .mentions("by manifests");
    app.delete_manifest(first.digest()).expect(202);
    app.put_manifest("b", &second).expect(403);
    run_cli(&registry, &["gc", "run", "--older-than", "0s", "--yes"]).expect_exit(0);
    upload(&app, 1).expect(201);
    app.put_manifest("b", &second).expect(201);
    assert_eq!(used(&registry, "team"), 1000);
}
