//! Credentials are renewed, rotated and changed without an interruption.

use roadstead_tests::Setup;
use roadstead_tests::receiver::Receiver;
use serde_json::Value;

use super::fixture::{admin, admin_json, apply, apply_as, documents, login, project, start};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, basic, client, robot, signed_in};
use crate::operations::administration::remote::Operator;
use crate::operations::upkeep::scenario::{conditions, eventually, findings, wait_until_cleared};
use crate::policy::policies::scenario::file;
use crate::registry::web::fixture::page;

#[test]
fn credentials_in_use_are_announced_before_they_expire_and_can_be_renewed() {
    let (registry, receiver) = (start(), Receiver::start(200));
    apply(
        &registry,
        &format!(
            "kind: Webhook\nname: all\nurl: '{}'\nactions: [credential.expiring]",
            receiver.url()
        ),
        "",
    )
    .expect_exit(0);
    let [used, _] = ["ci", "idle"].map(|it| {
        robot(
            &registry,
            &format!("create shop+{it} --grant shop/**:pull --expires 13d"),
        )
    });
    let mut visitor = signed_in(&registry, "olga");
    let clients =
        [used, basic("token", &visitor.create_token("86400"))].map(|it| client(&registry, &it));
    let log_in = || {
        clients
            .iter()
            .for_each(|it| drop(it.get("/v2/").expect(200)))
    };
    log_in();
    assert!(
        receiver
            .wait_for(2)
            .iter()
            .any(|it| it["details"]["robot"] == "shop+ci")
    );
    eventually("both are reported", || {
        conditions(&registry, "credential_expiring").len() == 2
    });
    assert_eq!(findings(&registry, "access"), "");
    let olga = login(&registry, "olga");
    for text in [
        olga.run("get project shop").stderr,
        page(&auth::user(&registry, "gus"), "/ui/p/shop"),
    ] {
        assert!(
            text.contains("shop+ci is in use and expires") && !text.contains("idle"),
            "{text}"
        );
    }

    visitor
        .submit(
            "/ui/p/shop?tab=robots&renew=ci",
            &[("confirm", "shop+ci"), ("days", "90")],
        )
        .expect(303);
    let id = olga.json("user show olga")["tokens"][0]["id"].take();
    let renew = format!("user renew {}", id.as_str().unwrap());
    login(&registry, "mia").run(&renew).expect_exit(7);
    olga.run(&renew).expect_exit(0);
    wait_until_cleared(&registry, "credential_expiring");
    log_in();
}

#[test]
fn an_overlap_keeps_the_previous_secret_and_shows_its_use() {
    let registry = start();
    let status = |header: &str| client(&registry, header).get("/v2/").status;
    let last_use =
        || admin_json(&registry, "robot list")["robots"][0]["previous_last_used_unix_ms"].take();
    for name in ["shop+ci", "global"] {
        let first = robot(&registry, &format!("create {name} --grant shop/**:pull"));
        let second = robot(&registry, &format!("rotate {name} --overlap 24h"));
        assert_eq!((status(&second), last_use()), (200, Value::Null));
        admin(&registry, &format!("robot renew {name}")).expect_exit(0);
        assert_eq!(status(&first), 200);
        eventually("the use is shown", || !last_use().is_null());
        let third = robot(&registry, &format!("rotate {name}"));
        assert_eq!(
            [status(&first), status(&second), status(&third)],
            [401, 401, 200]
        );
        robot(&registry, &format!("rotate {name} --overlap 1s"));
        eventually("the overlap ends", || status(&third) == 401);
    }
}

#[test]
fn a_robot_can_be_a_member_and_its_successor_inherits_nothing() {
    let registry = start();
    auth::user(&registry, "boris")
        .repository("bank/base")
        .push_image("v1", 1);
    let (boris, path) = (login(&registry, "boris"), "/v2/bank/base/manifests/v1");
    let create = || {
        client(
            &registry,
            &robot(&registry, "create shop+ci --grant shop/**:push"),
        )
    };
    let bank = project(
        "bank",
        "members: [{user: boris, role: owner}, {user: robot+shop+ci, role: guest}]",
    );
    apply_as(&boris, &bank, "").expect_failure(3, &["no robot"]);
    let ci = create();
    ci.get(path).expect(403);
    apply_as(&boris, &bank, "").expect_exit(0);
    ci.get(path).expect(200);
    ci.request("POST", "/v2/bank/base/blobs/uploads/")
        .send()
        .expect(403);

    admin(&registry, "robot delete shop+ci").expect_exit(0);
    let successor = create();
    assert!(
        apply_as(&boris, &bank, "")
            .expect_exit(0)
            .stderr
            .contains("was revoked")
    );
    successor.get(path).expect(403);
}

