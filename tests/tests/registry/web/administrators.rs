//! The group that administers a setup from `roadstead init`.

use std::fs;
use std::path::Path;

use roadstead_tests::cli::run_cli;
use roadstead_tests::process::{self, free_port};
use roadstead_tests::visitor::{Visitor, text};
use roadstead_tests::{Client, Registry, Setup};
use serde_json::json;

use super::fixture::{api, basic, user, with_users};
use super::teams::{self, edit, put, sign_in};
use crate::operations::upkeep::init::spawn;
use crate::operations::upkeep::scenario::{eventually, run_in};

const FORM: &str = "/ui/admin/groups?edit=roadstead-admins";
const GROUP: &str = "groups/roadstead-admins";

fn start() -> Registry {
    let access = "\
rules: [{repositories: ['**'], actions: [admin], users: [admin], groups: [roadstead-admins]}]
roles: {operator: {users: [operator]}}
projects: {creators: {users: [owner]}}";
    with_users(Setup::default().with("access", access))
}

#[test]
fn a_new_setup_gets_and_loses_an_administrator_in_the_ui() {
    let temporary = tempfile::tempdir().unwrap();
    let (root, [port, admin_port]) = (temporary.path(), [(); 2].map(|()| free_port()));
    let init = format!("init setup --local --port {port} --admin-port {admin_port}");
    assert!(
        run_in(root, &init)
            .expect_exit(0)
            .stdout
            .contains("Scanning is not set up")
    );
    let mut serve = process::command();
    serve.arg("serve").arg(root.join("setup/config.yml"));
    let _node = spawn(&mut serve, &root.join("log"));
    let client = Client::new(&format!("127.0.0.1:{port}"));
    eventually("the node is ready", || client.is_ready());
    let browser = |name: &str, password: &str| {
        let (client, cookies) = (client.clone(), Default::default());
        let mut visitor = Visitor { client, cookies };
        visitor.sign_in(name, password).expect(303);
        visitor
    };
    let password = fs::read_to_string(root.join("setup/admin-password")).unwrap();
    let mut admin = browser("admin", password.trim());
    assert!(text(&admin.get("/ui/admin")).contains("Scanning is not set up"));
    assert!(text(&admin.get("/ui/admin/users")).contains(FORM));
    assert!(text(&admin.get("/ui/admin/groups")).contains("Edit roadstead-admins"));

    let fields = [("name", "dana"), ("password", "her password")];
    edit(&mut admin, "/ui/admin/users", &fields).expect(303);
    let mut dana = browser("dana", "her password");
    dana.get("/ui/admin").expect(403);
    edit(&mut admin, FORM, &[("members", "dana")]).expect(303);
    dana.get("/ui/admin/users").expect(200);

    // The administrator of the file is the way back in.
    let confirmation = [("confirm", "admin")];
    dana.submit("/ui/admin/users?delete=admin", &confirmation)
        .expect(409);
    let confirmation = [("confirm", "roadstead-admins")];
    let deleted = dana.submit("/ui/admin/groups?delete=roadstead-admins", &confirmation);
    dana.get("/ui/admin").expect(403);
    assert!(text(&admin.get(deleted.header("location"))).contains("The group was deleted."));
    edit(&mut admin, FORM, &[("members", "dana")]).expect(303);
    dana.get("/ui/admin").expect(200);
}

#[test]
fn only_an_administrator_creates_or_fills_the_group() {
    let registry = start();
    let (admin, owner) = (user(&registry, "admin"), user(&registry, "owner"));
    put(&owner, "projects/shop", &json!({})).expect(201);
    put(&owner, "projects/roadstead-admins", &json!({})).expect(201);
    let file = registry.directory().join("team.yml");
    fs::write(
        &file,
        "{kind: Group, name: roadstead-admins, members: [owner]}",
    )
    .unwrap();
    let as_team = ["apply", "--as-team", "shop", "-f", &file.to_string_lossy()];
    for (version, status) in [("0", 201), ("1", 200)] {
        for name in ["owner", "operator"] {
            put(&user(&registry, name), GROUP, &json!({ "members": [name] })).expect(403);
            let fields = [("version", version), ("members", name)];
            sign_in(&registry, name).submit(FORM, &fields).expect(403);
        }
        assert!(
            run_cli(&registry, &as_team)
                .stderr
                .contains("managing groups")
        );
        owner.get("/ui/admin").expect(403);
        put(&admin, GROUP, &json!({ "members": ["reader"] })).expect(status);
    }
    user(&registry, "reader")
        .repository("any/app")
        .push_image("1", 1);
}

