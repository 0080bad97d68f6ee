//! Every route and method against every kind of credential.

use std::collections::BTreeSet;

use roadstead_tests::cli::run_cli;
use roadstead_tests::fixture::{digest, random};
use roadstead_tests::tls::Authority;
use roadstead_tests::{Client, Registry, Response, Setup};
use serde_json::json;

use super::fixture::{
    PASSWORD, basic, bearer, client, headers, mutual_tls, robot, start, user, write,
};
use super::token_server::{Signer, claims, trusting};

/// Endpoint, path, methods, the access needed, and the status if it is granted.
#[rustfmt::skip]
const ROUTES: &[(&str, &str, &str, &str, u16)] = &[
    ("Alive",     "/",                             "GET HEAD", "public",  200),
    ("Live",      "/livez",                        "GET HEAD", "public",  200),
    ("Ready",     "/readyz",                       "GET HEAD", "public",  200),
    ("Token",     "/v2/token",                     "GET",      "token",   200),
    ("Token",     "/v2/token",                     "POST",     "form",    200),
    ("Base",      "/v2/",                          "GET HEAD", "login",   200),
    ("Catalog",   "/v2/_catalog",                  "GET HEAD", "catalog", 200),
    ("Tags",      "/v2/team/app/tags/list",        "GET HEAD", "pull",    200),
    ("Changes",   "/v2/_roadstead/sync/changes",   "GET",      "catalog", 200),
    ("Sync", "/v2/team/app/_roadstead/sync/listing", "GET",    "pull",    200),
    ("Referrers", "/v2/team/app/referrers/{blob}", "GET HEAD", "pull",    200),
    ("Manifest",  "/v2/team/app/manifests/v1",     "GET HEAD", "pull",    200),
    ("Manifest",  "/v2/team/app/manifests/v1",     "PUT",      "push",    201),
    ("Manifest",  "/v2/team/app/manifests/v1",     "DELETE",   "delete",  202),
    ("Blob",      "/v2/team/app/blobs/{blob}",     "GET HEAD", "pull",    200),
    ("Blob",      "/v2/team/app/blobs/{blob}",     "DELETE",   "delete",  202),
    ("Uploads",   "/v2/team/app/blobs/uploads/",   "POST",     "push",    202),
    ("Upload",    "{upload}",                      "GET HEAD", "push",    204),
    ("Upload",    "{upload}",                      "PATCH",    "push",    202),
    ("Upload",    "{upload}?digest={empty}",       "PUT",      "push",    201),
    ("Upload",    "{other upload}",                "DELETE",   "push",    204),
];

const EVERYTHING: &str = "login catalog pull push delete";

/// A credential's name, its client, the access it has, and the status for all other access.
type Row<'a> = (&'a str, Client, &'a str, u16);

fn check(owner: &Client, has_token_service: bool, rows: &[Row<'_>]) {
    let repository = owner.repository("team/app");
    let manifest = repository.push_image("v1", 1).manifest;
    for (credential, client, granted, refusal) in rows {
        repository.put_manifest("v1", &manifest).expect(201);
        let blob = repository.push_blob(&random(2, 10));
        let uploads = [(); 2].map(|()| repository.start_upload().path());
        for (_, path, methods, needed, success) in ROUTES {
            let path = fill(path, blob.as_str(), &uploads);
            let expected = match *needed {
                "token" | "form" if !has_token_service => 404,
                "public" | "form" => *success,
                _ if granted.contains(needed) => *success,
                "token" => 401,
                _ => *refusal,
            };
            for method in methods.split(' ') {
                let mut request = client.request(method, &path);
                if *needed == "form" {
                    request = request.body(format!(
                        "grant_type=password&username=reader&password={PASSWORD}"
                    ));
                } else if method == "PUT" && path.contains("/manifests/") {
                    request = request
                        .header("content-type", "application/vnd.oci.image.manifest.v1+json")
                        .body(manifest.bytes());
                }
                let response = request.send();
                assert_eq!(response.status, expected, "{credential}: {response}");
                check_headers(&response);
            }
        }
        let remaining = if granted.contains("delete") { 404 } else { 200 };
        repository.head_blob(&blob).expect(remaining);
        repository.head_manifest("v1").expect(remaining);
    }
}

fn check_headers(response: &Response) {
    assert_eq!(
        response.has("www-authenticate"),
        response.status == 401,
        "{response}"
    );
    assert!(
        response.status < 400 || !response.has("docker-content-digest"),
        "{response}"
    );
}

fn fill(path: &str, blob: &str, uploads: &[String; 2]) -> String {
    path.replace("{blob}", blob)
        .replace("{empty}", digest(b"").as_str())
        .replace("{upload}", &uploads[0])
        .replace("{other upload}", &uploads[1])
}

#[test]
fn table_covers_every_endpoint_and_method() {
    let source = include_str!("../../../../node/http/src/request/routes.rs");
    let variants = source
        .lines()
        .skip_while(|line| !line.ends_with("enum Endpoint {"))
        .skip(1)
        .take_while(|line| *line != "}");
    let endpoints: BTreeSet<_> = variants
        .filter_map(|line| line.trim().split(['(', ',', ' ']).next())
        .filter(|name| name.starts_with(char::is_uppercase))
        // The `web` suite checks access to each page and operation.
        .filter(|name| !["Ui", "Api", "InUse"].contains(name))
        // The `scanning` suite checks the scanners' secret.
        .filter(|name| *name != "Scanner")
        // `projects::pair` checks the secret of the other site.
        .filter(|name| *name != "Pair")
        .collect();
    assert_eq!(endpoints, ROUTES.iter().map(|route| route.0).collect());

    let registry = start(Setup::default());
    let root = user(&registry, "root");
    let uploads = [(); 2].map(|()| root.repository("team/app").start_upload().path());
    for (endpoint, path, ..) in ROUTES {
        let path = fill(path, digest(b"").as_str(), &uploads);
        let rows = ROUTES.iter().filter(|route| route.0 == *endpoint);
        let listed: BTreeSet<_> = rows.flat_map(|route| route.2.split(' ')).collect();
        let preflight = registry
            .client()
            .request("OPTIONS", &path)
            .send()
            .expect(200);
        assert_eq!(listed, preflight.header("allow").split(", ").collect());
        for method in ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "TRACE"] {
            if !listed.contains(method) {
                root.request(method, &path).send().expect(405);
            }
        }
    }
}