#[test]
fn narrowing_the_grants_of_a_robot_takes_effect_at_once() {
    let registry = start();
    let ci = client(
        &registry,
        &robot(&registry, "create shop+ci --grant shop/**:push"),
    );
    let begin = || ci.request("POST", "/v2/shop/web/blobs/uploads/").send();
    begin().expect(202);
    apply(
        &registry,
        "kind: Robot\nname: shop+ci\ngrants: [{repository: 'shop/**', actions: [pull]}]",
        "",
    )
    .expect_exit(0);
    begin().expect(403);
}

#[test]
fn a_users_own_password_outlasts_the_platforms_files() {
    let registry = start();
    let set = |password: &str| {
        apply(
            &registry,
            &format!("kind: User\nname: gus\npassword: '{password}'"),
            "",
        )
        .expect_exit(0)
    };
    let statuses = || {
        [PASSWORD, "my own password", "(stored)"]
            .map(|it| client(&registry, &basic("gus", it)).get("/v2/").status)
    };
    let mut visitor = signed_in(&registry, "gus");
    for (current, status) in [("wrong", 403), (PASSWORD, 303)] {
        visitor
            .submit(
                "/ui/password",
                &[
                    ("current", current),
                    ("password", "in between"),
                    ("repeated", "in between"),
                ],
            )
            .expect(status);
    }
    assert!(!visitor.is_signed_in());
    let gus = crate::operations::administration::remote::Operator::new();
    gus.login_with(
        &format!("http://{} -u gus", registry.admin_address()),
        "in between",
    )
    .expect_exit(0);
    let input = std::fs::File::open(file(&registry, "in between\r\nmy own password\r\n")).unwrap();
    assert!(
        gus.command("user password")
            .stdin(input)
            .output()
            .unwrap()
            .status
            .success()
    );
    set(PASSWORD);
    set("(stored)");
    assert_eq!(statuses(), [401, 200, 401]);
    set("reset by the platform");
    client(&registry, &basic("gus", "reset by the platform"))
        .get("/v2/")
        .expect(200);
}

#[test]
fn rules_and_roles_can_name_a_group_resource() {
    let access = "rules: [{repositories: ['base'], actions: [push], groups: [shop-devs]}]\nroles: {viewer: {groups: [shop-devs]}}";
    let registry = auth::start(Setup::default().with("access", access));
    apply(&registry, &documents(), "").expect_exit(0);
    let (dev, operator) = (auth::user(&registry, "dev"), login(&registry, "dev"));
    dev.repository("base").push_image("v1", 1);
    operator.run("cluster status").expect_exit(0);
    admin(
        &registry,
        &format!(
            "access test dev push base --config {}",
            registry.config().display()
        ),
    )
    .expect_exit(0);
    apply(&registry, "kind: Group\nname: shop-devs", "").expect_exit(0);
    dev.get("/v2/base/manifests/v1").expect(403);
    operator.run("cluster status").expect_exit(7);
}

#[test]
fn no_secret_ends_earlier_than_expected() {
    let registry = start();
    robot(&registry, "create a --grant a:pull --expires never");
    assert_eq!(
        admin_json(&registry, "robot renew a")["expires_at_unix_ms"],
        0
    );
    admin(&registry, "robot renew a --expires 1h").expect_exit(0);
    let output = admin(&registry, "robot rotate a --overlap 24h --expires 9d").expect_exit(0);
    assert!(output.stderr.contains("before the overlap"), "{output:?}");
}

#[test]
fn a_robot_with_a_role_uses_the_command_line_within_that_role() {
    let registry = start();
    auth::user(&registry, "root")
        .repository("shop/web")
        .push_image("v1", 1);
    let created = admin_json(&registry, "robot create shop+ci --grant shop/**:pull");
    let (ci, address) = (Operator::new(), registry.admin_address());
    let log_in = || {
        let secret = created["secret"].as_str().expect("a secret");
        ci.login_with(&format!("http://{address} -u robot+shop+ci"), secret)
    };
    log_in().expect_failure(7, &["a role in a project"]);

    let bank = |role| {
        let members = format!(
            "members: [{{user: boris, role: owner}}, {{user: robot+shop+ci, role: {role}}}]"
        );
        project("bank", &members)
    };
    apply(&registry, &bank("developer"), "").expect_exit(0);
    log_in().expect_exit(0);
    ci.run("image copy shop/web:v1 bank/web").expect_exit(0);
    ci.run("get project bank").expect_exit(0);
    ci.run("get project shop").expect_exit(5);
    for refused in [
        "image copy shop/web:v1 shop/other",
        "image delete bank/web:v1",
        "robot create bank+own --grant bank/**:push",
        "audit list --repository bank/**",
        "cluster status",
    ] {
        ci.run(refused).expect_exit(7);
    }
    apply_as(&ci, &bank("maintainer"), "").expect_exit(7);
}
