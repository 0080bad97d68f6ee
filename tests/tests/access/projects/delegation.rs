//! A delegated project follows the latest documents of its platform and its team.

use roadstead_tests::cli::CliOutput;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::{Value, json};

use super::fixture::{
    ACCESS, admin, admin_json, apply, apply_as, documents, login, names, project, start, user,
};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, basic, client, robot, signed_in};
use crate::operations::upkeep::scenario::{conditions, eventually};
use crate::policy::policies::scenario::file;
use crate::registry::web::fixture::page;

fn platform(owner: &str) -> String {
    let members = format!("members: [{{user: {owner}, role: owner}}]");
    project("lab", &format!("delegated: true\nquota: 1Gi\n{members}"))
}

fn team(members: &[(&str, &str)]) -> String {
    let members = members.iter();
    let members = members.map(|(user, role)| json!({ "user": user, "role": role }));
    project("lab", &format!("members: {}", Value::from_iter(members)))
}

fn robot_document(name: &str, rest: &str) -> String {
    let grants = "grants: [{repository: 'lab/**', actions: [pull]}]";
    format!("---\nkind: Robot\nname: lab+{name}\n{grants}\n{rest}\n")
}

fn delegated(setup: Setup) -> Registry {
    let registry = auth::start(setup.with("access", ACCESS));
    apply(&registry, &(documents() + &platform("olga")), "").expect_exit(0);
    registry
}

fn members(registry: &Registry) -> Vec<String> {
    let project = admin_json(registry, "get project lab");
    let members = project["members"].as_array().expect("members").iter();
    Vec::from_iter(members.map(|it| format!("{} {}", it["user"], it["role"]).replace('"', "")))
}

#[track_caller]
fn assert_unchanged(output: &CliOutput) {
    assert!(
        output.stdout.starts_with("0 created, 0 updated, 0 deleted")
            && output.stdout.trim_end().ends_with("unchanged")
            && output.stderr.is_empty(),
        "{output:?}"
    );
}

#[track_caller]
fn assert_skipped(output: &CliOutput, reason: &str) {
    assert!(
        output.code == Some(0)
            && output.stdout.contains("0 unchanged, 1 not fully applied")
            && output.stderr.contains(reason),
        "{output:?}"
    );
}

#[test]
fn each_member_has_the_role_that_the_files_give() {
    let registry = delegated(Setup::default());
    let olga = login(&registry, "olga");
    let set = |members: &[(&str, &str)]| apply_as(&olga, &team(members), "").expect_exit(0);
    set(&[("mia", "owner"), ("gus", "developer")]);
    let export = admin(&registry, "get project lab -o yaml").stdout;
    assert_unchanged(&apply(&registry, &export, ""));
    assert_unchanged(&apply_as(&olga, &export, ""));
    set(&[("mia", "guest"), ("gus", "developer")]);
    assert_eq!(
        members(&registry),
        ["gus developer", "mia guest", "olga owner"]
    );
    set(&[("gus", "developer"), ("olga", "guest")]);
    assert_eq!(members(&registry), ["gus developer", "olga owner"]);
    assert_skipped(
        &set(&[("gus", "developer"), ("olga", "guest")]),
        "olga stays an owner",
    );

    let replaced = apply(&registry, &platform("sid"), "").expect_exit(0);
    assert!(replaced.stderr.contains("olga stays a member"));
    assert_eq!(
        members(&registry),
        ["gus developer", "olga guest", "sid owner"]
    );
    let outdated = apply_as(
        &login(&registry, "sid"),
        &export.replace("1GiB", "9GiB"),
        "",
    );
    for reason in ["does not name olga", "quota, which stays 1GiB"] {
        assert!(outdated.stderr.contains(reason), "{outdated:?}");
    }
}