#[test]
fn access_rules() {
    let ca = Authority::new();
    let registry = start(mutual_tls(&ca).with("access", "clientcertificates: true"));
    let address = registry.address();
    let with =
        |header: &str| Client::https(&address, ca.builder().default_headers(headers(header)));
    let user = |name| with(&basic(name, PASSWORD));
    let scoped = |client: &Client, scope| with(&bearer(client, scope));
    let token = |client: &Client| scoped(client, "repository:team/app:*+registry:catalog:*");
    let certificate = |name, groups: &[&str]| ca.client_as(&address, &ca.issue(name, groups));
    let ci = with(&robot(&registry, "create ci --grant team/*:push"));
    let expired = with(&robot(
        &registry,
        "create expired --grant **:admin --expires 1ms",
    ));
    let revoked = with(&robot(&registry, "create revoked --grant **:admin"));
    let revoked_token = token(&revoked);
    run_cli(&registry, &["robot", "delete", "revoked"]).expect_exit(0);
    let foreign = bearer(
        &super::fixture::user(&super::fixture::with_rules(), "root"),
        "repository:team/app:*",
    );
    let root = user("root");
    #[rustfmt::skip]
    let rows = [
        ("anonymous", registry.client(), "token", 401),
        ("anonymous token", token(&registry.client()), "login catalog", 401),
        ("wrong password", with(&basic("root", "wrong")), "", 401),
        ("unknown user", user("nobody"), "", 401),
        ("malformed", with("Basic !"), "", 401),
        ("outsider", user("outsider"), "token login catalog", 403),
        ("reader", user("reader"), "token login catalog pull", 403),
        ("writer", user("writer"), "token login catalog pull push", 403),
        ("cleaner", user("cleaner"), "token login catalog delete", 403),
        ("admin", root.clone(), "token login catalog pull push delete", 0),
        ("admin token", token(&root), EVERYTHING, 0),
        ("reader token", token(&user("reader")), "login catalog pull", 403),
        ("pull scope", scoped(&root, "repository:team/app:pull"), "login pull", 401),
        ("other scope", scoped(&root, "repository:team:*"), "login", 401),
        ("other registry's token", with(&foreign), "", 401),
        ("robot", ci.clone(), "token login catalog pull push", 403),
        ("robot token", token(&ci), "login catalog pull push", 403),
        ("wrong robot secret", user("robot+ci"), "", 401),
        ("expired robot", expired, "", 401),
        ("revoked robot", revoked, "", 401),
        ("revoked robot's token", revoked_token, "", 401),
        ("certificate", certificate("node", &[]), "token login catalog pull", 403),
        ("group", certificate("host", &["builders"]), "token login catalog pull push", 403),
        ("robot certificate", certificate("robot+ci", &[]), "token login catalog", 403),
        ("local names", certificate("root", &["developers"]), "token login catalog", 403),
        ("token without its certificate", token(&certificate("node", &[])), "login catalog", 401),
    ];
    check(&root, true, &rows);
}

