//! Metadata backups, and restoring a cluster from them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json, run_on_terminal};
use roadstead_tests::wait::{LONG, SetOnDrop, until};
use roadstead_tests::{Group, Registry, Setup, directory, fixture, process};

/// The divergence check interval in milliseconds. A restore watches that long for running nodes.
const HEARTBEAT: &str = "ROADSTEAD_HEARTBEAT_MS";

fn back_up(group: &Group, node: usize) -> PathBuf {
    let file = group.directory().join("backup");
    let path = file.display().to_string();
    let taken = run_cli(&group.nodes[node], &["cluster", "backup", &path]).expect_exit(0);
    let source = "the longer of `gc.readingdelay` and `gc.backupretention`";
    assert!(taken.stdout.contains(source), "{}", taken.stdout);
    file
}

/// Runs `cluster restore` with a node's configuration, as an operator would.
fn restore(group: &Group, node: usize, file: &Path) -> CliOutput {
    restore_with(group, node, file, &[])
}

fn restore_with(group: &Group, node: usize, file: &Path, arguments: &[&str]) -> CliOutput {
    restore_within(group, node, file, "2000", arguments)
}

fn restore_within(
    group: &Group,
    node: usize,
    file: &Path,
    heartbeat_ms: &str,
    arguments: &[&str],
) -> CliOutput {
    let mut command = process::command();
    command
        .args(["cluster", "restore"])
        .args(arguments)
        .arg(file);
    command.env(HEARTBEAT, heartbeat_ms);
    command.arg("--config").arg(group.nodes[node].config());
    let output = command.output().expect("the binary can be started");
    output.into()
}

/// Kills all nodes and deletes their metadata.
fn lose_all(group: &mut Group) {
    for node in &mut group.nodes {
        node.kill();
        fs::remove_dir_all(node.directory().join("metadata")).expect("it is there");
    }
}

#[test]
fn restores_a_backup_taken_under_load() {
    let mut group = Group::start(3);
    let image = group.client(0).repository("a/b").push_image("before", 1);
    let is_over = AtomicBool::new(false);
    let file = std::thread::scope(|scope| {
        let pushing = scope.spawn(|| {
            let mut count = 0;
            while !is_over.load(Ordering::Acquire) {
                let there = group.client(count % 3).repository("a/b");
                there.push_image(&format!("t{count}"), count as u64 + 10);
                count += 1;
            }
        });
        let over = SetOnDrop(&is_over);
        until("some are pushed", LONG, || {
            let tags = group.client(1).repository("a/b").get_manifest("t5");
            (tags.status == 200).then_some(())
        });
        let file = back_up(&group, 1);
        drop(over);
        pushing.join().expect("every push succeeds");
        file
    });
    let refused = restore(&group, 0, &file);
    refused.expect_failure(1, &["already contains metadata"]);
    let device = run_cli(&group.nodes[0], &["cluster", "backup", "/dev/null"]);
    device.expect_failure(2, &["not a regular file"]);
    lose_all(&mut group);
    let restored = restore(&group, 0, &file).expect_exit(0);
    assert!(
        restored.stdout.contains("0 are missing"),
        "{}",
        restored.stdout
    );
    group.nodes[0].run();
    // The others join: one is empty and keeps its original configuration, and one has `join`.
    group.nodes[1].run();
    group.replace(2).run();
    for node in 0..3 {
        let there = group.client(node).repository("a/b");
        let manifest = there.get_manifest("before").expect(200);
        assert_eq!(manifest.body, image.manifest.bytes());
        there.get_manifest("t5").expect(200);
        for layer in &image.layers {
            let digest = fixture::digest(layer);
            assert!(there.get_blob(&digest).expect(200).body == *layer);
        }
    }
    let status = run_cli_json(&group.nodes[1], &["cluster", "status"]);
    assert!(status["incarnation"].as_u64() > Some(1), "{status}");
    let ids = status["members"].as_array().expect("members");
    let ids: Vec<_> = ids
        .iter()
        .map(|member| member["node"].to_string())
        .collect();
    assert_eq!(ids, ["4", "5", "6"], "ids are never used again");
    // Pushes work, but deletion is suspended until an operator runs `verify`.
    group.client(2).repository("a/b").push_image("after", 2);
    let leader = group.leader();
    let suspended = run_cli_json(&group.nodes[leader], &["gc", "status"]);
    let alarm = suspended["alarm"].to_string();
    assert!(alarm.contains("restored from a backup"), "{alarm}");
    let verified = run_cli(&group.nodes[0], &["verify"]);
    // Blobs pushed after the backup are orphans in the store.
    assert!(matches!(verified.code, Some(0 | 8)), "{verified:?}");
    let resumed = run_cli_json(&group.nodes[leader], &["gc", "status"]);
    assert!(resumed["alarm"].is_null(), "{resumed}");
}