#[test]
fn a_team_keeps_its_owners_only_if_the_platform_has_none() {
    let registry = delegated(Setup::default());
    apply(&registry, &team(&[("mia", "owner")]), "--as-team lab").expect_exit(0);
    apply(&registry, &project("lab", "delegated: true"), "").expect_exit(0);
    assert_skipped(
        &apply_as(&login(&registry, "mia"), &team(&[("mia", "guest")]), ""),
        "the owners stay: mia",
    );
    assert_eq!(members(&registry), ["mia owner"]);
}

#[test]
fn an_administrator_applies_a_teams_files_with_its_rights() {
    let registry = delegated(Setup::default());
    let files = team(&[("gus", "guest")]) + &robot_document("ci", "");
    apply(&registry, &files, "").expect_failure(7, &["--as-team lab"]);
    apply(&registry, &files, "--as-team lab").expect_exit(0);
    let export = admin(&registry, "get project lab -o yaml").stdout;
    for ambiguous in [
        team(&[("gus", "guest")]) + "quota: 1Gi",
        platform("olga").replace("delegated: true\n", ""),
        export.replace("quota:", "# quota:"),
    ] {
        apply(&registry, &ambiguous, "").expect_failure(7, &["--as-team lab"]);
    }
    assert_eq!(admin_json(&registry, "get project lab")["quota"], "1GiB");
    assert_unchanged(&apply_as(&login(&registry, "olga"), &files, "--prune"));
    for foreign in [
        project("bank", "visibility: public"),
        project("new", ""),
        user("eve", PASSWORD),
        robot_document("ci", "login: gus2"),
        "kind: Robot\nname: all\ngrants: [{repository: '**', actions: [admin]}]".to_owned(),
    ] {
        apply(&registry, &foreign, "--as-team lab").expect_failure(7, &["an owner of lab"]);
    }
    apply(&registry, "kind: Policy\nretention: []", "--as-team lab").expect_exit(3);
    apply(&registry, &files, "--as-team lab --prune --prune-kind user").expect_exit(0);
    assert_eq!(
        names(&admin_json(&registry, "get projects")),
        ["bank", "lab", "shop"]
    );
    assert_eq!(members(&registry), ["gus guest", "olga owner"]);

    apply(&registry, &project("lab", "delegated: false"), "").expect_exit(0);
    assert!(admin_json(&registry, "get project lab")["delegated"].is_null());
}

#[test]
fn each_part_is_exported_as_its_partys_files() {
    let registry = delegated(Setup::default());
    let olga = login(&registry, "olga");
    let files = team(&[("olga", "developer")]) + "visibility: internal\n";
    apply_as(&olga, &(files + &robot_document("ci", "")), "").expect_exit(0);
    apply(&registry, &robot_document("k8s", ""), "").expect_exit(0);
    assert_eq!(
        admin_json(&registry, "get project lab --part platform"),
        json!({
            "kind": "Project", "name": "lab", "delegated": true, "quota": "1GiB",
            "members": [{ "user": "olga", "role": "owner" }],
        })
    );
    assert_eq!(
        admin_json(&registry, "get projects --part team"),
        json!([{
            "kind": "Project", "name": "lab", "visibility": "internal",
            "members": [{ "user": "olga", "role": "developer" }],
        }])
    );
    for (part, robot) in [("platform", "lab+k8s"), ("team", "lab+ci")] {
        let robots = admin_json(&registry, &format!("get robots --part {part}"));
        assert_eq!(names(&robots), [robot]);
    }
}

