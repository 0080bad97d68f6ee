//! `roadstead accounts`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use roadstead_tests::cli::CliOutput;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::json;

use super::fixture::{
    ACCESS, admin, admin_json, apply, apply_policy, empty, login, project, start, user,
};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, basic, robot};
use crate::exchange::mirror::scenario::{attach, connect, pull, settle, sign, signers, site, tags};

fn export(site: &Registry, name: &str) -> String {
    let file = site.directory().join(name).display().to_string();
    admin(site, &format!("accounts export {file}")).expect_exit(0);
    file
}

fn transfer(from: &Registry, to: &Registry, flags: &str) -> CliOutput {
    admin(
        to,
        &format!("accounts apply {} {flags}", export(from, "export")),
    )
}

fn status(site: &Registry, authorization: &str) -> u16 {
    auth::client(site, authorization).get("/v2/").status
}

#[test]
fn the_same_secrets_work_at_both_sites_until_one_withdraws_them() {
    let (east, west) = (start(), empty());
    let old = robot(&east, "create shop+ci --grant shop/**:push");
    let new = robot(&east, "rotate shop+ci --overlap 1h");
    let platform = project(
        "lab",
        "delegated: true\nmembers: [{user: olga, role: owner}]",
    );
    apply(&east, &platform, "").expect_exit(0);
    let team = project("lab", "members: [{user: robot+shop+ci, role: developer}]");
    apply(&east, &team, "--as-team lab").expect_exit(0);
    apply_policy(&east, "quotas: [{prefix: shop, size: 1GiB}]");
    let dev = basic("dev", PASSWORD);

    transfer(&east, &west, "--dry-run").expect_exit(0);
    transfer(&east, &west, "").expect_failure(7, &["--new-origin"]);
    assert_eq!(status(&west, &new), 401);
    transfer(&east, &west, "--new-origin").expect_exit(0);
    for (secret, name) in [(&old, "shop/a"), (&new, "lab/a"), (&dev, "shop/b")] {
        auth::client(&west, secret)
            .repository(name)
            .push_image("1", 1);
    }
    for kind in ["projects", "users", "groups", "robots"] {
        let [ours, theirs] = [&east, &west].map(|it| {
            admin(it, &format!("get {kind} -o yaml"))
                .expect_exit(0)
                .stdout
        });
        assert_eq!(ours, theirs);
    }
    assert!(admin(&west, "policy show").stdout.contains("1GiB"));
    let again = transfer(&east, &west, "").expect_exit(0);
    assert!(
        again.stdout.starts_with("0 created, 0 updated, 0 deleted"),
        "{again:?}"
    );

    for (is_disabled, expected) in [(true, 401), (false, 200)] {
        apply(
            &east,
            &format!("{{kind: User, name: dev, disabled: {is_disabled}}}"),
            "",
        )
        .expect_exit(0);
        transfer(&east, &west, "").expect_exit(0);
        assert_eq!(status(&west, &dev), expected);
    }

    let rotated = robot(&west, "rotate shop+ci");
    admin(&west, "user delete dev").expect_exit(0);
    transfer(&west, &east, "").expect_failure(7, &["--new-origin"]);
    transfer(&west, &east, "--new-origin").expect_exit(0);
    transfer(&east, &west, "").expect_exit(0);
    for site in [&east, &west] {
        assert_eq!(
            [&old, &new, &dev, &rotated].map(|it| status(site, it)),
            [401, 401, 401, 200]
        );
        let log = admin(site, "audit list").stdout;
        assert!(
            log.contains("ExportAccounts") && log.contains("ApplyAccounts"),
            "{log}"
        );
    }
}

#[test]
fn an_export_replaces_only_an_export() {
    let site = start();
    export(&site, "export");
    let file = export(&site, "export");
    fs::write(&file, "version: 0.1").unwrap();
    admin(&site, &format!("accounts export {file}")).expect_failure(2, &["is not an export"]);
    assert_eq!(fs::read_to_string(&file).unwrap(), "version: 0.1");
}

#[test]
fn an_old_empty_or_own_export_changes_nothing() {
    let (east, west) = (start(), empty());
    let old = export(&east, "old");
    assert_eq!(fs::metadata(&old).unwrap().permissions().mode() & 0o077, 0);
    admin(&east, "user delete dev").expect_exit(0);
    transfer(&east, &west, "--new-origin").expect_exit(0);
    admin(&west, &format!("accounts apply {old} --new-origin")).expect_failure(7, &["older than"]);
    admin(&east, &format!("accounts apply {old}")).expect_failure(7, &["from this registry"]);
    admin(&west, "accounts apply /dev/null").expect_failure(3, &["not the complete"]);
    login(&east, "olga")
        .run("accounts export")
        .expect_failure(7, &["admin role"]);

    let rebuilt = auth::start(Setup::default().with("access", ACCESS));
    transfer(&rebuilt, &west, "").expect_failure(7, &["--new-origin"]);

    // This site has never had the user, and still an old file cannot bring them back.
    apply(&west, "{kind: User, name: dev, password: password}", "").expect_exit(0);
    assert_eq!(
        ["dev", "mia"].map(|it| status(&west, &basic(it, PASSWORD))),
        [401, 200]
    );
}

