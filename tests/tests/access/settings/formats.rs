//! The formats for deployment tools report tags, in a form that each tool accepts.

use roadstead_tests::cli::run_cli;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::{Value, json};

use super::receivers::{HARBOR, TOKEN, accepted, image_updater_cloudevents};
use super::scenario::{INVALID, apply, private, push, refuse, start, user, with};

fn hook(name: &str, format: &str, receiver: &Receiver) -> Value {
    json!({
        "kind": "Webhook", "name": name, "format": format,
        "url": format!("{}?type={format}", receiver.url()),
        "headers": { "Authorization": [TOKEN] }, "secret": TOKEN,
    })
}

fn column(bodies: &[Value], pointer: &str) -> Value {
    bodies.iter().map(|it| json!(it.pointer(pointer))).collect()
}

#[test]
fn deployment_tools_accept_one_event_for_each_tag() {
    let registry = start(private().variable("REGISTRY_HTTP_HOST", "http://localhost:{port}"));
    let host = registry.address().replace("127.0.0.1", "localhost");
    let tools = HARBOR.map(|(name, check)| (name, Receiver::checking(check)));
    let cloud = Receiver::checking(image_updater_cloudevents);
    let mut hooks = Vec::from_iter(tools.iter().map(|(name, it)| hook(name, "harbor", it)));
    hooks.push(hook("cloud", "cloudevents", &cloud));
    apply(&registry, json!(hooks));

    // An index with its platform, signatures in both forms, a repeated push, a pull and a delete.
    let root = user(&registry, "root");
    let app = root.repository("shop/eu/app");
    let platform = fixture::index(&[]);
    app.push_blob(b"layer");
    app.put_manifest(platform.digest(), &platform).expect(201);
    let index = fixture::index(&[platform.descriptor()]);
    let attached = index.digest().as_str().replace(':', "-");
    for tag in ["v1", "latest", "v1"] {
        app.put_manifest(tag, &index).expect(201);
    }
    push(&root, "shop/eu/app", &format!("{attached}.sig"));
    push(&root, "shop/eu/app", &attached);
    app.get_manifest("v1").expect(200);
    app.delete_manifest("latest").expect(202);
    push(&root, "flat", "last");

    for (name, receiver) in &tools {
        let bodies = accepted(receiver, 3);
        let expected = ["shop/eu/app:v1", "shop/eu/app:latest", "flat:last"];
        assert_eq!(
            column(&bodies, "/event_data/resources/0/resource_url"),
            json!(expected.map(|it| format!("{host}/{it}"))),
            "{name}"
        );
        run_cli(&registry, &["webhook", "test", name]).expect_exit(0);
    }
    let first = &accepted(&tools[0].1, 1)[0];
    assert_eq!(first["operator"], "root");
    let data = &first["event_data"];
    assert_eq!(data["resources"][0]["digest"], index.digest().as_str());
    assert_eq!(
        data["repository"],
        json!({ "namespace": "shop", "name": "eu/app", "repo_full_name": "shop/eu/app" })
    );

    let bodies = accepted(&cloud, 3);
    assert_eq!(
        column(&bodies, "/data/tag"),
        json!(["v1", "latest", "last"])
    );
    assert_eq!(bodies[0]["subject"], "shop/eu/app:v1");
    assert_ne!(bodies[0]["id"], bodies[1]["id"]);
    run_cli(&registry, &["webhook", "test", "cloud"]).expect_exit(0);
}

#[test]
fn an_endpoint_of_the_file_gets_the_other_actions_that_it_lists() {
    let [harbor, cloud] = [200; 2].map(Receiver::start);
    let actions = ["push", "delete"];
    let endpoints = json!([
        { "name": "harbor", "url": harbor.url(), "format": "harbor", "actions": actions },
        { "name": "cloud", "url": cloud.url(), "format": "cloudevents", "actions": actions },
    ]);
    let setup = Setup::default().with("notifications", &format!("endpoints: {endpoints}"));
    let registry = Registry::start(setup);
    let app = registry.repository("app");
    let (first, second) = (app.push_image("v1", 1), app.push_image("v1", 2));
    let digests = [&first, &second, &second].map(|it| it.manifest.digest().as_str().to_owned());
    app.delete_manifest(&digests[1]).expect(202);

    let bodies = accepted(&harbor, 3);
    assert_eq!(
        column(&bodies, "/type"),
        json!(["PUSH_ARTIFACT", "PUSH_ARTIFACT", "DELETE_ARTIFACT"])
    );
    // Without `http.host`, the registry has the name that the client used.
    assert_eq!(
        bodies[0]["event_data"]["resources"][0]["resource_url"],
        format!("{}/app:v1", registry.address())
    );
    let bodies = accepted(&cloud, 3);
    assert_eq!(bodies[2]["type"], "roadstead.tag.deleted");
    assert_eq!(column(&bodies, "/data/digest"), json!(digests));
    assert_eq!(
        column(&bodies, "/data/previous_digest"),
        json!([null, digests[0], null])
    );
    registry.wait_for_log(&["set http.host"]);
}

#[test]
fn a_format_is_validated() {
    let registry = start(Setup::default());
    let receiver = Receiver::start(200);
    let valid = hook("ci", "harbor", &receiver);
    for (keys, word) in [
        (json!({ "format": "discord" }), "cloudevents"),
        (json!({ "actions": ["scan.finished"] }), "cannot send"),
        (json!({ "format": "slack", "actions": ["mount"] }), "mount"),
    ] {
        refuse(&registry, with(&valid, keys), INVALID, &[word]);
    }
    apply(&registry, with(&valid, json!({ "format": null })));
}
