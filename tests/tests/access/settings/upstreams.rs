//! Upstreams that come and go, and the pushed images around them.

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::cli::run_cli;
use roadstead_tests::client::Image;
use roadstead_tests::tree::Tree;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, process};
use serde_json::{Value, json};

use super::scenario::{
    PASSWORD, REFUSED, apply, cluster, delete, eventually, has, private, refuse, start, url, user,
    with, write,
};

fn upstream(name: &str, origin: &Registry) -> Value {
    json!({ "kind": "Upstream", "name": name, "remoteurl": url(origin) })
}

#[test]
fn every_node_follows_a_change_at_once() {
    let (group, first, second) = (
        cluster(),
        Registry::start(Setup::default()),
        start(private()),
    );
    let old = first.repository("app").push_image("v1", 1);
    let new = user(&second, "root").repository("app").push_image("v1", 2);
    let check = |image: &Image| {
        for node in 0..3 {
            let app = group.client(node).repository("hub/app");
            // A slow upstream makes the cache serve its earlier value, with a warning.
            let confirmed = until("the upstream confirms the tag", LONG, || {
                Some(app.get_manifest("v1")).filter(|it| !it.headers.contains_key("warning"))
            });
            assert_eq!(confirmed.expect(200).body, image.manifest.bytes());
            assert_pulls(&app, image.manifest.digest().as_str(), image);
        }
    };
    apply(
        &group.nodes[0],
        with(&upstream("hub", &first), json!({ "tagttl": "1h" })),
    );
    check(&old);
    let path = format!("manifests/v1?ns={}", first.address());
    group
        .client(1)
        .repository("app")
        .request("GET", &path)
        .send()
        .expect(200);
    group
        .client(2)
        .repository("hub/app")
        .request("POST", "blobs/uploads/")
        .send()
        .expect(405);

    let login = json!({ "username": "root", "password": PASSWORD, "tagttl": "1h" });
    apply(&group.nodes[1], with(&upstream("hub", &second), login));
    check(&new);

    delete(&group.nodes[2], "upstream", "hub");
    user(&second, "root").repository("app").push_image("v2", 3);
    check(&new);
    for node in 0..3 {
        assert!(!has(&group.client(node), "hub/app", "v2"));
        group.client(node).repository("hub/own").push_image("v1", 4);
    }
    group.check_convergence(LONG).unwrap();
}

#[test]
fn pushed_images_are_never_shadowed_or_evicted() {
    let origin = Registry::start(Setup::default());
    let local_names = "REGISTRY_PROXY_LOCALREPOSITORIES";
    let mut registry = start(Setup::default().variable(local_names, "[hub/local]"));
    let hub = with(&upstream("hub", &origin), json!({ "ttl": "1ms" }));
    let (app, local) = (
        registry.repository("hub/app"),
        registry.repository("hub/local"),
    );
    let (pushed, kept) = (app.push_image("v1", 1), local.push_image("v1", 2));
    registry.repository("hub-2/app").push_image("v1", 1);
    refuse(&registry, &hub, REFUSED, &["hub/app has pushed images"]);

    run_cli(&registry, &["image", "delete", "hub/app:v1", "--yes"]).expect_exit(0);
    refuse(
        &registry,
        &hub,
        REFUSED,
        &["hub/app has pushed images in the trash"],
    );
    run_cli(&registry, &["trash", "restore", "hub/app:v1"]).expect_exit(0);

    // A change of the file can still put a pushed image below an upstream.
    registry.variable(local_names, "[hub/local, hub/app]");
    registry.restart();
    apply(&registry, &hub);
    registry.variable(local_names, "[hub/local]");
    registry.restart();
    let [app, local] = ["hub/app", "hub/local"].map(|name| registry.repository(name));
    origin.repository("app").push_image("v1", 3);
    origin.repository("app").push_image("v2", 4);
    assert_pulls(&app, "v1", &pushed);
    eventually("the cache serves v2", || {
        app.get_manifest("v2").status == 200
    });
    eventually("v2 is evicted", || {
        let listed = run_cli(&registry, &["image", "list", "hub/app"]).expect_exit(0);
        !listed.stdout.contains("v2")
    });
    assert_pulls(&app, "v1", &pushed);
    assert_pulls(&local, "v1", &kept);
}