#[test]
fn a_team_cannot_change_what_the_platform_keeps() {
    let allowed = Setup::default().with("notifications", "allow: {networks: [127.0.0.1]}");
    let registry = delegated(allowed);
    let webhook = "---\nkind: Webhook\nname: lab+audit\nurl: http://127.0.0.1:1/\n";
    apply(&registry, &(robot_document("k8s", "") + webhook), "").expect_exit(0);
    let olga = login(&registry, "olga");
    let secret = super::fixture::robot_header(&olga.json("robot rotate lab+k8s"));
    let pruned = apply_as(&olga, &robot_document("ci", ""), "--prune-kind webhook");
    assert!(pruned.stdout.contains("0 deleted"), "{pruned:?}");
    let listed = apply_as(&olga, &robot_document("k8s", ""), "").expect_exit(0);
    assert!(listed.stderr.contains("`--prune` keeps it"), "{listed:?}");
    assert_skipped(
        &apply_as(&olga, &robot_document("k8s", "disabled: true"), ""),
        "belongs to the platform",
    );
    assert_skipped(
        &apply_as(&olga, &webhook.replace(":1/", ":2/"), ""),
        "belongs to the platform",
    );
    for command in ["robot delete lab+k8s", "webhook delete lab+audit"] {
        olga.run(command).expect_failure(7, &["the platform"]);
    }
    client(&registry, &secret).get("/v2/").expect(200);

    let export = olga.run("get robots -o yaml").stdout;
    apply(&registry, webhook, "--prune-kind robot").expect_exit(0);
    let outdated = apply_as(&olga, &export, "").expect_exit(0);
    assert!(outdated.stderr.contains("has no robot lab+k8s"));
    assert_eq!(names(&admin_json(&registry, "get robots")), ["lab+ci"]);
}

#[test]
fn a_robot_belongs_to_the_team_until_the_platform_applies_it() {
    let registry = delegated(Setup::default());
    apply_as(&login(&registry, "olga"), &robot_document("k8s", ""), "").expect_exit(0);
    assert_unchanged(&apply(&registry, &platform("olga"), ""));
    let part = || admin_json(&registry, "get robot lab+k8s")["part"].take();
    assert_eq!(part(), "team");
    apply(&registry, &robot_document("k8s", "disabled: false"), "").expect_exit(0);
    assert_eq!(part(), "platform");
    apply(&registry, &robot_document("k8s", "part: team"), "").expect_exit(0);
    assert_eq!(part(), "team");
}

#[test]
fn an_unchanged_file_enables_nothing() {
    let allowed = Setup::default().with("notifications", "allow: {networks: [127.0.0.1]}");
    let registry = delegated(allowed);
    let webhook = "kind: Webhook\nname: lab+cd\nurl: http://127.0.0.1:1/\n".to_owned();
    for (document, flags, name) in [
        (robot_document("ci", ""), "--as-team lab", "robot lab+ci"),
        (webhook, "--as-team lab", "webhook lab+cd"),
        (user("eve", PASSWORD), "", "user eve"),
    ] {
        let is_disabled = || admin_json(&registry, &format!("get {name}"))["disabled"] == true;
        apply(&registry, &document, flags).expect_exit(0);
        apply(&registry, &format!("{document}disabled: true"), "").expect_exit(0);
        assert_skipped(&apply(&registry, &document, flags), "stays disabled");
        assert!(is_disabled(), "{name}");
        apply(&registry, &format!("{document}disabled: false"), flags).expect_exit(0);
        assert!(!is_disabled(), "{name}");
    }
}

#[test]
fn a_file_brings_back_no_earlier_password() {
    let registry = start();
    let plain = |password: &str| format!("kind: User\nname: eve\npassword: '{password}'");
    let hashed = user("eve", PASSWORD);
    let change = |current: &str, new: &str| {
        let mut visitor = roadstead_tests::visitor::Visitor::of(&registry);
        visitor.sign_in("eve", current).expect(303);
        let fields = [("current", current), ("password", new), ("repeated", new)];
        visitor.submit("/ui/password", &fields).expect(303);
    };
    apply(&registry, &hashed, "").expect_exit(0);
    change(PASSWORD, "her first choice");
    apply(&registry, &plain("a temporary one"), "").expect_exit(0);
    assert_skipped(&apply(&registry, &hashed, ""), "the newer one stays");
    change("a temporary one", "her second choice");
    for file in [hashed, plain(PASSWORD), plain("a temporary one")] {
        assert_skipped(&apply(&registry, &file, ""), "the newer one stays");
    }
    let statuses = [PASSWORD, "her second choice"].map(|password| {
        client(&registry, &basic("eve", password))
            .get("/v2/")
            .status
    });
    assert_eq!(statuses, [401, 200]);
}

