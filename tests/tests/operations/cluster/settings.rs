//! SIGHUP, and settings that differ between members.

use std::fs;

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup};
use rustix::process::Signal;
use serde_json::{Value, json};

fn configuration(node: &Registry) -> String {
    fs::read_to_string(node.config()).expect("the configuration exists")
}

fn status(node: &Registry) -> Value {
    run_cli_json(node, &["cluster", "status"])
}

#[test]
fn sighup_applies_what_it_can_and_names_the_rest() {
    let registry = Registry::start(Setup::default());
    let original = configuration(&registry);
    let changes = "log: {level: debug}\ngc: {grace: 7h}\ncatalog: {maxentries: 1}\n";
    registry.write_config(&format!("{original}{changes}"));
    registry.signal(Signal::HUP);
    registry.wait_for_log(&["configuration reloaded", "gc.grace, log.level"]);
    let pending = registry.wait_for_log(&["need a restart", "catalog.maxentries"]);
    assert!(!pending.contains("gc.grace"), "{pending}");
    let own = status(&registry)["members"][0]["status"].clone();
    assert_eq!(own["pending_restart"], json!(["catalog.maxentries"]));
    let collection = run_cli_json(&registry, &["gc", "status"]).to_string();
    assert!(collection.contains("25200000"), "{collection}");
    registry.repository("a/b").push_image("t", 1);

    registry.write_config("version: 0.1\nlog: {level: hunter2}\n");
    registry.signal(Signal::HUP);
    registry.wait_for_log(&["DEBUG", "reloading the configuration"]);
    registry.wait_for_log(&["keeping the previous configuration", "log.level"]);
    let warnings = status(&registry)["warnings"].to_string();
    assert!(warnings.contains("failed to reload configuration"));
    assert!(!warnings.contains("hunter2"), "{warnings}");
    registry.repository("a/b").get_manifest("t").expect(200);

    registry.write_config(&original);
    registry.signal(Signal::HUP);
    until("the warnings are gone", LONG, || {
        (status(&registry)["warnings"] == json!([])).then_some(())
    });
}

#[test]
fn sighup_does_not_stop_a_node_that_waits_or_has_no_file() {
    let mut group = Group::prepare(2);
    group.nodes[0].spawn();
    group.nodes[0].wait_for_log(&["waiting for the cluster"]);
    group.nodes[0].signal(Signal::HUP);
    group.nodes[1].spawn();
    group.wait_until_ready();
    group.nodes[0].wait_for_log(&["configuration reloaded"]);

    let mut registry = Registry::start(Setup::without_file());
    registry.signal(Signal::HUP);
    registry.wait_for_log(&["SIGHUP ignored"]);
    assert!(registry.stop().success());
}

#[test]
fn status_shows_differences_without_secrets() {
    let mut group = Group::prepare(2);
    let endpoint = |path: &str, rest: &str| {
        format!(
            "notifications:\n  endpoints:\n  - {{name: hook, disabled: true, \
             url: 'http://127.0.0.1:1/{path}'{rest}}}\n"
        )
    };
    // Spellings of one value, and an explicit default, are no differences.
    let extra = [
        endpoint("hunter2", ", secret: hunter2") + "gc: {grace: 60m, rate: 500}\n",
        endpoint("hunter3", "") + "gc: {grace: 1h}\ntags: {maxtags: 7}\n",
    ];
    for (node, extra) in group.nodes.iter_mut().zip(extra) {
        node.write_config(&(configuration(node) + &extra));
        node.spawn();
    }
    group.wait_until_ready();
    let ids = [0, 1].map(|node| group.id(node).parse::<u64>().unwrap());
    let value = |status: &Value, setting: &str, node: usize| {
        let mut all = status["differences"].as_array()?.iter();
        let mut values = all.find(|it| it["setting"] == setting)?["values"]
            .as_array()?
            .iter();
        let found = values.find(|it| it["nodes"] == json!([ids[node]]))?;
        found["value"].as_str().map(str::to_owned)
    };
    let found = status(&group.nodes[0]);
    assert_eq!(found["differences"].as_array().unwrap().len(), 3, "{found}");
    let (secret, url) = (
        "notifications.endpoints[0].secret",
        "notifications.endpoints[0].url",
    );
    assert_eq!(value(&found, secret, 0).unwrap(), "(set)");
    assert!(value(&found, url, 0).unwrap().starts_with("(variant "));
    assert_eq!(value(&found, "tags.maxtags", 0).unwrap(), "(default)");
    assert_eq!(value(&found, "tags.maxtags", 1).unwrap(), "7");
    let table = run_cli(&group.nodes[1], &["cluster", "status"]).expect_exit(0);
    let shown = table.stdout + &found.to_string();
    assert!(shown.contains(&format!("7 on node {}", ids[1])), "{shown}");
    assert!(!shown.contains("hunter"), "{shown}");

    let node = &group.nodes[1];
    node.write_config(&configuration(node).replace("grace: 1h", "grace: 2h"));
    node.signal(Signal::HUP);
    until("the reloaded value is compared", LONG, || {
        value(&status(&group.nodes[0]), "gc.grace", 1).filter(|it| it.starts_with("2h"))
    });
}