#[test]
fn no_upstream_moves_a_tag_that_was_pushed_to_distribution() {
    let origin = Registry::start(Setup::default());
    let mut registry = Registry::start(Setup::default());
    let tree = Tree::under(&registry.data());
    let images = ["team/web", "hub/team/web"].map(|name| (name, tree.image(name, "v1", 1)));
    run_cli(&registry, &["import"]).expect_exit(0);
    origin.repository("team/web").push_image("v1", 2);
    let fetched = origin.repository("team/web").push_image("v2", 3);
    registry.variable("REGISTRY_PROXY_REMOTEURL", &url(&origin));
    registry.variable("REGISTRY_PROXY_NAMESPACES", "[]");
    registry.variable("REGISTRY_PROXY_UPSTREAMS_0_PREFIX", "hub");
    registry.variable("REGISTRY_PROXY_UPSTREAMS_0_REMOTEURL", &url(&origin));
    registry.restart();
    for (name, image) in images {
        assert_pulls(&registry.repository(name), "v2", &fetched);
        assert_pulls(&registry.repository(name), "v1", &image);
    }
}

#[test]
fn an_upstream_of_the_file_moves_every_tag_that_was_not_pushed() {
    let origin = Registry::start(Setup::default());
    let mut registry = Registry::start(Setup::default());
    std::fs::write(registry.data().join("scheduler-state.json"), "{}").unwrap();
    Tree::under(&registry.data()).image("app", "adopted", 1);
    run_cli(&registry, &["import"]).expect_exit(0);
    let pushed = registry.repository("app").push_image("pushed", 2);
    registry.variable("REGISTRY_PROXY_REMOTEURL", &url(&origin));
    registry.restart();
    let app = registry.repository("app");
    let follows = |tag: &str, seed: u64| {
        let image = origin.repository("app").push_image(tag, seed);
        eventually("the tag follows the upstream", || {
            app.get_manifest(tag).body == image.manifest.bytes()
        });
    };
    // These tags name the pushed image for a while.
    for tag in ["adopted", "fetched"] {
        follows(tag, 2);
        follows(tag, 3);
    }
    origin.repository("app").push_image("pushed", 3);
    assert_pulls(&app, "pushed", &pushed);
    run_cli(&registry, &["image", "delete", "app:pushed", "--yes"]).expect_exit(0);
    follows("pushed", 3);
}

#[test]
fn a_deleted_upstream_leaves_images_that_a_push_completes() {
    let (origin, registry) = (Registry::start(Setup::default()), start(Setup::default()));
    let image = origin.repository("app").push_image("v1", 1);
    let app = registry.repository("hub/app");
    for _ in 0..2 {
        apply(&registry, upstream("hub", &origin));
        app.get_manifest("v1").expect(200);
        let digest = image.manifest.digest().to_string();
        let retagged = run_cli(&registry, &["tag", "restore", "hub/app:v2", &digest]);
        assert!(
            retagged.stderr.contains("pull-through cache"),
            "{retagged:?}"
        );
        delete(&registry, "upstream", "hub");
    }
    // Such a client would otherwise skip the layers that the cache never fetched.
    let probe = || {
        app.request("HEAD", "manifests/v1")
            .header("user-agent", "go-containerregistry")
            .send()
    };
    probe().expect(404);
    app.push_image("v1", 1);
    probe().expect(200);
    assert_pulls(&app, "v1", &image);
    refuse(
        &registry,
        upstream("hub", &origin),
        REFUSED,
        &["has pushed images"],
    );
}

#[test]
fn upstreams_do_not_overlap_and_can_be_tested_before_they_are_applied() {
    let origin = Registry::start(Setup::default());
    origin.repository("app").push_image("v1", 1);
    let in_file = format!(
        "upstreams: [{{prefix: file, remoteurl: '{}', namespaces: []}}]",
        url(&origin)
    );
    let registry = start(Setup::default().with("proxy", &in_file));
    let hub = upstream("hub", &origin);
    let below = |name| with(&upstream(name, &origin), json!({ "namespaces": [] }));
    refuse(
        &registry,
        below("file/sub"),
        REFUSED,
        &["overlaps", "file/"],
    );
    refuse(
        &registry,
        json!([hub, below("hub/sub")]),
        REFUSED,
        &["overlaps"],
    );

    let file = write(&registry, "hub.json", &hub.to_string());
    let tested = process::command()
        .args(["upstream", "test", "hub", "--file", &file])
        .output();
    assert!(tested.as_ref().unwrap().status.success(), "{tested:?}");
    apply(&registry, &hub);
    refuse(
        &registry,
        upstream("twin", &origin),
        REFUSED,
        &["two upstreams serve the namespace"],
    );
    assert!(has(&registry.client(), "file/app", "v1") && has(&registry.client(), "hub/app", "v1"));
}
