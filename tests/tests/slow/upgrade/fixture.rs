//! Writes the fixture of a release with its own binary: `make upgrade ONLY=write_fixture`.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use roadstead_tests::cli::{CliOutput, run_cli_json};
use roadstead_tests::release::{self, PASSWORD};
use roadstead_tests::visitor::Visitor;
use roadstead_tests::{Registry, Setup, archive};
use serde_json::{Value, json};

use super::scenario::{
    ACCEPTED, CALLERS, DIRECTORY, PENDING, Platforms, REPOSITORIES, USAGE_TIME, access, client,
    input, link, repository, route, run, run_json, run_with_receiver, wait_for_login,
    wait_for_manifest,
};
use super::sites::{old_site, pair};
use super::{origin, previous, start_ldap};

/// The rule and the policy of `east`. The policy removes none of the tags that the site has.
const SELECTORS: &str = r"
kind: ReplicationRule
name: base
direction: pull
url: http://source.invalid
manual: true
repositories: [library/base]
tags: ['/^(?<version>.+)-alpine$/']
except: ['1.22.*']
versions: '>=1.20'
platforms: [linux/amd64]
---
kind: Project
name: shop
members: [{user: alice, role: guest}]
policy:
  immutability:
    - {repositories: [shop/**], tags: ['/^\d+\.\d+\.\d+$/'], versions: '>=2'}
  retention:
    - {repositories: [shop/**], versions: '<2', keep: {last: 1, order: version, per: minor}}
";

/// The resources of `restored` at its restore point.
const EARLIER: &str = "
{kind: Group, name: developers, members: [dev, gus]}
---
kind: Project
name: shop
members:
  - {user: gus, role: guest}
  - {user: mia, role: maintainer}
  - {user: olga, role: owner}
  - {user: sid, role: maintainer, repositories: ['shop/sdk/**']}
  - {user: paula, role: guest}
  - {user: tom, role: guest}
  - {group: developers, role: developer}
---
{kind: Project, name: docs, visibility: public}
---
{kind: Project, name: vault, visibility: public}
---
{kind: Project, name: wiki, visibility: public}
---
{kind: Webhook, name: events, url: 'http://events.invalid/hook'}
---
{kind: Upstream, name: hub, prefix: hub, remoteurl: 'http://hub.invalid'}
---
kind: ReplicationRule
name: origin
direction: pull
url: http://origin.invalid
manual: true
repositories: [copies/app]
";

/// Resources that admit less than [`EARLIER`].
const LATER: &str = "
{kind: Group, name: developers, members: [gus]}
---
kind: Project
name: shop
members:
  - {user: gus, role: guest}
  - {user: olga, role: guest}
  - {user: paula, role: guest}
  - {user: tom, role: guest}
  - {group: developers, role: developer}
---
{kind: Project, name: docs/draft}
---
{kind: Project, name: vault, visibility: private}
---
{kind: Project, name: wiki, visibility: internal}
---
{kind: Robot, name: ci, grants: [{repository: 'shop/**', actions: [pull]}]}
";

#[test]
#[ignore = "rewrites the checked-in fixture"]
fn write_fixture() {
    let mut registry = origin().prepare();
    registry.use_release(previous());
    let has_ldap = origin().level >= 5;
    if has_ldap {
        start_ldap(&mut registry);
    }
    origin().populate(&mut registry);
    if has_ldap {
        write_ldap_token(&registry);
    }
    origin().check(&registry);
    release::back_up(&registry);
    if origin().has_archive() {
        archive::wait_until_archived(&registry);
    }
    kill_with_hash(&mut registry);

    let mut files = origin().files();
    if origin().level >= 7 {
        let directory = registry.directory().join(DIRECTORY);
        write_pair(&directory);
        write_restored(&directory.join("restored"));
        files.push(DIRECTORY);
    }
    let mut tar = Command::new("tar");
    tar.arg("-czf").arg(origin().fixture());
    // RocksDB's informational logs contain local paths.
    tar.args(["--exclude=LOG*", "--owner=0", "--group=0", "--sort=name"]);
    let status = tar.args(files).current_dir(registry.directory()).status();
    assert!(status.unwrap().success());
}

/// Saves a personal token of `erin` that outlasts the tests that read the fixture.
fn write_ldap_token(registry: &Registry) {
    let file = registry.directory().join(release::LDAP_TOKEN);
    fs::write(file, lasting_token(registry, "erin")).expect("the file is writable");
}

fn lasting_token(registry: &Registry, user: &str) -> String {
    let seconds = (876_000 * 3_600_u64).to_string();
    let mut visitor = Visitor::of(registry);
    visitor.sign_in(user, PASSWORD).expect(303);
    visitor.create_token(&seconds)
}

/// Saves the hash of the state. A clean shutdown would change the state after it was hashed.
fn kill_with_hash(registry: &mut Registry) {
    let state = run_cli_json(registry, &["cluster", "hash"]);
    registry.kill();
    let hash = state["hash"].as_str().expect("a hash");
    fs::write(registry.directory().join("hash"), hash).expect("the file is writable");
}

/// Copies files and directories of a stopped registry into a new directory.
fn save(registry: &Registry, files: &[&str], directory: &Path) {
    fs::create_dir_all(directory).expect("the parent is writable");
    let mut copy = Command::new("cp");
    copy.arg("-a").args(files).arg(directory);
    let status = copy.current_dir(registry.directory()).status();
    assert!(status.expect("cp is installed").success());
}

fn write_json(file: &Path, value: &Value) {
    fs::write(file, format!("{value:#}\n")).expect("the file is writable");
}

/// Runs a command whose last argument is a file with `content`.
#[track_caller]
fn run_with_file(registry: &Registry, line: &str, content: &str) {
    run(registry, &format!("{line} {}", input(registry, content)));
}

fn set_password(registry: &Registry, user: &str, password: &str) {
    let hash = bcrypt::hash(password, 4).expect("a valid cost");
    let document = json!({ "kind": "User", "name": user, "passwordhash": hash });
    run_with_file(registry, "apply -f", &document.to_string());
}

/// Writes `east`, which has selectors, a sparse index and usage, and its follower `west`.
fn write_pair(directory: &Path) {
    let mut source = Registry::prepare(Setup::default());
    source.use_release(previous());
    let source = Platforms::new().start_source(source, &["1.9-alpine", "1.20-alpine"]);
    let [mut east, mut west] = ["east", "west"].map(old_site);
    route(&mut east, &source.address());
    east.run();
    set_password(&east, "alice", PASSWORD);
    run_with_file(&east, "apply -f", SELECTORS);
    run(&east, "replication run base");

    let web = repository(&east, "shop/web");
    for (seed, tag) in (1..).zip(["1.0.2", "1.1.0", "2.0.0", "2.0.0-rc1"]) {
        web.push_image(tag, seed);
    }
    let web = client(&east, "alice", PASSWORD).repository("shop/web");
    web.head_manifest("1.0.2").expect(200);
    for _ in 0..2 {
        web.get_manifest("1.0.2").expect(200);
    }
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("a later time");
    write_json(&east.directory().join(USAGE_TIME), &now.as_secs().into());

    // A node writes its counts when it stops.
    link(&mut east, &mut west);
    east.restart();
    west.run();
    pair(&east, &west);
    wait_for_login(&west, "alice", PASSWORD, 200);
    run(&east, "site status --check");
    wait_for_manifest(&repository(&west, "library/base"), "1.20-alpine", 200);
    for site in [&mut west, &mut east] {
        kill_with_hash(site);
    }
    save(
        &east,
        &["data", "hash", USAGE_TIME],
        &directory.join("east"),
    );
    save(&west, &["data", "hash"], &directory.join("west"));
}

/// Writes a registry whose restore awaits its review, and what the release withholds in it.
fn write_restored(directory: &Path) {
    let mut registry = old_site("restored");
    let _receiver = run_with_receiver(&mut registry);
    let blocked = populate_earlier_state(&registry);
    release::back_up(&registry);
    narrow_access(&registry, &blocked);
    registry.stop();

    fs::remove_dir_all(registry.metadata()).expect("the data directory is removable");
    let mut restore = registry.bare_command();
    restore.args([
        "cluster",
        "restore",
        "backup",
        "--take-over",
        "--rewind-all",
    ]);
    restore.args(["--config", "config.yml"]);
    let output = restore.current_dir(registry.directory()).output();
    CliOutput::from(output.expect("the binary starts")).expect_exit(0);
    registry.run();
    // Webhooks and pull rules would otherwise also wait for this.
    run(&registry, "verify");
    registry.stop();
    save(&registry, &["data", CALLERS], directory);

    registry.run();
    write_json(&directory.join(PENDING), &json!(access(&registry)));
    run(&registry, "cluster review-restore --accept");
    write_json(&directory.join(ACCEPTED), &json!(access(&registry)));
}

/// Returns the digest of the image that is blocked later.
fn populate_earlier_state(registry: &Registry) -> String {
    let mut callers = json!({ "root": ["root", PASSWORD] });
    for user in ["dev", "gus", "mia", "olga", "paula", "sid", "tom"] {
        set_password(registry, user, PASSWORD);
        callers[user] = json!([user, PASSWORD]);
    }
    callers["token of tom"] = json!(["tom", lasting_token(registry, "tom")]);
    for name in ["ci", "retired"] {
        let create = format!("robot create {name} --grant shop/**:pull,push --expires never");
        let robot = run_json(registry, &create);
        callers[format!("robot {name}")] = json!([robot["username"], robot["secret"]]);
    }
    write_json(&registry.directory().join(CALLERS), &callers);

    for name in REPOSITORIES {
        repository(registry, name).push_image("v1", 1);
    }
    let web = repository(registry, "shop/web");
    web.push_image("purged", 2);
    let blocked = web.push_image("blocked", 3).manifest.digest();
    run_with_file(registry, "apply -f", EARLIER);
    run(
        registry,
        "in-use bind prod --identity gus --repository shop/web",
    );
    blocked.to_string()
}

/// Makes one change for each kind of item that a review can list, except a scan verdict.
fn narrow_access(registry: &Registry, blocked: &str) {
    run_with_file(registry, "apply -f", LATER);
    set_password(registry, "paula", "a later password");
    let policy = json!({
        "minimumage": [{ "repositories": ["prod/**"], "age": "3d" }],
        "immutability": [{ "repositories": ["release/**"], "tags": ["v*"] }],
        "blocklist": [{ "digest": blocked, "reason": "compromised" }],
    });
    run_with_file(registry, "policy apply", &policy.to_string());
    for command in [
        "user revoke tom",
        "robot delete retired",
        "webhook delete events",
        "upstream delete hub",
        "replication delete origin",
        "in-use delete prod",
        "image delete shop/web:purged --yes",
        "trash purge shop/web:purged --yes",
    ] {
        run(registry, command);
    }
}
