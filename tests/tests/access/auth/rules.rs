//! Access rules across repositories, the token service, and `access test`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::unknown;
use roadstead_tests::tls::Authority;
use roadstead_tests::{Client, Setup};
use serde_json::json;

use super::fixture::{
    RULES, basic, bearer, client, mutual_tls, robot, start, user, with_rules, words,
};

#[test]
fn anonymous_clients_pull_public_repositories_only() {
    let registry = with_rules();
    let root = user(&registry, "root");
    root.repository("public/app").push_image("v1", 1);
    let public = registry.repository("public/app");
    public.get_manifest("v1").expect(200);
    public.delete_manifest("v1").expect(401);
    client(&registry, &basic("root", "wrong"))
        .repository("public/app")
        .get_manifest("v1")
        .expect(401);

    let absent = registry
        .repository("team/app")
        .get_manifest("v1")
        .expect(401);
    root.repository("team/app").push_image("v1", 1);
    assert_eq!(
        registry.repository("team/app").get_manifest("v1").body,
        absent.body
    );
}

#[test]
fn catalog_pages_reveal_nothing_about_hidden_repositories() {
    let registry = with_rules();
    let root = user(&registry, "root");
    for (name, seed) in ["a", "b", "c", "public/1", "q", "r", "team/1", "team/2", "z"]
        .into_iter()
        .zip(1..)
    {
        root.repository(name).push_image("v1", seed);
    }
    let reader = user(&registry, "reader");
    let first = reader.get("/v2/_catalog?n=1");
    assert_eq!(first.json()["repositories"], json!(["public/1"]));
    assert_eq!(
        first.next_page().unwrap(),
        "/v2/_catalog?last=public%2F1&n=1"
    );
    let last = reader.get("/v2/_catalog?last=public%2F1&n=2");
    assert_eq!(last.json()["repositories"], json!(["team/1", "team/2"]));
    assert_eq!(last.next_page(), None);
    let anonymous = client(&registry, &bearer(&registry.client(), "registry:catalog:*"));
    assert_eq!(
        anonymous.get("/v2/_catalog").json()["repositories"],
        json!(["public/1"])
    );
}

#[test]
fn mounts_link_only_readable_blobs() {
    let registry = with_rules();
    let (root, writer) = (user(&registry, "root"), user(&registry, "writer"));
    let blob = root.repository("private").push_blob(b"secret");
    let mount = |client: &Client, to: &str, query: &str| {
        client
            .request("POST", &format!("/v2/{to}/blobs/uploads/?mount={query}"))
            .send()
            .status
    };
    for from in [
        "",
        "&from=private",
        "&from=absent",
        "&from=team/a&from=private",
    ] {
        for digest in [&blob, &unknown(1)] {
            assert_eq!(mount(&writer, "team/a", &format!("{digest}{from}")), 202);
        }
    }
    let target = writer.repository("team/a");
    target.start_upload().put(blob.as_str(), b"").expect(400);
    target.head_blob(&blob).expect(404);

    // The readable copy sorts after many hidden ones.
    for number in 0..12 {
        assert_eq!(
            mount(&root, &format!("private/{number}"), blob.as_str()),
            201
        );
    }
    assert_eq!(
        mount(&root, "public/a", &format!("{blob}&from=private")),
        201
    );
    let narrow = client(&registry, &bearer(&root, "repository:team/a:pull,push"));
    assert_eq!(
        mount(&narrow, "team/a", &format!("{blob}&from=private")),
        401
    );
    assert_eq!(mount(&narrow, "team/a", blob.as_str()), 202);
    assert_eq!(mount(&writer, "team/a", blob.as_str()), 201);
}

#[test]
fn upload_is_unreachable_through_another_repository() {
    let registry = with_rules();
    let mut upload = user(&registry, "root").repository("private").start_upload();
    upload.patch(b"secret").expect(202);
    let digest = roadstead_tests::fixture::digest(b"secret");
    let path = format!(
        "{}?digest={digest}",
        upload.path().replace("private", "team/a")
    );
    let writer = user(&registry, "writer");
    for method in ["GET", "PATCH", "PUT", "DELETE"] {
        writer.request(method, &path).send().expect(404);
    }
    upload.put(digest.as_str(), b"").expect(201);
    writer.request("PUT", &path).send();
    writer.repository("team/a").head_blob(&digest).expect(404);
}

#[test]
fn reloaded_rules_apply_to_issued_tokens() {
    let registry = start(
        Setup::default()
            .with("access", RULES)
            .variable("REGISTRY_ACCESS_GROUPS_DEVELOPERS", "[]"),
    );
    user(&registry, "root")
        .repository("team/app")
        .push_image("v1", 1);
    let reader = client(
        &registry,
        &bearer(&user(&registry, "reader"), "repository:team/app:pull"),
    );
    let clients = [
        reader,
        user(&registry, "outsider"),
        user(&registry, "writer"),
    ];
    let statuses = || {
        clients
            .each_ref()
            .map(|client| client.get("/v2/team/app/tags/list").status)
    };
    let config = fs::read_to_string(registry.config()).unwrap();
    for (broken, error) in [
        (config.replace("[push]", "[psuh]"), "psuh"),
        ("version: 0.1".to_owned(), "access.rules is missing"),
    ] {
        registry.write_config(&broken);
        registry.wait_for_log(&["reload failed", error]);
        assert_eq!(statuses(), [200, 403, 403]);
    }
    registry.write_config(&config.replace("[reader,", "[outsider,"));
    registry.wait_for_log(&["reloaded", "access"]);
    assert_eq!(statuses(), [403, 200, 403]);
}