#[test]
fn access_rules_are_compared_as_they_are_reloaded() {
    let mut group = Group::prepare(2);
    let users = group.directory().join("htpasswd");
    fs::write(&users, "").unwrap();
    let access = format!(
        "auth:\n  htpasswd: {{realm: test, path: {}}}\naccess:\n  rules:\n  \
         - {{repositories: [public/**], actions: [pull], anonymous: true}}\n",
        users.display()
    );
    for node in &mut group.nodes {
        node.write_config(&(configuration(node) + &access));
        node.spawn();
    }
    group.wait_until_ready();
    let node = &group.nodes[1];
    assert_eq!(status(node)["differences"], json!([]));
    node.write_config(&configuration(node).replace("public/**", "other/**"));
    until("the rules differ", LONG, || {
        (status(node)["differences"][0]["setting"] == "access.rules").then_some(())
    });
    node.signal(Signal::HUP);
    node.wait_for_log(&["configuration reloaded"]);
    assert_eq!(status(node)["warnings"], json!([]));
}

#[test]
fn htpasswd_users_are_compared_regardless_of_salts_and_order() {
    let write_users = |node: &Registry, names: [&str; 2]| {
        let path = node.directory().join("htpasswd");
        let entries = names.map(|name| format!("{name}:{}\n", bcrypt::hash("secret", 4).unwrap()));
        fs::write(&path, entries.concat()).unwrap();
        path.display().to_string()
    };
    let mut group = Group::prepare(2);
    for (node, name) in group.nodes.iter_mut().zip(["bob", "removed"]) {
        let path = write_users(node, ["alice", name]);
        let auth = format!("auth:\n  htpasswd: {{realm: test, path: {path}}}\n");
        node.write_config(&(configuration(node) + &auth));
        node.spawn();
    }
    group.wait_until_ready();
    let node = &group.nodes[0];
    let difference = until("the users differ", LONG, || {
        status(node)["differences"].get(0).cloned()
    });
    assert_eq!(difference["setting"], "auth.htpasswd (user names)");
    assert_eq!(difference["values"][0]["value"], "(variant 1)");
    assert_eq!(difference["values"][1]["value"], "(variant 2)");

    write_users(&group.nodes[1], ["bob", "alice"]);
    until("the users are the same", LONG, || {
        (status(node)["differences"] == json!([])).then_some(())
    });

    let about_hashes = || {
        let mut conditions = status(node)["conditions"].as_array()?.clone();
        conditions.retain(|condition| condition.to_string().contains("password hashes"));
        conditions.pop()
    };
    let warning = until("the hashes differ", LONG, about_hashes).to_string();
    for text in ["warning", "(variant 2)", "copy the htpasswd file"] {
        assert!(warning.contains(text), "{warning}");
    }
    let file_of = |member: &Registry| member.directory().join("htpasswd");
    fs::copy(file_of(node), file_of(&group.nodes[1])).unwrap();
    until("the hashes are the same", LONG, || {
        about_hashes().is_none().then_some(())
    });
}
