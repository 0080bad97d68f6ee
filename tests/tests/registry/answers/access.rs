//! Who has access, and would this request succeed?

use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::{PASSWORD, basic};
use crate::access::projects::fixture as projects;
use crate::access::projects::fixture::{
    admin, admin_json, apply, apply_policy, login, project, robot_header,
};
use crate::exchange::mirror::scenario::eventually;
use crate::registry::web::fixture::page;

const ACCESS: &str = "\
groups: {staff: [reader, writer]}
roles: {admin: {users: [cleaner]}}
rules:
  - {repositories: ['**'], actions: [admin], users: [root]}
  - {repositories: [secret/**, shop/app], actions: [push], users: [writer, gone], groups: [staff]}
  - {repositories: [shared/*], actions: [push], users: ['*']}
  - {repositories: [shared/docs], actions: [pull], anonymous: true}";

const USERS: [&str; 12] = [
    "root", "reader", "writer", "cleaner", "outsider", "gone", "gus", "dev", "mia", "olga", "sid",
    "boris",
];

fn start() -> Registry {
    let setup = Setup::default().variable("REGISTRY_STORAGE_DELETE_ENABLED", "true");
    let registry = auth::start(setup.with("access", ACCESS));
    apply(&registry, &projects::documents(), "").expect_exit(0);
    registry
}

fn holders(list: &Value) -> &[Value] {
    list["holders"].as_array().expect("a list")
}

/// Each source as `WHO (STATUS): DESCRIPTION`.
fn lines(list: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut lines = Vec::new();
    for holder in holders(list) {
        let who = holder["name"].as_str().or(holder["kind"].as_str());
        let (who, status) = (who.expect("a kind"), text(&holder["status"]));
        for source in holder["sources"].as_array().expect("a list") {
            lines.push(format!(
                "{who} ({status}): {}",
                text(&source["description"])
            ));
        }
    }
    lines
}

/// Whether a list says that a client has the right. An anonymous one has no name.
fn admits(list: &Value, name: &str) -> bool {
    let is_user = USERS.contains(&name);
    holders(list).iter().any(|holder| {
        holder["kind"] == "everyone"
            || holder["kind"] == "all_users" && is_user
            || holder["name"] == name && holder["status"] == "active"
    })
}

/// Sends a request that needs the right, and changes nothing.
fn is_let_in(registry: &Registry, header: &str, action: &str, repository: &str) -> bool {
    let (method, path) = match action {
        "pull" => ("GET", "tags/list"),
        "push" => ("POST", "blobs/uploads/"),
        _ => ("DELETE", "manifests/absent"),
    };
    let client = match header {
        "" => registry.client(),
        header => auth::client(registry, header),
    };
    let path = format!("/v2/{repository}/{path}");
    let status = client.request(method, &path).send().status;
    assert!([200, 202, 401, 403, 404].contains(&status), "{status}");
    ![401, 403].contains(&status)
}

#[test]
fn the_list_agrees_with_every_real_request() {
    let registry = start();
    let mut clients = vec![(String::new(), String::new())];
    let users = USERS.into_iter().filter(|name| *name != "gone");
    clients.extend(users.map(|name| (name.to_owned(), basic(name, PASSWORD))));
    for arguments in ["ci --grant shop/*:push", "bank+sync --grant bank/**:pull"] {
        let robot = admin_json(&registry, &format!("robot create {arguments}"));
        let name = robot["username"].as_str().unwrap();
        clients.push((name.to_owned(), robot_header(&robot)));
    }
    let members =
        "members: [{user: robot+bank+sync, role: maintainer}, {group: staff, role: guest}]";
    let documents = project("shop/sdk", &format!("visibility: internal\n{members}"))
        + &project("open", "visibility: public")
        + &project("open/embargo", "members: [{user: gus, role: developer}]");
    apply(&registry, &documents, "").expect_exit(0);
    let mut kinds = BTreeSet::new();
    for repository in [
        "shop/app",
        "shop/sdk/go",
        "bank/app",
        "open/app",
        "open/embargo/app",
        "shared/docs",
        "elsewhere",
    ] {
        for action in ["pull", "push", "delete"] {
            let list = admin_json(
                &registry,
                &format!("access list {repository} --action {action}"),
            );
            for (name, header) in &clients {
                assert_eq!(
                    admits(&list, name),
                    is_let_in(&registry, header, action, repository),
                    "{name} {action} {repository}: {list}"
                );
            }
            let is_named = |holder: &Value| holder["name"].is_string();
            assert_eq!(list["is_complete"], holders(&list).iter().all(is_named));
            kinds.extend(holders(&list).iter().map(|it| it["kind"].to_string()));
        }
    }
    assert_eq!(kinds.len(), 4, "{kinds:?}");
}

#[test]
fn the_list_names_every_source_and_marks_accounts_that_cannot_log_in() {
    let registry = start();
    admin_json(&registry, "robot create ci --grant shop/*:push");
    admin_json(&registry, "robot create old --grant **:push --expires 1m");
    admin_json(&registry, "robot create puller --grant shop/*:pull");
    let disabled = projects::user("mia", PASSWORD)
        + "disabled: true\n---\nkind: Robot\nname: paused\ndisabled: true\n\
           grants: [{repository: shop/app, actions: [push]}]\n";
    apply(&registry, &disabled, "").expect_exit(0);
    let list = || lines(&admin_json(&registry, "access list shop/app"));
    registry.advance_clock(Duration::from_mins(2));
    eventually("the robot has expired", || {
        list().iter().any(|line| line.contains("(expired)"))
    });
    let expected = [
        "dev (active): developer of project shop, through group shop-devs",
        "gone (missing): access rule for shop/app",
        "mia (disabled): maintainer of project shop",
        "olga (active): owner of project shop",
        "reader (active): access rule for shop/app, through group staff",
        "root (active): access rule for **",
        "writer (active): access rule for shop/app",
        "writer (active): access rule for shop/app, through group staff",
        "robot+ci (active): robot's grant for shop/*",
        "robot+old (expired): robot's grant for **",
        "robot+paused (disabled): robot's grant for shop/app",
    ];
    assert_eq!(list(), expected);

    let table = login(&registry, "olga").run("access list shop/app");
    let table = table.expect_exit(0).stdout;
    let owner = auth::user(&registry, "olga");
    let html = page(&owner, "/ui/p/shop?tab=access&repository=shop/app");
    for text in [&table, &html] {
        for part in [
            "robot+old",
            "expired",
            "no such account",
            "through group staff",
            "cleaner",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(
            !text.contains("secret/") && !text.contains("access.rules"),
            "{text}"
        );
    }
}

#[test]
fn an_owner_sees_who_has_access_through_another_project_but_not_its_roles() {
    let registry = start();
    let inner = project("shop/sdk", "members: [{user: boris, role: owner}]");
    apply(&registry, &inner, "").expect_exit(0);
    let boris = login(&registry, "boris");
    let output = boris
        .run("access list shop/sdk/go --output json")
        .expect_exit(0);
    let found = lines(&serde_json::from_str(&output.stdout).unwrap());
    for line in [
        "boris (active): owner of project shop/sdk",
        "sid (active): role in another project",
    ] {
        assert!(found.iter().any(|it| it == line), "{found:?}");
    }
    for (name, repository) in [
        ("boris", "shop/app"),
        ("mia", "shop/app"),
        ("olga", "secret/app"),
    ] {
        let operator = login(&registry, name);
        operator
            .run(&format!("access list {repository}"))
            .expect_exit(7);
        let project = if name == "boris" { "bank" } else { "shop" };
        let path = format!("/ui/p/{project}?tab=access&repository={repository}");
        auth::user(&registry, name).get(&path).expect(403);
    }
    admin(&registry, "access list Shop").expect_exit(2);
    admin(&registry, "access list shop --action write").expect_exit(2);
    let root = auth::user(&registry, "root");
    root.get("/ui/admin/access?repository=shop&right=write")
        .expect(400);
}

#[test]
fn a_node_without_rules_gives_no_all_clear() {
    let open = Registry::start(Setup::default());
    let list = admin_json(&open, "access list app");
    assert_eq!(
        lines(&list),
        ["everyone (active): the node has no authentication"]
    );
    assert_eq!(list["is_complete"], false);

    let passwords = auth::start(Setup::default());
    admin_json(&passwords, "robot create ci --grant app:push");
    let list = admin_json(&passwords, "access list app");
    let expected = [
        "all_users (active): the node has no access rules",
        "robot+ci (active): robot's grant for app",
    ];
    assert_eq!(lines(&list), expected);
    assert_eq!(list["is_complete"], false);
}

#[test]
fn access_test_with_a_tag_gives_the_answer_of_the_page() {
    let registry = start();
    let root = auth::user(&registry, "root");
    root.repository("shop/app").push_image("1", 1);
    let new = root.repository("shop/new").push_image("1", 2).manifest;
    apply_policy(
        &registry,
        "minimumage: [{repositories: [shop/new], age: 72h, exempt: [mia]}]\n\
         immutability: [{repositories: [shop/app], tags: ['*']}]",
    );
    let by_digest = format!("shop/new:ignored@{}", new.digest());
    for (question, result, reason) in [
        (
            "gus pull shop/app:1",
            json!("allowed"),
            "no rule in the registry's policy",
        ),
        ("gus pull shop/app:2", json!("missing"), "does not exist"),
        ("gus pull shop/new:1", json!("refused"), "a minimumage rule"),
        (
            &format!("gus pull {by_digest}"),
            json!("refused"),
            "a minimumage rule",
        ),
        ("mia pull shop/new:1", json!("allowed"), "maintainer role"),
        ("boris pull shop/app:1", json!(null), "has no such member"),
        (
            "dev push shop/app:1",
            json!("unchangeable"),
            "the tag is immutable",
        ),
        ("dev push shop/app:2", json!("allowed"), "developer role"),
    ] {
        let [user, action, image] = auth::words(question)[..] else {
            panic!("{question}");
        };
        let is_allowed = result == "allowed";
        if action == "pull" {
            let repository = image.split(':').next().unwrap();
            let reference = image.rsplit_once('@').or(image.split_once(':')).unwrap().1;
            let client = auth::user(&registry, user);
            let pulled = client.repository(repository).get_manifest(reference);
            assert_eq!(pulled.status == 200, is_allowed, "{question}");
        }
        let html = page(
            &root,
            &format!("/ui/admin/access?account={user}&action={action}&image={image}"),
        );
        assert!(
            html.contains("The access rule for <code>**</code> does not apply"),
            "{html}"
        );
        assert!(!html.contains("access.rules"), "{html}");
        let command = format!("access test {question}");
        let with_file = format!("{command} --config {}", registry.config().display());
        for command in [command, with_file] {
            let code = if is_allowed { 0 } else { 8 };
            let text = admin(&registry, &command).expect_exit(code).stdout;
            assert!(text.contains(reason), "{command}: {text}");
            let output = admin(&registry, &format!("{command} --output json"));
            let answer: Value = serde_json::from_str(&output.stdout).unwrap();
            assert_eq!(answer["image"]["result"], result, "{command}");
            let verdict = answer["verdict"].as_str().unwrap();
            assert!(
                html.contains(&format!(">{verdict}</h2>")),
                "{command}: {html}"
            );
        }
    }
    admin(&registry, "access test gus pull shop/new").expect_exit(0);
    admin(&registry, "access test gus pull shop/new:").expect_exit(2);
}
