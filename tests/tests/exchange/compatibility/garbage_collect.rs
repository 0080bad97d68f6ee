//! `garbage-collect CONFIG`, as cron jobs written for Distribution call it.

use std::os::unix::fs::MetadataExt;

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_events};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup, directory, fixture, process};

use crate::policy::policies::scenario::{cli, expect_signed, json, push, push_signed, start};

/// Runs the command with the node's configuration. `admin` is its `cluster.admin.addr`.
fn collect(registry: &Registry, admin: &str, flags: &[&str]) -> CliOutput {
    let mut command = process::command();
    command
        .arg("garbage-collect")
        .args(flags)
        .arg(registry.config());
    command.env("REGISTRY_CLUSTER_ADMIN_ADDR", admin);
    command.output().expect("the binary runs").into()
}

/// Stores ten blobs: four of a tagged index and its referrer, four of an untagged index and its
/// referrer, and two of a deleted image.
fn populate(registry: &Registry) {
    let repository = registry.repository("a");
    for seed in [10, 20] {
        let child = repository.push_content(seed).manifest;
        let index = fixture::index(&[child.descriptor()]);
        let referrer = repository
            .push_content(seed + 1)
            .manifest
            .with("subject", child.descriptor());
        for manifest in [child, referrer] {
            repository
                .put_manifest(manifest.digest(), &manifest)
                .expect(201);
        }
        repository.put_manifest("latest", &index).expect(201);
    }
    let deleted = repository.push_image("deleted", 30).manifest;
    repository.delete_manifest(deleted.digest()).expect(202);
}

fn check_flags(registry: &Registry, admin: &str) {
    for (flags, left, output) in [
        (&["--dry-run", "-m"][..], 10, "nothing was changed"),
        (&["--older-than", "1h"], 10, "0 objects"),
        (&["--delete-untagged=false"], 8, "2 objects"),
        (&["-q", "--delete-untagged=true"], 4, ""),
    ] {
        let ran = collect(registry, admin, flags).expect_exit(0);
        assert!(
            ran.stdout.contains(output) && ran.stdout.is_empty() == output.is_empty(),
            "{ran:?}"
        );
        assert_eq!(ran.stderr, "");
        assert_eq!(registry.objects().finished, left, "{flags:?}");
    }
}

#[test]
fn what_retention_removed_keeps_its_undo_period_unless_an_age_is_given() {
    let registry = start("retention: [{repositories: [app], keep: {nothing: true}}]");
    let admin = registry.admin_address();
    let [app, other] = ["app", "other"].map(|name| registry.repository(name));
    let expired = push_signed(&app, "v1", 10);
    let run = json(&registry, "retention run")["run"].take();
    push_signed(&other, "v1", 20);
    cli(&registry, "image delete other:v1 --yes").expect_exit(0);
    push(&other, "untagged", 30);
    other.delete_manifest("untagged").expect(202);

    let estimate = collect(&registry, &admin, &["--dry-run"]).expect_exit(0);
    assert!(estimate.stdout.contains("4 objects"), "{estimate:?}");
    for (flags, objects, restorable) in [(&[][..], 5, 1), (&["-m"][..], 4, 0)] {
        collect(&registry, &admin, flags).expect_exit(0);
        assert_eq!(registry.objects().finished, objects);
        assert_eq!(json(&registry, "trash list other")["total"], restorable);
    }
    let audit = cli(&registry, "audit list --user system:garbage-collect").expect_exit(0);
    assert!(audit.stdout.contains("other"), "{audit:?}");
    cli(&registry, &format!("trash restore --run {run}")).expect_exit(0);
    expect_signed(&app, &expired, 10, 200);

    cli(&registry, "image delete app:v1 --yes").expect_exit(0);
    push(&app, "v2", 40);
    cli(&registry, "retention run").expect_exit(0);
    collect(&registry, &admin, &["--older-than", "0s"]).expect_exit(0);
    assert_eq!(registry.objects().finished, 0);
}

#[test]
fn on_a_running_read_only_node() {
    let mut registry = Registry::start(Setup::default());
    populate(&registry);
    registry.variable("REGISTRY_STORAGE_MAINTENANCE_READONLY_ENABLED", "true");
    registry.restart();
    check_flags(&registry, &registry.admin_address());
}

#[test]
fn on_a_stopped_node_whose_admin_address_another_registry_has() {
    let [mut registry, other] = [(); 2].map(|()| Registry::start(Setup::default()));
    populate(&registry);
    other
        .repository("a")
        .push_blob(b"garbage of another registry");
    let unreachable = collect(&registry, &other.admin_address(), &[]);
    unreachable.expect_failure(1, &["does not respond", "in use by another process"]);
    registry.kill();
    check_flags(&registry, &other.admin_address());
    other.wait_for_objects(1);
    registry.run();
    for seed in [20, 21] {
        let layer = fixture::digest(&fixture::random(seed, 2000));
        registry.repository("a").get_blob(&layer).expect(200);
    }
}

