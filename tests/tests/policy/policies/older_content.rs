//! Content that the first release or Distribution wrote.

use std::fs::{self, File};
use std::io::Write;
use std::time::{Duration, SystemTime};

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, fixture, release};
use serde_json::json;

use super::scenario::{apply, blob, column, manifest, start, upload, used};

#[test]
fn sizes_are_backfilled_when_the_level_is_raised() {
    let mut registry = release::unpack();
    registry.run();
    run_cli(&registry, &["gc", "resume"]).expect_exit(0);
    let quota = "quotas: [{prefix: team, size: 4500B}]";
    let usage = until("the backfill ends", LONG, || {
        Some(run_cli_json(&registry, &["usage", "team"])).filter(|it| it["is_complete"] == true)
    });
    assert_eq!(column(&usage["repositories"], "bytes"), json!([4000]));
    assert!(usage["repositories"][0]["pushed_at_unix_ms"].as_u64() > Some(0));
    apply(&registry, quota).expect_exit(0);
    upload(&registry.repository("team/app"), 99).expect_error(403, "DENIED");
}

/// Writes the image `app:tag` in Distribution's layout, as pushed `days` ago.
fn write_image(registry: &Registry, tag: &str, seed: u64, days: u64) {
    let write = |path: String, content: &[u8]| {
        let path = registry.data().join("docker/registry/v2").join(path);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        let mut file = File::create(path).expect("a file");
        file.write_all(content).expect("a write");
        file.set_modified(SystemTime::now() - Duration::from_hours(24 * days))
            .expect("a time");
    };
    for (kind, content) in [
        ("_layers", blob(seed)),
        ("_manifests/revisions", manifest(seed).bytes()),
    ] {
        let digest = fixture::digest(&content).to_string();
        let hex = &digest["sha256:".len()..];
        write(format!("blobs/sha256/{}/{hex}/data", &hex[..2]), &content);
        write(
            format!("repositories/app/{kind}/sha256/{hex}/link"),
            digest.as_bytes(),
        );
    }
    let link = format!("repositories/app/_manifests/tags/{tag}/current/link");
    write(link, manifest(seed).digest().as_str().as_bytes());
}

#[test]
fn imported_tags_keep_their_age_and_immutability_and_count_for_quotas() {
    let registry = start(
        "quotas: [{prefix: app, size: 1KB}]\n\
         immutability: [{repositories: [app], tags: [v*]}]\n\
         retention: [{repositories: [app], keep: {last: 1, pushedwithin: 1d}}]",
    );
    write_image(&registry, "a-new", 1, 2);
    write_image(&registry, "v1", 2, 3);
    write_image(&registry, "z-old", 3, 4);
    run_cli(&registry, &["import"]).expect_exit(0);
    assert_eq!(used(&registry, "app"), 3000);
    let preview = run_cli_json(&registry, &["retention", "preview"]);
    assert_eq!(column(&preview["tags"], "tag"), json!(["z-old"]));

    write_image(&registry, "v1", 4, 0);
    let report = run_cli(&registry, &["import"]);
    assert!(report.stdout.contains("v1"), "{report:?}");
    assert_eq!(
        registry.repository("app").get_manifest("v1").body,
        manifest(2).bytes()
    );
}
