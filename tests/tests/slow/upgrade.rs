//! Upgrades and rollbacks between the previous release's binary and this build: `make upgrade`.

#[path = "../access/auth/ber.rs"]
mod ber;
#[path = "../access/auth/domain_controller.rs"]
#[expect(dead_code, reason = "the `auth` suite uses the rest")]
mod domain_controller;
mod fixture;
#[path = "../exchange/compatibility/level_7/scenario.rs"]
#[expect(dead_code, reason = "the `compatibility` suite uses the rest")]
mod scenario;
mod sites;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::{env, fs, thread};

use roadstead_tests::balancer::Balancer;
use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::client::Image;
use roadstead_tests::fixture::digest;
use roadstead_tests::release::{CURRENT_LEVEL, FLOOR, RELEASES, Release, bundle};
use roadstead_tests::visitor::exchange;
use roadstead_tests::wait::{LONG, SetOnDrop, until};
use roadstead_tests::{Client, Group, Registry, Setup, archive, process, release};
use serde_json::json;

use self::domain_controller::{BASE, DomainController, dn};

/// Selects this build in [`Registry::use_release`].
const CURRENT: Option<PathBuf> = None;

/// How the previous release refuses data of a higher feature level.
const TOO_OLD: &str = "but this node supports only level";

/// Makes a node of the previous release act like one of an older release.
const LEVEL_LIMIT: &str = "REGISTRY_CLUSTER_FEATURELEVEL";

/// A feature level at which this build does not serve.
const OLDER_LEVEL: u64 = FLOOR - 1;

/// The release that the tests upgrade from.
fn origin() -> Release {
    let commit = env::var("ROADSTEAD_PREVIOUS_COMMIT").expect("`make upgrade` selects a release");
    let release = RELEASES.into_iter().find(|it| it.commit == commit);
    release.expect("the commit is a release")
}

fn raise(registry: &Registry) -> CliOutput {
    let level = CURRENT_LEVEL.to_string();
    run_cli(registry, &["cluster", "raise-feature-level", &level])
}

/// Selects the binary of [`origin`] in [`Registry::use_release`].
fn previous() -> Option<PathBuf> {
    let path = env::var_os("ROADSTEAD_PREVIOUS_RELEASE");
    Some(
        path.expect("`make upgrade` builds the previous release")
            .into(),
    )
}

/// Clients behind a load balancer. They never retry, so any failed request fails the test.
struct Load {
    balancer: Balancer,
    next_seed: AtomicU64,
    images: Vec<(u64, Image)>,
}

impl Load {
    fn on(group: &Group) -> Self {
        let addresses: Vec<_> = group.nodes.iter().map(Registry::address).collect();
        Self {
            balancer: Balancer::start(&addresses),
            next_seed: AtomicU64::new(1),
            images: Vec::new(),
        }
    }

    /// Pulls every image that the clients have kept.
    fn check(&self, group: &Group) {
        for (index, (seed, image)) in self.images.iter().enumerate() {
            pull(&group.client(index % 3), *seed, image);
        }
    }

    /// Runs `step` under load, then compares the state of all nodes.
    fn during(&mut self, group: &mut Group, step: impl FnOnce(&mut Group)) {
        self.balancer.wait_until_all_up();
        let is_over = AtomicBool::new(false);
        let pushed = thread::scope(|scope| {
            let over = SetOnDrop(&is_over);
            let workers = [(); 2].map(|()| scope.spawn(|| self.work(&is_over)));
            step(group);
            self.balancer.wait_until_all_up();
            let target = self.next_seed.load(Ordering::Relaxed) + 4;
            until("clients make progress", LONG, || {
                let has_failed = workers.iter().any(thread::ScopedJoinHandle::is_finished);
                (has_failed || self.next_seed.load(Ordering::Relaxed) >= target).then_some(())
            });
            drop(over);
            workers.map(|worker| worker.join().expect("no request fails"))
        });
        self.images.extend(pushed.into_iter().flatten());
        group
            .check_convergence(LONG)
            .expect("state hashes are equal");
    }

