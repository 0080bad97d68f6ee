//! `roadstead gc run`: what is waiting, and `--older-than`.

use roadstead_tests::cli::{run_cli, run_cli_events};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::Value;

fn gc_run(registry: &Registry, flags: &str) -> Value {
    let arguments: Vec<_> = ["gc", "run"]
        .into_iter()
        .chain(flags.split_whitespace())
        .collect();
    run_cli_events(registry, &arguments)
        .pop()
        .expect("a last event")
}

#[test]
fn a_run_reports_what_is_waiting_and_a_forced_run_frees_it() {
    let registry = Registry::start(Setup::default());
    let [a, b] = ["a", "b"].map(|name| registry.repository(name));
    let kept = a.push_image("kept", 1);
    let layer = fixture::digest(&kept.layers[0]);
    // One blob that only `a` references, and one that neither repository does.
    for digest in [&layer, &a.push_blob(&[1; 1000])] {
        b.request("POST", &format!("blobs/uploads/?mount={digest}&from=a"))
            .send()
            .expect(201);
    }
    a.delete_blob(&a.push_blob(&[2; 200])).expect(202);
    let mut upload = a.start_upload();
    upload.patch(&[3; 30]).expect(202);

    let waiting = &gc_run(&registry, "")["waiting"];
    for (reason, bytes, hours) in [
        ("held", 1000, 49),
        ("delayed", 200, 1),
        ("uploads", 30, 169),
    ] {
        assert_eq!(waiting[reason]["bytes"], bytes, "{waiting}");
        assert_eq!(
            waiting[reason]["due_in_ms"]
                .as_u64()
                .unwrap()
                .div_ceil(3_600_000),
            hours
        );
    }
    let table = run_cli(&registry, &["gc", "run"]).expect_exit(0).stdout;
    for words in [
        "1000 B in 1 unreferenced blob",
        "gc.grace",
        "until 2",
        "--older-than",
    ] {
        assert!(table.contains(words), "{table}");
    }

    run_cli(&registry, &["gc", "run", "--older-than", "0s"])
        .expect_failure(2, &["pulls", "restore points", "--yes"]);
    assert_eq!(
        gc_run(&registry, "--older-than 1h --yes")["collected"]["links"],
        0
    );
    let estimate = gc_run(&registry, "--older-than 0s --dry-run");
    let freed = gc_run(&registry, "--older-than 0s --yes");
    assert_eq!(freed["collected"], estimate["collected"]);
    assert_eq!(freed["collected"]["bytes"], 1200);
    assert_eq!(freed["waiting"]["held"]["bytes"], 0);
    upload
        .put(fixture::digest(&[3; 30]).as_str(), &[])
        .expect(201);
    registry.wait_for_objects(3);
    assert_eq!(a.get_blob(&layer).expect(200).body, kept.layers[0]);
}

#[test]
fn the_age_of_a_hold_does_not_depend_on_the_grace_period() {
    let mut registry = Registry::start(Setup::default());
    registry.repository("a").push_blob(b"garbage");
    registry.variable("REGISTRY_GC_GRACE", "1m");
    registry.restart();
    until("the blob is old enough", LONG, || {
        (gc_run(&registry, "--older-than 1s --yes")["collected"]["objects"] == 1).then_some(())
    });
    registry.wait_for_objects(0);
}

#[test]
fn a_raced_push_fails_and_succeeds_on_retry() {
    let registry = Registry::start(Setup::default());
    let repository = registry.repository("a");
    let image = repository.push_content(1);
    gc_run(&registry, "--older-than 0s --yes");
    repository
        .put_manifest("latest", &image.manifest)
        .expect_error(404, "MANIFEST_BLOB_UNKNOWN");
    repository
        .head_blob(&fixture::digest(&image.config))
        .expect(404);
    repository.push_image("latest", 1);
    gc_run(&registry, "--older-than 0s --yes");
    assert_eq!(
        repository
            .get_blob(&fixture::digest(&image.config))
            .expect(200)
            .body,
        image.config
    );
}

#[test]
fn pauses_and_read_only_mode_are_not_overridden() {
    let force = ["gc", "run", "--older-than", "0s", "--yes"];
    let mut registry = Registry::start(Setup::default());
    run_cli(&registry, &["gc", "pause"]).expect_exit(0);
    run_cli(&registry, &force).expect_failure(7, &["gc resume"]);
    registry.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY_ENABLED", "true");
    registry.restart();
    run_cli(&registry, &force).expect_failure(7, &["read-only"]);
}
