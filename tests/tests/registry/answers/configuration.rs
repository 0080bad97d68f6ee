//! Which configuration is in force?

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::{Registry, Setup};
use rustix::process::Signal;

use crate::access::auth::fixture::PASSWORD;
use crate::access::projects::fixture as projects;
use crate::access::projects::fixture::{admin, admin_json, apply, login, robot_header};
use crate::exchange::mirror::scenario::{eventually, site, url};
use crate::operations::upkeep::scenario::conditions;

#[test]
fn a_changed_file_is_reported_until_it_is_in_force() {
    let registry = Registry::start(Setup::default());
    let original = fs::read_to_string(registry.config()).unwrap();
    let doctor = || admin(&registry, "doctor --strict");
    let is_healthy = || conditions(&registry, "reload_required").is_empty();
    eventually("the node is healthy", is_healthy);
    let access = "access: {rules: [{repositories: ['**'], actions: [pull], anonymous: true}]}";
    registry.write_config(&format!("{original}{access}\ngc: {{grace: 7h}}\n"));
    eventually("both keys are named", || {
        let report = doctor().stdout;
        report.contains("restart to apply access.rules")
            && report.contains("SIGHUP to apply gc.grace")
    });
    assert!(!is_healthy());
    doctor().expect_exit(8);
    assert!(
        !admin_json(&registry, "gc status")
            .to_string()
            .contains("25200000")
    );
    registry.repository("app").push_image("v1", 1);
    let answer = admin(&registry, "access test anonymous push app").expect_exit(0);
    assert!(answer.stdout.contains("no authentication"));

    registry.signal(Signal::HUP);
    eventually("the age is in force", || {
        !doctor().stdout.contains("gc.grace")
    });
    assert!(doctor().stdout.contains("access.rules"));
    registry.write_config("version: 0.1\nlog: {level: hunter2}\n");
    eventually("the file is refused", || {
        doctor().stdout.contains("unreadable or invalid")
    });
    registry.write_config(&original);
    registry.signal(Signal::HUP);
    eventually("a removed age is reported", || {
        doctor().stdout.contains("gc.grace was removed")
    });
    registry.write_config(&format!("{original}gc: {{grace: 420m}}\n"));
    eventually("nothing waits", is_healthy);
}

#[test]
fn access_test_agrees_with_a_real_request() {
    let registry = projects::start();
    let robot = admin_json(&registry, "robot create ci --grant legacy/**:push");
    let root = login(&registry, "root");
    for (user, repository, reason) in [
        (
            "writer",
            "legacy/app",
            "access.rules[1] grants push to user writer",
        ),
        (
            "dev",
            "shop/app",
            "project shop gives the developer role to group shop-devs",
        ),
        ("gus", "shop/app", "push requires developer"),
        ("sid", "shop/app", "but only in shop/sdk/**"),
        ("robot+ci", "legacy/app", "the robot account grants push"),
        ("robot+ci", "shop/app", "has no such member"),
        ("robot+gone", "legacy/app", "does not exist"),
    ] {
        let header = match user {
            "robot+ci" => robot_header(&robot),
            _ => format!("Basic {}", STANDARD.encode(format!("{user}:{PASSWORD}"))),
        };
        let request = registry
            .repository(repository)
            .request("POST", "blobs/uploads/");
        let is_allowed = request.header("authorization", &header).send().status == 202;
        let question = format!("access test {user} push {repository}");
        let with_file = format!("{question} --config {}", registry.config().display());
        for command in [&question, &with_file] {
            let answer = root
                .run(command)
                .expect_exit(if is_allowed { 0 } else { 8 });
            assert!(
                answer.stdout.contains(reason),
                "{command}: {}",
                answer.stdout
            );
        }
    }

    let config = fs::read_to_string(registry.config()).unwrap();
    let draft = super::file(
        &registry,
        &config
            .replace("staff: [reader]", "shop-devs: [gus]")
            .replace("[writer]", "['*']"),
    );
    apply(
        &registry,
        &(projects::user("sid", PASSWORD) + "disabled: true\n"),
        "",
    )
    .expect_exit(0);
    for (question, code) in [
        ("gus push shop/app", 0),
        ("dev push shop/app", 8),
        ("sid push legacy/app", 8),
    ] {
        root.run(&format!("access test {question} --config {draft}"))
            .expect_exit(code);
    }

    let owner = login(&registry, "olga");
    let answer = owner.run("access test gus push shop/app").expect_exit(8);
    assert!(!answer.stdout.contains("access.rules"), "{}", answer.stdout);
    owner
        .run("access test writer push legacy/app")
        .expect_exit(7);
    owner.run("upstream test hub").expect_exit(7);
}

#[test]
fn upstream_test_uses_an_applied_upstream() {
    let mut upstream = site();
    upstream.repository("app").push_image("v1", 1);
    let registry = site();
    admin(&registry, "upstream test hub").expect_failure(2, &["no upstream"]);
    let document = format!("kind: Upstream\nname: hub\nremoteurl: {}\n", url(&upstream));
    apply(&registry, &document, "").expect_exit(0);
    let from_file = format!(
        "upstream test hub --file {}",
        super::file(&registry, &document)
    );
    assert_eq!(
        admin_json(&registry, "upstream test hub"),
        admin_json(&registry, &from_file)
    );
    admin(&registry, "upstream test other").expect_failure(2, &["use one of: hub"]);
    let steps = admin_json(&registry, "upstream test hub")["steps"].take();
    let last = steps.as_array().unwrap().last().unwrap();
    assert_eq!(last["step"], "blob");
    upstream.stop();
    admin(&registry, "upstream test hub").expect_exit(1);
}