    /// Pushes, pulls and deletes. Returns the images that it did not delete.
    fn work(&self, is_over: &AtomicBool) -> Vec<(u64, Image)> {
        let client = self.balancer.client();
        let repository = client.repository("load");
        let mut kept = Vec::new();
        while !is_over.load(Ordering::Acquire) {
            let seed = self.next_seed.fetch_add(1, Ordering::Relaxed);
            let image = repository.push_image(&seed.to_string(), seed);
            pull(&client, seed, &image);
            if seed.is_multiple_of(3) {
                repository.delete_manifest(seed).expect(202);
                repository
                    .delete_manifest(image.manifest.digest())
                    .expect(202);
                repository.delete_blob(&digest(&image.config)).expect(202);
            } else {
                kept.push((seed, image));
            }
        }
        kept
    }

    /// Restarts one node with another binary.
    fn replace(&mut self, group: &mut Group, node: usize, binary: Option<PathBuf>) {
        self.during(group, |group| {
            group.nodes[node].use_release(binary);
            group.nodes[node].restart();
        });
    }
}

fn pull(client: &Client, seed: u64, image: &Image) {
    let repository = client.repository("load");
    assert_eq!(
        repository.get_manifest(seed).expect(200).body,
        image.manifest.bytes()
    );
    for blob in image.layers.iter().chain([&image.config]) {
        assert!(repository.get_blob(&digest(blob)).expect(200).body == *blob);
    }
}

/// A field of the status of each reachable member.
fn indexes(node: &Registry, field: &str) -> Vec<u64> {
    let status = run_cli_json(node, &["cluster", "status"]);
    let members = status["members"].as_array().expect("a list of members");
    members
        .iter()
        .filter_map(|member| member["status"][field].as_u64())
        .collect()
}

/// Stops node 2, which runs the previous release, until the others have purged the entries it needs.
fn send_snapshot_to_old_node(group: &mut Group) {
    assert!(group.nodes[2].stop().success());
    let last = indexes(&group.nodes[0], "last_log_index").into_iter().max();
    until("both upgraded nodes purge their logs", LONG * 4, || {
        let purged = indexes(&group.nodes[0], "purged_index");
        (purged.len() == 2 && purged.into_iter().min() > last).then_some(())
    });
    group.nodes[2].run();
    group.nodes[2].wait_for_log(&["snapshot received"]);
}

/// Starts three nodes of [`origin`] that support no feature level above `level`.
fn old_cluster(level: u64) -> Group {
    let mut group = Group::prepare_with(3, |_| "drain:\n  notice: 2s".to_owned());
    for node in &mut group.nodes {
        // Only test builds read these, so they take effect after the upgrade.
        node.variable("ROADSTEAD_SNAPSHOT_AFTER", "300");
        node.variable("ROADSTEAD_LOG_KEPT", "10");
        if level < origin().level {
            node.variable(LEVEL_LIMIT, &level.to_string());
        }
        node.use_release(previous());
        node.spawn();
    }
    group.wait_until_ready();
    group
}

/// Starts this build on a node, and does not wait until it serves.
fn start_upgraded(node: &mut Registry) {
    node.stop();
    node.variable(LEVEL_LIMIT, "");
    node.use_release(CURRENT);
    node.spawn();
}

#[test]
fn an_older_cluster_serves_once_every_member_is_upgraded() {
    let mut group = old_cluster(OLDER_LEVEL);
    let image = group.client(0).repository("load").push_image("1", 1);
    let last = group.name(2);
    start_upgraded(&mut group.nodes[0]);
    group.nodes[0].wait_for_log(&["cannot be raised", &last]);
    assert!(!group.client(0).is_ready());
    pull(&group.client(1), 1, &image);
    for node in &mut group.nodes[1..] {
        start_upgraded(node);
    }
    group.wait_until_ready();
    assert_eq!(release::levels(&group.nodes[0]), [FLOOR, CURRENT_LEVEL]);
    pull(&group.client(2), 1, &image);
    group.check_convergence(LONG).unwrap();
}