#[test]
fn a_webhook_that_is_no_longer_allowed_fails_no_other_change() {
    let allowed = Setup::default().with("notifications", "allow: {networks: [127.0.0.1]}");
    let mut registry = delegated(allowed);
    let webhook = "kind: Webhook\nname: lab+cd\nurl: http://127.0.0.1:1/\n";
    apply(&registry, webhook, "--as-team lab").expect_exit(0);
    registry.variable("REGISTRY_NOTIFICATIONS_ALLOW_PORTS", "[443]");
    registry.restart();
    let export = admin(&registry, "get webhooks -o yaml").stdout;
    let output = apply(&registry, &export, "").expect_exit(0);
    assert!(output.stderr.contains("receives no events"), "{output:?}");
    apply(&registry, &export.replace(":1/", ":2/"), "--as-team lab").expect_exit(7);
}

#[test]
fn values_that_are_probably_mistakes_are_pointed_out() {
    let registry = start();
    for (document, warning) in [
        (project("lab", "quota: 0"), "every new layer is refused"),
        (project("lab", "policy:"), "policy has no value"),
        (project("lab", "members:"), "members has no value"),
        (
            project("lab", "policy:\n  immutability:"),
            "policy.immutability has no value",
        ),
        ("kind: Policy\nretention:".into(), "retention has no value"),
    ] {
        let output = apply(&registry, &document, "--dry-run").expect_exit(0);
        assert!(output.stderr.contains(warning), "{output:?}");
    }
    let command = format!("policy apply {}", file(&registry, "quotas:"));
    let output = admin(&registry, &command).expect_exit(0);
    assert!(output.stderr.contains("quotas has no value"), "{output:?}");
}

#[test]
fn an_exceeded_quota_shows_no_figures_of_another_project() {
    let registry = start();
    let nested = project(
        "bank",
        "quota: 20000\nmembers: [{user: boris, role: owner}]",
    ) + &project("bank/lab", "members: [{user: gus, role: developer}]");
    apply(&registry, &nested, "").expect_exit(0);
    let blob = fixture::random(1, 30_000);
    for (name, has_figures) in [("gus", false), ("boris", true)] {
        let repository = auth::user(&registry, name).repository("bank/lab/app");
        let upload = repository.start_upload();
        let refusal = upload.put(fixture::digest(&blob).as_str(), &blob);
        let message = refusal.expect(403).json().to_string();
        assert!(message.contains("quota exceeded for `bank`"), "{message}");
        assert_eq!(message.contains("20000"), has_figures, "{message}");
    }

    let repository = auth::user(&registry, "gus").repository("bank/lab/app");
    for seed in [2, 3] {
        repository.push_blob(&fixture::random(seed, 15_000));
    }
    let blob = fixture::random(4, 15_000);
    let upload = repository.start_upload();
    let refusal = upload.put(fixture::digest(&blob).as_str(), &blob);
    let message = refusal.expect(403).json().to_string();
    assert!(
        message.contains("`bank` by layers of unfinished"),
        "{message}"
    );
    let problems = login(&registry, "gus").run("get project bank/lab").stderr;
    assert!(problems.contains("an allowance of the quota of bank"));
}

#[test]
fn the_end_of_an_overlap_is_announced_while_the_old_secret_is_used() {
    let registry = start();
    let old = robot(&registry, "create shop+ci --grant shop/**:pull");
    robot(&registry, "rotate shop+ci --overlap 24h");
    let olga = login(&registry, "olga");
    assert_eq!(olga.run("get project shop").stderr, "");
    client(&registry, &old).get("/v2/").expect(200);
    eventually("the overlap is reported", || {
        conditions(&registry, "credential_expiring").len() == 1
    });
    let problems = olga.run("get project shop").stderr;
    assert!(problems.contains("the previous secret of robot shop+ci"));

    let warning = "immediately ends the previous secret of shop+ci";
    let question = signed_in(&registry, "olga").get("/ui/p/shop?tab=robots&rotate=ci");
    assert!(roadstead_tests::visitor::text(&question.expect(200)).contains(warning));
    let rotated = olga.run("robot rotate shop+ci").expect_exit(0);
    assert!(rotated.stderr.contains(warning), "{rotated:?}");
}