#[test]
fn project_roles() {
    let rules = "rules: [{repositories: ['**'], actions: [admin], users: [root]}]";
    let registry = start(Setup::default().with("access", rules));
    let apply = |text: &str| {
        write(&registry, "resources.yml", text);
        let file = registry.directory().join("resources.yml");
        run_cli(&registry, &["apply", "-f", file.to_str().unwrap()]).expect_exit(0);
    };
    let roles = [
        ("guest", "token login catalog pull"),
        ("developer", "token login catalog pull push"),
        ("maintainer", "token login catalog pull push delete"),
        ("owner", "token login catalog pull push delete"),
    ];
    let (hash, mut text) = (bcrypt::hash(PASSWORD, 4).unwrap(), String::new());
    for project in ["team", "tea", "other"] {
        let mut members = String::new();
        for (role, _) in roles {
            text += &format!("- {{kind: User, name: {project}-{role}, passwordhash: '{hash}'}}\n");
            members += &format!("{{user: {project}-{role}, role: {role}}}, ");
        }
        members += &format!("{{user: reader, role: developer, repositories: ['{project}/a*']}}, ");
        members += &format!("{{user: writer, role: maintainer, repositories: ['{project}/b*']}}");
        text += &format!("- {{kind: Project, name: {project}, members: [{members}]}}\n");
    }
    apply(&text);
    let root = user(&registry, "root");
    let token = |user: &Client| {
        client(
            &registry,
            &bearer(user, "repository:team/app:*+registry:catalog:*"),
        )
    };
    for (role, granted) in roles {
        let [own, similar, other] =
            ["team", "tea", "other"].map(|it| user(&registry, &format!("{it}-{role}")));
        let rows = [
            (role, own.clone(), granted, 403),
            (
                "its token",
                token(&own),
                granted.trim_start_matches("token "),
                403,
            ),
            (
                "in a project with a shorter name",
                similar,
                "token login catalog",
                403,
            ),
            ("in another project", other, "token login catalog", 403),
        ];
        check(&root, true, &rows);
    }
    let robots = ["team", "other"]
        .map(|it| robot(&registry, &format!("create {it}+ci --grant {it}/**:push")));
    #[rustfmt::skip]
    check(&root, true, &[
        ("limited to the repository", user(&registry, "reader"), "token login catalog pull push", 403),
        ("limited to others", user(&registry, "writer"), "token login catalog", 403),
        ("robot", client(&registry, &robots[0]), "token login catalog pull push", 403),
    ]);
    for (visibility, anonymous, person, robot) in [
        (
            "private",
            "token",
            "token login catalog",
            "token login catalog",
        ),
        (
            "internal",
            "token",
            "token login catalog pull",
            "token login catalog",
        ),
        (
            "public",
            "token pull",
            "token login catalog pull",
            "token login catalog pull",
        ),
    ] {
        apply(&format!(
            "{{kind: Project, name: team, visibility: {visibility}}}"
        ));
        let rows = [
            ("anonymous", registry.client(), anonymous, 401),
            ("former owner", user(&registry, "team-owner"), person, 403),
            (
                "robot of another project",
                client(&registry, &robots[1]),
                robot,
                403,
            ),
        ];
        check(&root, true, &rows);
    }
}

#[test]
fn htpasswd_alone() {
    let registry = start(Setup::default());
    let ci = robot(&registry, "create ci --grant team/*:pull");
    let rows = [
        ("anonymous", registry.client(), "", 401),
        ("empty", client(&registry, &basic("", "")), "", 401),
        ("wrong", client(&registry, &basic("root", "x")), "", 401),
        ("unknown", user(&registry, "nobody"), "", 401),
        ("token", client(&registry, "Bearer a.b.c"), "", 401),
        ("user", user(&registry, "outsider"), EVERYTHING, 0),
        ("robot", client(&registry, &ci), "login catalog pull", 403),
    ];
    check(&user(&registry, "root"), false, &rows);
}

#[test]
fn external_tokens() {
    let signer = Signer::root();
    let registry = trusting("rootcertbundle", &signer.0.pem(), "");
    let token = |actions: &[&str]| client(&registry, &signer.sign(&claims(actions)));
    let mut catalog = claims(&[]);
    catalog["access"] = json!([{ "type": "registry", "name": "catalog", "actions": ["*"] }]);
    let untrusted = Signer::root().sign(&claims(&["*"]));
    let rows = [
        ("anonymous", registry.client(), "", 401),
        ("password", user(&registry, "root"), "", 401),
        ("untrusted", client(&registry, &untrusted), "", 401),
        ("no scope", token(&[]), "login", 401),
        ("pull", token(&["pull"]), "login pull", 401),
        ("push", token(&["pull", "push"]), "login pull push", 401),
        ("delete", token(&["delete"]), "login delete", 401),
        ("wildcard", token(&["*"]), "login pull push delete", 401),
        (
            "catalog",
            client(&registry, &signer.sign(&catalog)),
            "login catalog",
            401,
        ),
    ];
    check(&token(&["*"]), false, &rows);
}

#[test]
fn silly() {
    let registry = Registry::start(Setup::default().with("auth", "silly: {realm: r, service: s}"));
    let anything = client(&registry, "anything");
    check(
        &anything,
        false,
        &[
            ("anonymous", registry.client(), "", 401),
            ("any header", anything.clone(), EVERYTHING, 0),
        ],
    );
}