#[test]
fn an_older_cluster_names_its_dead_member_and_the_way_out() {
    let mut group = old_cluster(OLDER_LEVEL);
    let image = group.client(0).repository("load").push_image("1", 1);
    let (dead, name) = (group.id(2), group.name(2));
    group.nodes[2].kill();
    let admin = format!("127.0.0.1:{}", process::free_port());
    group.nodes[0].variable("REGISTRY_CLUSTER_ADMIN_ADDR", &admin);
    for node in &mut group.nodes[..2] {
        start_upgraded(node);
    }
    let advice = [&format!("because of {name}.") as &str, "cluster remove"];
    group.nodes[0].wait_for_log(&["cannot be raised"]);
    until("the CLI names only the dead member", LONG, || {
        let mut status = process::command();
        status.args(["cluster", "status", "--address", &admin]);
        let refused = CliOutput::from(status.output().unwrap());
        advice
            .iter()
            .all(|it| refused.stderr.contains(it))
            .then_some(())
    });

    group.nodes[0].use_release(previous());
    group.nodes[0].restart();
    run_cli(&group.nodes[0], &["cluster", "remove", &dead]).expect_exit(0);
    start_upgraded(&mut group.nodes[0]);
    group.nodes.pop();
    group.wait_until_ready();
    assert_eq!(release::levels(&group.nodes[1]), [FLOOR, CURRENT_LEVEL]);
    pull(&group.client(1), 1, &image);
}

#[test]
fn rolling_upgrade_and_rollback_from_an_older_level_fail_no_request() {
    let mut group = old_cluster(OLDER_LEVEL);
    for node in &mut group.nodes {
        node.variable(LEVEL_LIMIT, "");
        node.restart();
    }
    assert_eq!(release::levels(&group.nodes[0]), [OLDER_LEVEL, FLOOR]);
    let mut load = Load::on(&group);
    load.during(&mut group, |_| {});
    for (binary, supported) in [(CURRENT, CURRENT_LEVEL), (previous(), FLOOR)] {
        for node in 0..3 {
            load.replace(&mut group, node, binary.clone());
            assert_eq!(release::levels(&group.nodes[node])[0], FLOOR);
        }
        assert_eq!(release::levels(&group.nodes[0]), [FLOOR, supported]);
    }
    load.check(&group);
}

#[test]
fn rolling_upgrade_and_rollback_fail_no_request() {
    let mut group = old_cluster(FLOOR);
    let mut load = Load::on(&group);

    load.replace(&mut group, 0, CURRENT);
    load.replace(&mut group, 1, CURRENT);
    raise(&group.nodes[0]).expect_failure(7, &[&format!("node {}", group.id(2))]);
    load.during(&mut group, send_snapshot_to_old_node);
    load.replace(&mut group, 2, CURRENT);
    assert_eq!(release::levels(&group.nodes[0]), [FLOOR, CURRENT_LEVEL]);

    for (binary, supported) in [(previous(), FLOOR), (CURRENT, CURRENT_LEVEL)] {
        for node in 0..3 {
            load.replace(&mut group, node, binary.clone());
        }
        assert_eq!(release::levels(&group.nodes[0]), [FLOOR, supported]);
    }

    load.during(&mut group, |group| {
        raise(&group.nodes[0]).expect_exit(0);
    });
    assert_eq!(release::levels(&group.nodes[1]), [CURRENT_LEVEL; 2]);
    load.during(&mut group, |group| {
        let node = &mut group.nodes[1];
        node.stop();
        node.use_release(previous());
        node.run_until_exit().expect_failure(&[TOO_OLD]);
        node.use_release(CURRENT);
        node.run();
    });
    load.check(&group);
}