#[test]
fn the_members_page_shows_whom_the_team_cannot_remove() {
    let registry = delegated(Setup::default());
    let members = page(&auth::user(&registry, "olga"), "/ui/p/lab?tab=members");
    assert!(members.contains("Set by an administrator"));
}

#[test]
fn an_export_that_cannot_be_carried_out_is_not_unchanged() {
    let registry = delegated(Setup::default());
    let olga = login(&registry, "olga");
    let files = team(&[("mia", "owner")]) + &robot_document("ci", "description: first");
    apply_as(&olga, &files, "").expect_exit(0);
    let without = |user: &str| {
        let mut export = admin_json(&registry, "get project lab");
        let members = export["members"].as_array_mut().expect("members");
        members.retain(|member| member["user"] != user);
        export.to_string()
    };
    assert_skipped(
        &apply(&registry, &without("mia"), ""),
        "the removal of owner mia",
    );
    assert_skipped(
        &apply_as(&olga, &without("olga"), ""),
        "olga stays an owner",
    );

    let robots = admin(&registry, "get robots -o yaml").stdout;
    apply_as(&olga, &files.replace("first", "second"), "").expect_exit(0);
    assert_skipped(&apply(&registry, &robots, ""), "is the team's");
    apply(&registry, &format!("{robots}disabled: true"), "").expect_exit(0);
    let stored = admin_json(&registry, "get robot lab+ci");
    assert!(
        stored["disabled"] == true && stored["description"] == "second",
        "{stored}"
    );
    olga.run("robot delete lab+ci").expect_exit(0);
    assert_skipped(&apply(&registry, &robots, ""), "the team has no robot");
}

#[test]
fn the_platforms_document_gives_no_access_that_it_cannot_withdraw() {
    let registry = start();
    let document =
        team(&[("olga", "owner"), ("gus", "guest")]) + "delegated: true\nvisibility: public";
    let created = apply(&registry, &document, "").expect_exit(0);
    assert!(
        created
            .stderr
            .contains("part starts with guest gus, visibility public"),
        "{created:?}"
    );
    assert_eq!(members(&registry), ["gus guest", "olga owner"]);
    registry
        .repository("lab/app")
        .get_manifest("v1")
        .expect(404);
    assert_unchanged(&apply(&registry, &document, ""));
    apply(&registry, &platform("olga"), "").expect_exit(0);
    assert_eq!(members(&registry), ["olga owner"]);
    registry
        .repository("lab/app")
        .get_manifest("v1")
        .expect(401);
    apply(&registry, &document, "--as-team lab").expect_exit(0);
    assert_eq!(members(&registry), ["gus guest", "olga owner"]);
    let repeated = apply(&registry, &document, "").expect_exit(0);
    assert!(
        repeated.stderr.contains("only the team's document"),
        "{repeated:?}"
    );
}

#[test]
fn the_platform_withdraws_what_it_seeded_until_the_team_sets_its_part() {
    let registry = start();
    let olga = login(&registry, "olga");
    let rest = "visibility: public\npolicy: {immutability: [{repositories: [lab], tags: [v]}]}\n";
    let own = [("olga", "owner"), ("gus", "guest")];
    let seed = team(&own) + rest + "quota: 1Gi\ndelegated: true";
    let visibility = || admin_json(&registry, "get project lab")["visibility"].take();
    let undelegated = team(&[own[0], own[1], ("mia", "guest")]) + rest;
    for document in [&undelegated, &seed] {
        apply(&registry, document, "").expect_exit(0);
    }
    let export = admin(&registry, "get project lab -o yaml").stdout;
    let part = admin(&registry, "get project lab --part platform -o yaml").stdout;
    assert!(!part.contains("mia"), "{part}");
    for output in [
        apply(&registry, &export, ""),
        apply_as(&olga, &export, ""),
        apply(&registry, &part, ""),
    ] {
        assert!(output.stdout.contains("1 unchanged"), "{output:?}");
    }
    apply(&registry, &platform("olga"), "").expect_exit(0);
    assert_eq!(members(&registry), ["mia guest", "olga owner"]);
    assert_eq!(visibility(), "private");
    assert_skipped(&apply(&registry, &platform("olga"), ""), "the policy");

    apply(&registry, &seed, "").expect_exit(0);
    assert_eq!(visibility(), "public");
    apply_as(&olga, &(team(&own) + rest), "").expect_exit(0);
    assert_unchanged(&apply(&registry, &platform("olga"), ""));
    assert_eq!(members(&registry), ["gus guest", "olga owner"]);
}