#[test]
fn a_mistake_in_one_rule_keeps_no_removed_right() {
    let registry = start(Setup::default().with("access", RULES));
    user(&registry, "root")
        .repository("team/app")
        .push_image("v1", 1);
    let statuses = || {
        let users = ["reader", "writer", "root"];
        users.map(|name| user(&registry, name).get("/v2/team/app/tags/list").status)
    };
    assert_eq!(statuses(), [200; 3]);
    let config = fs::read_to_string(registry.config()).unwrap();
    let config = config.replace("[reader,", "[outsider,");
    registry
        .write_config(&config.replace("groups: [developers,", "except: [a], groups: [developers,"));
    registry.wait_for_log(&["reload failed", "except"]);
    assert_eq!(statuses(), [403, 403, 200]);
}

#[test]
fn a_damaged_file_keeps_no_removed_client_ca() {
    let [ca, new] = [(); 2].map(|()| Authority::new());
    let file = ca.file("clients.pem");
    fs::copy(ca.path(), &file).unwrap();
    let tls = format!("clientcas: ['{}']", file.display());
    let registry = start(Setup::default().with_tls(&ca, &tls));
    let connects = |issuer: &Authority| {
        let client = ca.client_as(&registry.address(), &issuer.issue("node", &[]));
        client.request("GET", "/v2/").try_send().is_ok()
    };
    assert!(connects(&ca));
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let valid = fs::read_to_string(new.path()).unwrap();
    fs::write(&file, format!("{damaged}{valid}")).unwrap();
    registry.wait_for_log(&["reload failed", "certificate 1"]);
    assert_eq!([&ca, &new].map(connects), [false, true]);
    fs::write(&file, "").unwrap();
    registry.wait_for_log(&["reload failed", "no PEM certificate"]);
    assert!(!connects(&new));
}

#[test]
fn certificates_are_not_identities_by_default() {
    let ca = Authority::new();
    let registry = start(mutual_tls(&ca));
    ca.client_as(&registry.address(), &ca.issue("root", &[]))
        .get("/v2/")
        .expect(401);
}

#[test]
fn tokens_work_under_a_prefix_and_survive_a_restart() {
    let mut registry = start(
        Setup::default()
            .with("access", RULES)
            .with("http", "prefix: /r/\nrelativeurls: true"),
    );
    let expected = format!(
        r#"Bearer realm="http://{}/r/v2/token",service="roadstead""#,
        registry.address()
    );
    assert_eq!(
        registry.client().get("/r/v2/").header("www-authenticate"),
        expected
    );
    let token = bearer(&user(&registry, "root").with_prefix("/r"), "");
    registry.restart();
    client(&registry, &token).get("/r/v2/").expect(200);
    let key = fs::metadata(registry.metadata().join("token.key")).unwrap();
    assert_eq!(key.permissions().mode() & 0o777, 0o600);
}

#[test]
fn token_requests_are_validated_and_bounded() {
    let registry = with_rules();
    let scopes = |count| {
        (0..count)
            .map(|number| format!("repository:{number:0>255}:pull,push,delete,*+"))
            .collect::<String>()
    };
    client(&registry, &bearer(&user(&registry, "root"), &scopes(64)))
        .get("/v2/")
        .expect(200);
    for (form, status) in [
        ("password&username=root&password=wrong", 401),
        ("password&username=root", 401),
        ("refresh_token&refresh_token=x", 400),
        (&format!("password&scope={}", scopes(65)), 400),
        (&format!("password&padding={}", "x".repeat(33_000)), 400),
    ] {
        registry
            .client()
            .request("POST", "/v2/token")
            .body(format!("grant_type={form}"))
            .send()
            .expect(status);
    }
}

#[test]
fn access_test_explains_decisions() {
    let registry = with_rules();
    robot(&registry, "create ci --grant team/*:push");
    let config = registry.config().display().to_string();
    for (question, code, expected) in [
        (
            "writer push team/a",
            0,
            "access.rules[2] grants push to group developers",
        ),
        (
            "reader push team/a",
            8,
            "access.rules[1] grants only pull to user reader",
        ),
        ("host pull team/a --group developers", 0, "allowed"),
        ("anonymous pull public/a", 0, "grants pull to everyone"),
        (
            "anonymous pull shared/a",
            8,
            "access.rules[4] does not apply",
        ),
        ("outsider push shared/a", 0, "every user"),
        ("robot+ci push team/a", 0, "grants push in team/*"),
        ("robot+ci push shared/a", 8, "denied"),
        ("robot+cd pull public/a", 8, "does not exist"),
    ] {
        let arguments = [vec!["access", "test", "--config", &config], words(question)].concat();
        let output = run_cli(&registry, &arguments).expect_exit(code).stdout;
        assert!(output.contains(expected), "{question}: {output}");
    }
    run_cli(&registry, &words("access test a pull b")).expect_exit(8);
}