#[test]
fn a_new_cluster_with_an_old_member_starts_at_its_level() {
    let mut group = Group::prepare(2);
    // The member with the lower address bootstraps the cluster.
    let joining = usize::from(group.address(0) < group.address(1));
    group.nodes[joining].use_release(previous());
    for node in &mut group.nodes {
        node.spawn();
    }
    group.wait_until_ready();
    group.nodes[joining].assert_serving();
    assert_eq!(release::levels(&group.nodes[0]), [origin().level; 2]);
    group.check_convergence(LONG).unwrap();
}

#[test]
fn the_previous_release_restores_backups_up_to_its_level() {
    let mut registry = origin().unpack();
    registry.run();
    release::back_up(&registry);
    registry.stop();
    registry.use_release(previous());
    release::restore(&registry).expect_exit(0);
    registry.run();
    origin().check(&registry);

    registry.use_release(CURRENT);
    registry.restart();
    raise(&registry).expect_exit(0);
    release::back_up(&registry);
    registry.stop();
    registry.use_release(previous());
    let refused = release::restore(&registry).expect_exit(1);
    assert!(refused.stderr.contains(TOO_OLD), "{refused:?}");
    registry.use_release(CURRENT);
    release::restore(&registry).expect_exit(0);
    registry.run();
    origin().check(&registry);
}

/// Sites upgrade at different times, so a receiver may still run an older release.
#[test]
fn the_previous_release_imports_bundles() {
    let mut sender = origin().unpack();
    sender.run();
    bundle::write(&sender);
    let mut receiver = Registry::prepare(Setup::default());
    receiver.use_release(previous());
    receiver.run();
    bundle::import(&sender, &receiver);
    sender.use_release(previous());
    sender.restart();
    bundle::check_increments(&sender);
}

/// Starts an LDAP server with the user `erin`, and configures the registry's next start for it.
fn start_ldap(registry: &mut Registry) -> DomainController {
    let domain = DomainController::start();
    domain.add_user("registry", "registry@corp.example", release::PASSWORD);
    domain.add_user("erin", "erin@corp.example", release::PASSWORD);
    domain.set(&dn("erin"), "objectGUID", "first");
    let ldap = json!({
        "url": domain.url(), "starttls": false, "cachettl": "0s",
        "binddn": dn("registry"), "bindpassword": release::PASSWORD,
        "userbasedn": BASE, "usernameattribute": "sAMAccountName",
    });
    registry.variable("REGISTRY_AUTH_LDAP", &ldap.to_string());
    registry.variable("REGISTRY_AUTH_PERSONALTOKENLIFETIME", "876000h");
    domain
}

#[test]
fn a_token_stays_tied_to_its_ldap_entry() {
    for release in RELEASES.into_iter().filter(|it| it.level >= 5) {
        let mut registry = release.unpack();
        let domain = start_ldap(&mut registry);
        registry.run();
        let token = fs::read_to_string(registry.directory().join(release::LDAP_TOKEN)).unwrap();
        exchange(&registry, "erin", &token).expect(200);
        domain.set(&dn("erin"), "objectGUID", "second");
        exchange(&registry, "erin", &token).expect(401);
    }
}

#[test]
fn archive_catches_up_after_a_rollback() {
    let mut registry = Registry::prepare(Setup::default());
    registry.variable("REGISTRY_CLUSTER_DATADIR", "{folder}/lost");
    let mut images = Vec::new();
    for (seed, release) in (0..).zip([previous(), CURRENT, previous(), CURRENT]) {
        registry.use_release(release);
        registry.run();
        images.push(
            registry
                .repository("app")
                .push_image(&seed.to_string(), seed),
        );
        registry.stop();
    }
    archive::restore(&registry, &[]).expect_exit(0);
    registry.variable(
        "REGISTRY_CLUSTER_DATADIR",
        "{folder}/data/roadstead/metadata",
    );
    registry.use_release(previous());
    registry.run();
    for (tag, image) in images.iter().enumerate() {
        archive::assert_pulls(&registry.repository("app"), &tag.to_string(), image);
    }
}