/// A failed restore leaves the running cluster untouched. A successful one makes it reject pushes.
#[test]
fn replaced_cluster_rejects_pushes_after_a_restore() {
    let mut group = Group::start(1);
    let other = group.add_without_join();
    group.client(0).repository("a/b").push_image("t", 1);
    let file = back_up(&group, 0);
    let directory = group.nodes[other].directory().join("metadata");
    let in_the_way = directory.join("lost+found");
    fs::create_dir_all(&in_the_way).expect("it can be made");
    let refused = restore(&group, other, &file);
    refused.expect_failure(1, &["is a mount point or not empty"]);
    group.nodes[0].variable(HEARTBEAT, "100");
    group.nodes[0].restart();
    fs::remove_dir(&in_the_way).expect("it is there");
    let refused = restore(&group, other, &file);
    refused.expect_failure(1, &["still run", "--take-over"]);
    group.client(0).repository("a/b").push_image("u", 2);
    restore_with(&group, other, &file, &["--take-over"]).expect_exit(0);
    group.nodes[0].wait_for_log(&["pushes and garbage collection are suspended"]);
    let there = group.client(0).repository("a/b");
    let refused = there.request("POST", "blobs/uploads/").send();
    assert_eq!(refused.status, 503, "{refused}");
    there.get_manifest("t").expect(503);
    group.nodes[0].stop();
    let ended = group.nodes[0].run_until_exit();
    let words = "the cluster was restored";
    assert!(ended.stderr.contains(words), "{}", ended.stderr);
    group.nodes[other].run();
    let there = group.client(other).repository("a/b");
    there.get_manifest("t").expect(200);
}

/// Otherwise two independent clusters would continue from the same backup.
#[test]
fn only_one_of_two_concurrent_restores_succeeds() {
    let mut group = Group::start(1);
    let other = group.add_without_join();
    group.client(0).repository("a/b").push_image("t", 1);
    let file = back_up(&group, 0);
    group.nodes[0].kill();
    fs::remove_dir_all(group.nodes[0].directory().join("metadata")).expect("it is there");
    std::thread::scope(|scope| {
        let (group, file) = (&group, &file);
        // This restore watches for running nodes, so it finishes after the other one.
        let first = scope.spawn(|| restore_within(group, other, file, "20000", &[]));
        let partial = group.nodes[other].directory().join("metadata.restoring");
        until("it has begun", LONG, || partial.exists().then_some(()));
        let impatient = restore_with(group, other, file, &["--take-over"]);
        impatient.expect_failure(1, &["another `roadstead cluster restore`", "is running in"]);
        restore_with(group, 0, file, &["--take-over"]).expect_exit(0);
        let refused = first.join().expect("it can be started");
        refused.expect_failure(1, &["another `roadstead cluster restore`", "cluster.join"]);
        assert!(!partial.exists());
    });
    group.nodes[0].run();
    group
        .client(0)
        .repository("a/b")
        .get_manifest("t")
        .expect(200);
}

/// The quorum is lost, but the surviving node has applied every write.
#[test]
fn restores_a_cluster_from_its_last_surviving_node() {
    let mut group = Group::start(3);
    let last = (group.leader() + 1) % 3;
    for number in 0..20 {
        let there = group.client(number % 3).repository("a/b");
        there.push_image(&format!("t{number}"), number as u64);
    }
    group.check_convergence(LONG).expect("they agree");
    for (index, node) in group.nodes.iter_mut().enumerate() {
        node.kill();
        if index != last {
            fs::remove_dir_all(node.directory().join("metadata")).expect("it is there");
        }
    }
    let file = group.directory().join("backup");
    let salvage = |group: &Group| -> CliOutput {
        let mut command = process::command();
        command.args(["cluster", "backup"]).arg(&file);
        command.arg("--config").arg(group.nodes[last].config());
        command.output().expect("the binary can be started").into()
    };
    salvage(&group).expect_exit(0);
    let fresh = (last + 1) % 3;
    restore(&group, fresh, &file).expect_exit(0);
    group.nodes[fresh].run();
    let there = group.client(fresh).repository("a/b");
    for number in 0..20 {
        there.get_manifest(format!("t{number}")).expect(200);
    }
    there.push_image("after", 99);
}

#[test]
fn restore_reports_missing_blobs() {
    let mut group = Group::start(1);
    let image = group.client(0).repository("a/b").push_image("t", 1);
    let file = back_up(&group, 0);
    let lost = fixture::digest(&image.layers[0]);
    let explained = run_cli_json(&group.nodes[0], &["gc", "explain", lost.as_str()]);
    let key = explained["blob"]["object_key"].as_str().expect("a key");
    lose_all(&mut group);
    fs::remove_file(group.directory().join("blobs").join(key)).expect("the object is there");
    let restored = restore(&group, 0, &file).expect_exit(8);
    for words in [lost.as_str(), "1 are missing"] {
        assert!(
            restored.stdout.contains(words),
            "{words}: {}",
            restored.stdout
        );
    }
    group.nodes[0].run();
    let there = group.client(0).repository("a/b");
    there.get_manifest("t").expect(200);
    // The next push repairs the blob.
    there.head_blob(&lost).expect(404);
    there.push_image("t", 1);
    there.head_blob(&lost).expect(200);
}