#[test]
fn a_site_keeps_what_is_its_own_but_no_token_of_a_predecessor() {
    let (east, west) = (start(), empty());
    transfer(&east, &west, "--new-origin").expect_exit(0);
    let [kept, other] =
        ["kept", "other"].map(|it| robot(&west, &format!("create {it} --grant shop/**:pull")));
    let own = "{kind: ReplicationRule, name: back, direction: push, manual: true, url: 'http://127.0.0.1:1', repositories: ['**']}";
    apply(&west, own, "").expect_exit(0);
    let [mia, gus] =
        ["mia", "gus"].map(|it| basic(it, &auth::signed_in(&west, it).create_token("3600")));
    admin(&east, "user delete gus").expect_exit(0);
    apply(&east, &(user("gus", "a successor") + "disabled: false"), "").expect_exit(0);

    transfer(&east, &west, "--keep kept").expect_failure(5, &["robot+NAME"]);
    transfer(&east, &west, "--keep robot+kept").expect_exit(0);
    let successor = basic("gus", "a successor");
    assert_eq!(
        [kept, mia, successor, other, gus].map(|it| status(&west, &it)),
        [200, 200, 200, 401, 401]
    );
    assert_eq!(
        admin_json(&west, "get replicationrule back")["name"],
        "back"
    );
}

#[test]
fn an_outdated_policy_at_the_second_site_deletes_nothing_at_the_first() {
    let mut sites = [site(), site()];
    connect(&mut sites, "push", &json!({ "delete": true }));
    let [east, west] = &sites;
    let keep = |last| {
        apply_policy(
            east,
            &format!("retention: [{{repositories: [app], keep: {{last: {last}}}}}]"),
        )
    };
    keep(1);
    transfer(east, west, "--new-origin").expect_exit(0);
    keep(5);
    let app = east.repository("app");
    let [old, _] = [1, 2].map(|build| app.push_image(&build.to_string(), build));
    let sbom = attach(&app, &old.manifest, 3);
    sign(&app, &old.manifest, &["ci"]);
    settle(&sites);
    admin(west, "retention run").expect_exit(0);
    assert_eq!(tags(&west.repository("app")), json!(["2"]));
    settle(&sites);
    app.get_manifest("1").expect(200);
    pull(&app, &sbom);
    assert_eq!(signers(east, &old.manifest), ["ci"]);

    transfer(east, west, "").expect_exit(0);
    admin(east, "replication run").expect_exit(0);
    admin(east, "replication run --check").expect_exit(0);
}

#[test]
fn an_image_counts_as_pulled_until_the_last_export() {
    let [east, west] = [site(), site()];
    apply_policy(
        &east,
        "retention: [{repositories: [app], keep: {pulledwithin: 10m}}]",
    );
    west.repository("app").push_image("1", 1);
    transfer(&east, &west, "--new-origin").expect_exit(0);
    let expired = || admin_json(&west, "retention preview")["total"]["tags"].take();
    for site in [&east, &west] {
        site.advance_clock(Duration::from_mins(11));
    }
    assert_eq!(expired(), 1);
    transfer(&east, &west, "").expect_exit(0);
    assert_eq!(expired(), 0);
}

#[test]
fn a_deleted_project_stays_while_it_hides_images_of_the_second_site() {
    let (east, west) = (start(), empty());
    let inner = project("lab/embargo", "members: [{user: dev, role: guest}]");
    apply(&east, &(project("lab", "visibility: public") + &inner), "").expect_exit(0);
    transfer(&east, &west, "--new-origin").expect_exit(0);
    let name = "lab/embargo/web";
    auth::user(&west, "root")
        .repository(name)
        .push_image("1", 1);
    let member = auth::client(&west, &basic("dev", PASSWORD)).repository(name);
    member.get_manifest("1").expect(200);

    admin(&east, "project delete lab/embargo").expect_exit(0);
    for _ in 0..2 {
        let applied = transfer(&east, &west, "").expect_exit(0);
        assert!(
            applied.stderr.contains("stays without members"),
            "{applied:?}"
        );
        west.repository(name).get_manifest("1").expect(401);
        member.get_manifest("1").expect(403);
    }
    admin(&west, &format!("repository delete {name} --yes")).expect_exit(0);
    transfer(&east, &west, "").expect_exit(0);
    admin(&west, "project show lab/embargo").expect_failure(5, &["lab/embargo"]);
}

#[test]
fn an_export_carries_a_revocation_back_to_the_site_that_issued_the_token() {
    let (east, west) = (start(), empty());
    let token = |user| basic("token", &auth::signed_in(&east, user).create_token("86400"));
    let (revoked, kept) = (token("dev"), token("mia"));
    transfer(&east, &west, "--new-origin").expect_exit(0);
    admin(&west, "user revoke dev").expect_exit(0);
    transfer(&west, &east, "--new-origin").expect_exit(0);
    let new = token("dev");
    transfer(&west, &east, "").expect_exit(0);
    assert_eq!(
        [&revoked, &kept, &new].map(|it| status(&east, it)),
        [401, 200, 200]
    );
}

#[test]
fn exports_that_stop_arriving_are_a_condition() {
    let setup = Setup::default().with("access", ACCESS);
    let (east, west) = (
        start(),
        auth::start(setup.variable("ROADSTEAD_EXPORT_OVERDUE_MS", "0")),
    );
    transfer(&east, &west, "--new-origin").expect_exit(0);
    transfer(&east, &west, "").expect_exit(0);
    let is_reported = || {
        admin(&west, "doctor")
            .stdout
            .contains("the last export of accounts")
    };
    until("the condition is raised", LONG, || {
        is_reported().then_some(())
    });
    admin(&west, "site unpair").expect_exit(0);
    until("the condition ends", LONG, || {
        (!is_reported()).then_some(())
    });
}