#[test]
fn a_team_can_guard_its_own_document_with_a_version() {
    let registry = delegated(Setup::default());
    let stored = auth::user(&registry, "olga").get("/api/v1/projects/lab");
    let version = stored.json()["version"].take();
    let document = format!("{}version: {version}", team(&[("gus", "guest")]));
    apply_as(&login(&registry, "olga"), &document, "").expect_exit(0);
    assert_eq!(members(&registry), ["gus guest", "olga owner"]);
}

#[test]
fn a_version_on_the_platforms_document_removes_nothing_of_the_team() {
    let registry = delegated(Setup::default());
    apply_as(&login(&registry, "olga"), &team(&[("gus", "guest")]), "").expect_exit(0);
    let stored = auth::user(&registry, "root").get("/api/v1/projects/lab");
    let document = format!("{}version: {}", platform("olga"), stored.json()["version"]);
    apply(&registry, &document, "")
        .expect_failure(7, &["removal of guest", "leave the version out"]);
    apply(&registry, &platform("olga"), "--as-team lab").expect_failure(7, &["remove `delegated`"]);
    assert_eq!(members(&registry), ["gus guest", "olga owner"]);
    apply(&registry, &(document + "\nvisibility: private"), "").expect_exit(0);
    assert_eq!(members(&registry), ["olga owner"]);
}

#[test]
fn a_delegation_names_what_it_hands_over_and_protects_the_platforms_events() {
    let setup = Setup::default().with("notifications", "allow: {networks: [127.0.0.1/32]}");
    let registry = auth::start(setup.with("access", ACCESS));
    apply(&registry, &(documents() + &project("lab", "")), "").expect_exit(0);
    robot(&registry, "create lab+deploy --grant lab/**:pull");
    let receiver = Receiver::start(400);
    let webhook = format!(
        "---\nkind: Webhook\nname: lab+siem\nurl: {}\n",
        receiver.url()
    );
    let applied = apply(&registry, &(platform("olga") + &webhook), "").expect_exit(0);
    assert!(
        applied.stderr.contains("prune robot lab+deploy;"),
        "{applied:?}"
    );
    let skipped = login(&registry, "olga").run("webhook skip lab+siem");
    skipped.expect_failure(7, &["belongs to the platform"]);
}

#[test]
fn a_leaver_and_a_namesake_are_pointed_out() {
    let registry = delegated(Setup::default());
    login(&registry, "olga")
        .run("robot create lab+ci --grant lab/**:pull")
        .expect_exit(0);
    let deleted = admin(&registry, "user delete olga").expect_exit(0);
    assert!(deleted.stderr.contains("lab+ci (olga)"), "{deleted:?}");
    assert!(
        deleted.stderr.contains("lab loses its last owner"),
        "{deleted:?}"
    );
    apply(&registry, &platform("olga"), "").expect_exit(0);
    let created = admin(&registry, "user create olga").expect_exit(0);
    assert!(created.stderr.contains("owner of lab"), "{created:?}");
}

