//! `import.mode`, and requests during an unfinished import.

use std::fs;
use std::path::Path;

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::tree::{Tree, assert_serves};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Group, Registry, Setup, fixture, process};
use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::fixture::{import, layer, reaches};

const IMAGE_DEFAULT: &str = "ROADSTEAD_DEFAULT_IMPORT_MODE";

/// Makes the import hang when it opens a file. Returns a function that restores the file.
fn block(path: &Path) -> impl FnOnce() + use<> {
    let (path, saved) = (path.to_owned(), path.with_extension("saved"));
    fs::rename(&path, &saved).expect("the file exists");
    mknodat(CWD, &path, FileType::Fifo, Mode::RWXU, 0).expect("a FIFO");
    move || fs::rename(saved, path).expect("the file is restored")
}

fn wait_for(client: &Client, path: &str) {
    until(path, LONG, || {
        let status = client.request("GET", path).try_send().ok()?.status;
        assert_ne!(status, 404, "{path}");
        (status == 200).then_some(())
    });
}

#[test]
fn unindexed_content_is_never_absent_and_a_kill_loses_nothing() {
    let mut registry = Registry::prepare(Setup::default().with("import", "mode: in-place"));
    let tree = Tree::under(&registry.data());
    let (quick, slow) = (tree.image("quick", "v1", 1), tree.image("slow", "v1", 2));
    let (digest, loose) = (slow.manifest.digest(), tree.blob("slow", b"loose"));
    let unblock_image = block(&tree.data(&digest));
    tree.blob("slow", b"blocked");
    let unblock_links = block(&tree.layer_link("slow", &fixture::digest(b"blocked")));
    registry.spawn();
    let (client, repository) = (registry.client(), registry.repository("slow"));
    wait_for(&client, "/v2/quick/manifests/v1");

    assert_serves(&registry.repository("quick"), "v1", &quick);
    for response in [
        client.get("/readyz"),
        client.get("/v2/_catalog"),
        repository.get_manifest("v1"),
        repository.head_manifest(&digest),
        repository.get_blob(&layer(&slow)),
        repository.tags(""),
        repository.referrers(&digest, ""),
        repository.delete_manifest("v1"),
        repository.put_manifest("retagged", &slow.manifest),
    ] {
        response.expect(503);
    }
    repository.get_manifest("unknown").expect(404);
    repository.head_blob(&fixture::unknown(1)).expect(404);
    let export = registry.directory().join("export");
    run_cli(&registry, &["export", export.to_str().unwrap()]).expect_failure(7, &["unfinished"]);
    let mut collect = process::command();
    collect
        .args(["garbage-collect", "--quiet", "--delete-untagged"])
        .arg(registry.config())
        .env("REGISTRY_CLUSTER_ADMIN_ADDR", registry.admin_address());
    CliOutput::from(collect.output().unwrap()).expect_failure(7, &["unfinished"]);
    let pushed = repository.push_image("v1", 3);

    registry.kill();
    unblock_image();
    registry.variable("REGISTRY_IMPORT_MODE", "manual");
    registry.run();
    assert_serves(&repository, digest.as_str(), &slow);
    assert_serves(&repository, "v1", &pushed);
    repository.get_blob(&loose).expect(503);

    registry.kill();
    unblock_links();
    registry.run();
    reaches(&registry, "imported");
    repository.get_blob(&loose).expect(200);
}

#[test]
fn a_new_leader_resumes_the_import() {
    let mut group = Group::prepare(3);
    let tree = Tree::under(&group.blobs());
    tree.image("quick", "v1", 1);
    let slow = tree.image("slow", "v1", 2);
    let unblock = block(&tree.data(&slow.manifest.digest()));
    for node in &mut group.nodes {
        node.variable(IMAGE_DEFAULT, "in-place");
        node.spawn();
    }
    for node in &group.nodes {
        wait_for(&node.client(), "/v2/quick/manifests/v1");
        node.repository("slow").get_manifest("v1").expect(503);
    }
    unblock();
    // An early election may have left more than one node hanging, so all are restarted in turn.
    for node in &mut group.nodes {
        node.kill();
        node.spawn();
        wait_for(&node.client(), "/v2/quick/manifests/v1");
    }
    group.wait_until_ready();
    let follower = &group.nodes[(group.leader() + 1) % 3];
    assert_serves(&follower.repository("slow"), "v1", &slow);
    reaches(follower, "imported");
    tree.image("slow", "v2", 3);
    import(follower, &[("tags", 3), ("tags_updated", 1)]);
    group.check_convergence(LONG).unwrap();
}

#[test]
fn the_default_of_the_image_applies_unless_the_file_overrides_it() {
    let in_image = Setup::plain().variable(IMAGE_DEFAULT, "in-place");
    for (setup, status) in [
        (Setup::plain(), 404),
        (in_image.clone().with("import", "mode: manual"), 404),
        (
            in_image.with("storage", "maintenance: {readonly: {enabled: true}}"),
            200,
        ),
    ] {
        let mut registry = Registry::prepare(setup);
        Tree::under(&registry.data()).image("app", "v1", 1);
        registry.run();
        registry.repository("app").get_manifest("v1").expect(status);
    }
}

#[test]
fn the_default_of_the_image_spares_a_registry_that_has_content() {
    let mut registry = Registry::start(Setup::plain().variable(IMAGE_DEFAULT, "in-place"));
    registry.repository("copied").push_image("v1", 1);
    Tree::under(&registry.data()).image("app", "v1", 2);
    registry.restart();
    reaches(&registry, "none");
}

#[test]
fn the_status_names_the_command_that_finds_skipped_entries() {
    let mut registry = Registry::prepare(Setup::default().with("import", "mode: in-place"));
    let tree = Tree::under(&registry.data());
    tree.image("app", "v1", 1);
    fs::write(tree.tag_link("app", "v1"), "").expect("the link exists");
    registry.run();
    reaches(&registry, "imported");
    let status = run_cli(&registry, &["import", "status"]).expect_exit(0);
    assert!(status.stdout.contains("`roadstead import --dry-run`"));
    let check = run_cli(&registry, &["import", "--dry-run"]).expect_exit(8);
    assert!(check.stdout.contains("skipped: app tag v1"));
}
