//! Quotas and `roadstead usage`.

use std::thread;

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::LONG;
use roadstead_tests::{Group, Repository, Response, fixture};
use serde_json::json;

use super::scenario::{apply, blob, column, push, start, upload, used};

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
        usage["prefixes"],
        json!([{ "prefix": "team", "bytes": 2000, "limit_bytes": 2000 }])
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
            scope.spawn(move || match seed {
                0..9 => mount(&repository, "base", seed).status,
                _ => upload(&repository, seed).status,
            })
        }));
        Vec::from_iter(racers.into_iter().map(|racer| racer.join().unwrap()))
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [vec![201_u16; 7], vec![403; 11]].concat());
    assert_eq!(used(&group.nodes[2], "team"), 7000);
    group.check_convergence(LONG).unwrap();
}