#[test]
fn the_json_api_obeys_or_refuses_each_safeguard() {
    let registry = delegated(Setup::default());
    let secret = robot(&registry, "create lab+ci --grant lab/**:pull");
    for (method, path, status) in [
        ("POST", "robots/lab+ci/secret?dry_run=true", 400),
        ("DELETE", "robots/lab+ci?as_team=lab", 400),
        ("DELETE", "robots/lab+ci?dryrun=true", 400),
        ("DELETE", "robots/lab+ci?Dyr-Run=true", 400),
        ("DELETE", "robots/lab+ci?dry_run=true&run=7", 200),
        ("PUT", "users/eve?as-team=lab", 400),
        ("PUT", "users/eve?as_team=lab", 403),
        ("PUT", "projects/lab?as_team=lab", 200),
    ] {
        let request = auth::user(&registry, "root").request(method, &format!("/api/v1/{path}"));
        request.body("{}").send().expect(status);
    }
    client(&registry, &secret).get("/v2/").expect(200);
    let request = client(&registry, &secret).request("PUT", "/api/v1/robots/lab+cd");
    let body = r#"{"grants": [{"repository": "lab/**", "actions": ["pull"]}]}"#;
    let refusal = request.body(body).send().expect(403).json().to_string();
    assert!(refusal.contains("an owner's personal token"), "{refusal}");
    assert_eq!(admin_json(&registry, "get project lab")["quota"], "1GiB");
}

#[test]
fn a_put_is_carried_out_or_refused() {
    let registry = delegated(Setup::default());
    let root = auth::user(&registry, "root");
    let put = |path: &str, body: &Value| {
        root.request("PUT", &format!("/api/v1/{path}"))
            .body(body.to_string())
            .send()
    };
    for line in ["group delete shop-devs", "user delete mia"] {
        admin(&registry, line).expect_exit(0);
    }
    let file = "kind: Group\nname: shop-devs\nmembers: [dev]";
    assert_skipped(&apply(&registry, file, ""), "was deleted");
    let group = json!({ "members": ["dev"] });
    put("groups/shop-devs", &group).expect(201);
    put("groups/shop-devs", &group).expect(200);
    assert_eq!(
        admin_json(&registry, "get group shop-devs")["members"],
        group["members"]
    );
    put("users/mia", &json!({})).expect(201);
    assert_eq!(admin_json(&registry, "get user mia")["disabled"], true);

    apply(&registry, &robot_document("k8s", ""), "").expect_exit(0);
    let grants = json!([{ "repository": "lab/app", "actions": ["pull"] }]);
    put("robots/lab+k8s?as_team=lab", &json!({ "grants": grants })).expect(409);
    put("users/mia", &json!({})).expect(409);
    put("users/mia", &json!({ "disabled": false })).expect(200);
    put("projects/lab?as_team=lab", &json!({ "quota": "2GiB" })).expect(409);
    put(
        "robots/lab+gone",
        &json!({ "grants": grants, "part": "team" }),
    )
    .expect(409);
}

#[test]
fn the_platforms_description_stays_until_the_team_writes_one() {
    let registry = start();
    let document = platform("olga") + "description: Research";
    apply(&registry, &document, "").expect_exit(0);
    apply(&registry, &team(&[("gus", "guest")]), "--as-team lab").expect_exit(0);
    assert_unchanged(&apply(&registry, &document, ""));
    apply(
        &registry,
        &(team(&[]) + "description: Ours"),
        "--as-team lab",
    )
    .expect_exit(0);
    assert_skipped(&apply(&registry, &document, ""), "the description");
}

#[test]
fn the_platform_describes_a_project_that_has_no_description() {
    let registry = start();
    apply(&registry, &platform("olga"), "").expect_exit(0);
    apply(&registry, &team(&[]), "--as-team lab").expect_exit(0);
    for description in ["Research", "Development"] {
        let document = platform("olga") + "description: " + description;
        let applied = apply(&registry, &document, "").expect_exit(0);
        assert!(!applied.stdout.contains("not fully"), "{applied:?}");
        apply(&registry, &team(&[]), "--as-team lab").expect_exit(0);
        assert_unchanged(&apply(&registry, &document, ""));
    }
}