#[test]
fn a_stopped_node_keeps_the_owner_of_its_files() {
    let mut registry = Registry::start_unprivileged(Setup::default());
    registry.repository("a").push_blob(b"garbage");
    assert!(registry.stop().success());
    // As root, the node runs from a copy that its user can execute.
    let copy = Some(registry.directory().join("roadstead")).filter(|copy| copy.exists());
    let mut command = std::process::Command::new(copy.unwrap_or_else(process::binary));
    command.arg("garbage-collect").arg(registry.config());
    command
        .env("LD_LIBRARY_PATH", registry.directory())
        .env("REGISTRY_CLUSTER_ADMIN_ADDR", "127.0.0.1:0");
    CliOutput::from(command.output().unwrap()).expect_exit(0);
    registry.wait_for_objects(0);
    let owner = registry.metadata().metadata().unwrap().uid();
    for file in directory::files(&registry.data()) {
        assert_eq!(file.metadata().unwrap().uid(), owner, "{file:?}");
    }
}

#[test]
fn an_omitted_configuration_is_reported_and_creates_no_store() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = process::command();
    command
        .current_dir(directory.path())
        .args(["garbage-collect", "--quiet"]);
    command.env("REGISTRY_CLUSTER_ADMIN_ADDR", "127.0.0.1:0");
    let ran = CliOutput::from(command.output().unwrap()).expect_exit(0);
    assert!(ran.stderr.contains("garbage-collect CONFIG"), "{ran:?}");
    assert!(!directory.path().join("data").exists());
}

#[test]
fn backup_retention_is_respected_and_an_unused_store_stays_unused() {
    let mut registry = Registry::prepare(Setup::default().with("gc", "backupretention: 24h"));
    let ran = collect(&registry, "127.0.0.1:0", &[]).expect_exit(0);
    assert!(
        ran.stdout.contains("nothing to collect") && !registry.metadata().exists(),
        "{ran:?}"
    );
    registry.run();
    registry.repository("a").push_blob(b"garbage");
    collect(&registry, &registry.admin_address(), &[]).expect_exit(0);
    registry.wait_for_objects(1);
}

#[test]
fn on_a_running_or_stopped_follower() {
    let mut group = Group::start(3);
    let follower = (group.leader() + 1) % 3;
    let repository = group.client((follower + 1) % 3).repository("a");
    for admin in [
        group.nodes[follower].admin_address(),
        "127.0.0.1:0".to_owned(),
    ] {
        repository.push_blob(b"garbage");
        collect(&group.nodes[follower], &admin, &[]).expect_exit(0);
        assert_eq!(group.objects().finished, 0);
        group.nodes[follower].kill();
    }
}

#[test]
fn dry_run_on_a_stopped_node_writes_nothing() {
    let mut registry = Registry::start(Setup::default());
    populate(&registry);
    registry.kill();
    let before = directory::snapshot(&registry.data());
    let ran = collect(&registry, "127.0.0.1:0", &["--dry-run"]).expect_exit(0);
    assert!(ran.stdout.contains("2 objects"), "{ran:?}");
    assert_eq!(directory::snapshot(&registry.data()), before);
}

#[test]
fn job_neither_changes_settings_nor_sends_webhooks() {
    let receiver = Receiver::start(500);
    let endpoints = format!("endpoints:\n  - name: hook\n    url: {}", receiver.url());
    let setup = Setup::default()
        .with("notifications", &endpoints)
        .with("gc", "backupretention: 1ms")
        .variable("REGISTRY_GC_BACKUPRETENTION", "24h");
    let mut registry = Registry::start(setup);
    registry.repository("a").push_blob(b"garbage");
    registry.stop();
    let sent = receiver.deliveries().len();
    collect(&registry, "127.0.0.1:0", &[]).expect_exit(0);
    assert_eq!(registry.objects().finished, 1);
    assert_eq!(receiver.deliveries().len(), sent);
}

#[test]
fn old_link_elsewhere_does_not_cut_backup_retention_short() {
    // The job reads only the configuration file, which does not set the retention.
    let registry = Registry::start(Setup::default().variable("REGISTRY_GC_BACKUPRETENTION", "6s"));
    let admin = registry.admin_address();
    let image = registry.repository("app").push_image("v1", 1);
    registry.repository("other").push_blob(&image.layers[0]);
    until("the other link is old", LONG, || {
        let preview = run_cli_events(&registry, &["gc", "run", "--dry-run", "--older-than", "6s"]);
        preview
            .last()?
            .to_string()
            .contains(r#""links":1"#)
            .then_some(())
    });
    run_cli(&registry, &["repository", "delete", "app", "--yes"]).expect_exit(0);
    collect(&registry, &admin, &[]).expect_exit(0);
    assert_eq!(registry.objects().finished, 2);
    until("the retention ends", LONG, || {
        collect(&registry, &admin, &[]).expect_exit(0);
        (registry.objects().finished == 0).then_some(())
    });
}