#[test]
fn a_name_without_an_account_never_enters_the_group() {
    let registry = start();
    let (admin, mut browser) = (user(&registry, "admin"), sign_in(&registry, "admin"));
    for name in [
        "dana",
        "oidc:dana",
        "ldap:dana",
        "cert:dana",
        "workload:ci:dana",
        "*",
        "robot+ci",
    ] {
        let members = format!("reader\n{name}");
        edit(&mut browser, FORM, &[("members", &members)]).expect(400);
    }
    admin.get(&format!("/api/v1/{GROUP}")).expect(404);

    let file = registry.directory().join("accounts.yml");
    let documents = "{kind: User, name: erin, password: her password}\n---\n\
                     {kind: Group, name: roadstead-admins, members: [erin, dana, 'oidc:dana']}";
    fs::write(&file, documents).unwrap();
    let applied = run_cli(&registry, &["apply", "-f", &file.to_string_lossy()]);
    assert!(
        applied.stderr.contains("`oidc:dana` has no account"),
        "{}",
        applied.stderr
    );
    assert_eq!(api(&admin, GROUP)["members"], json!(["erin"]));
    basic(&registry, "erin", "her password")
        .get("/ui/admin")
        .expect(200);
}

#[test]
fn the_name_gives_nothing_to_an_existing_registry() {
    let registry = teams::start();
    let mut admin = sign_in(&registry, "admin");
    assert!(!text(&admin.get("/ui/admin/groups")).contains("roadstead-admins"));
    let members = json!({ "members": ["reader", "oidc:dana"] });
    put(&user(&registry, "admin"), GROUP, &members).expect(201);
    user(&registry, "reader").get("/ui/admin").expect(403);
}

#[test]
fn an_update_does_not_change_who_administers() {
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path();
    run_in(root, "init . --host a.test").expect_exit(0);
    let read = |name: &str| fs::read_to_string(root.join(name)).unwrap();
    let remove_group = |file: &Path| {
        let old = fs::read_to_string(file).unwrap();
        assert!(old.contains("groups: [roadstead-admins]"), "{old}");
        fs::write(file, old.replace("groups: [roadstead-admins]", "")).unwrap();
    };
    let config = "nodes/a.test/config.yml";
    assert!(read(config).contains("roadstead-admins"));
    let first = read(config);
    remove_group(&root.join("setup.yml"));
    run_in(root, "init . --update").expect_exit(0);
    assert!(!read(config).contains("roadstead-admins"));

    // Release 0.5 wrote no description, and no group.
    fs::write(root.join(config), first).unwrap();
    remove_group(&root.join(config));
    for name in ["setup.yml", ".checksums.json"] {
        fs::remove_file(root.join(name)).unwrap();
    }
    for _ in 0..2 {
        run_in(root, "init . --update").expect_exit(0);
        assert!(!(read("setup.yml") + &read(config)).contains("roadstead-admins"));
    }
}

#[test]
fn the_command_line_fills_the_group_before_it_is_stored_and_after_its_deletion() {
    let registry = start();
    for _ in 0..2 {
        let add = ["group", "add-member", "roadstead-admins", "reader"];
        run_cli(&registry, &add).expect_exit(0);
        user(&registry, "reader").get("/ui/admin").expect(200);
        run_cli(&registry, &["group", "delete", "roadstead-admins"]).expect_exit(0);
        user(&registry, "reader").get("/ui/admin").expect(403);
    }
}