/// The report counts all missing blobs, but lists only the first twenty.
#[test]
fn restore_lists_at_most_twenty_missing_blobs() {
    let mut group = Group::start(1);
    let repository = group.client(0).repository("a/b");
    let many = (0..21).map(|seed| repository.push_blob(&fixture::random(seed, 100)));
    let many: Vec<_> = many.collect();
    let file = back_up(&group, 0);
    lose_all(&mut group);
    for (path, _) in directory::digests(&group.blobs()) {
        fs::remove_file(path).expect("an object can be removed");
    }
    let restored = restore(&group, 0, &file).expect_exit(8).stdout;
    let words = format!("of which {} are missing", many.len());
    assert!(restored.contains(&words), "{restored}");
    assert_eq!(restored.matches("missing: sha256").count(), 20);
}

#[test]
fn invalid_or_foreign_backup_changes_nothing() {
    let mut group = Group::start(1);
    group.client(0).repository("a/b").push_image("t", 1);
    let file = back_up(&group, 0);
    let bytes = fs::read(&file).expect("it was written");
    let directory = group.nodes[0].directory().join("metadata");
    let aside = group.nodes[0].directory().join("aside");
    group.nodes[0].kill();
    fs::rename(&directory, &aside).expect("it can be moved");
    let damaged = group.directory().join("damaged");
    let mut changed = bytes.clone();
    let middle = changed.len() / 2;
    changed[middle] ^= 1;
    for (bytes, words) in [
        (&b"something else"[..], "not a backup"),
        (&bytes[..bytes.len() - 1], "truncated"),
        (&bytes[..bytes.len() / 2], "truncated"),
        (&changed[..], "damaged"),
        (&[&bytes[..], b"\x01x"].concat()[..], "damaged"),
    ] {
        fs::write(&damaged, bytes).expect("it can be written");
        let refused = restore(&group, 0, &damaged);
        assert_eq!(refused.code, Some(1), "{words}: {refused:?}");
        assert!(!directory.exists(), "{words}");
    }
    let mut other = Group::start(1);
    lose_all(&mut other);
    let refused = restore(&other, 0, &file);
    refused.expect_failure(1, &["belongs to cluster"]);
    fs::rename(&aside, &directory).expect("it can be moved back");
    group.nodes[0].run();
    let there = group.client(0).repository("a/b");
    there.get_manifest("t").expect(200);
}

#[test]
fn a_backup_replaces_another_kind_of_file_only_when_confirmed() {
    let registry = Registry::start(Setup::default());
    let file = registry.directory().join("nightly");
    let is_replaced = || fs::read(&file).unwrap() != b"encrypted";
    let back_up = || run_cli(&registry, &["cluster", "backup", file.to_str().unwrap()]);
    fs::write(&file, "encrypted").unwrap();
    back_up().expect_failure(2, &["is not a backup", "remove it"]);
    assert!(!is_replaced());

    fs::write(&file, "").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    back_up().expect_exit(0);
    back_up().expect_exit(0);
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );

    let line = format!(
        "cluster backup nightly --address {}",
        registry.admin_address()
    );
    run_on_terminal(&registry, &line, "n").expect_exit(0);
    fs::write(&file, "encrypted").unwrap();
    let declined = run_on_terminal(&registry, &line, "n").expect_exit(1);
    assert!(declined.stdout.contains("is not a backup") && !is_replaced());
    run_on_terminal(&registry, &line, "y").expect_exit(0);
    assert!(is_replaced());
}

#[test]
fn nodes_that_miss_the_restored_one_name_their_setting_and_can_be_added() {
    // Without an archive, nothing refers to the blobs that are pushed after the backup.
    let mut group = Group::prepare_each(2, |_, setup| setup.with("archive", "enabled: false"));
    group.nodes.iter_mut().for_each(Registry::spawn);
    group.wait_until_ready();
    let file = back_up(&group, 0);
    group.client(0).repository("a/b").push_image("orphan", 1);
    lose_all(&mut group);
    // Node 0 never returns, and it is the only peer in the configuration of each other node.
    group.add();
    group.add();
    restore(&group, 3, &file).expect_exit(0);
    group.nodes[3].run();
    for (node, advice) in [(1, "replace `cluster.members`"), (2, "set `cluster.join`")] {
        let address = group.address(node).to_owned();
        let command = format!("roadstead cluster add {address}");
        let admin = format!("127.0.0.1:{}", process::free_port());
        group.nodes[node].variable("REGISTRY_CLUSTER_ADMIN_ADDR", &admin);
        group.nodes[node].spawn();
        group.nodes[node].wait_for_log(&[advice, &command]);
        let doctor = process::command()
            .args(["doctor", "--address", &admin])
            .output();
        CliOutput::from(doctor.unwrap()).expect_failure(6, &[advice]);
        run_cli(&group.nodes[3], &["cluster", "add", &address]).expect_exit(0);
    }
    let first = run_cli(&group.nodes[3], &["verify"]).expect_exit(8).stdout;
    assert!(
        first.contains("complete; the orphans are harmless"),
        "{first}"
    );
    let second = run_cli(&group.nodes[3], &["verify"]).expect_exit(8).stdout;
    assert!(!second.contains("complete;"), "{second}");
}
