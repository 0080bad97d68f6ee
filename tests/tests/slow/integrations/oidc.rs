//! Sign-in and workload tokens with the `oidc-provider` server.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use roadstead_tests::cli::run_cli;
use roadstead_tests::process::free_port;
use roadstead_tests::tls::Authority;
use roadstead_tests::visitor::{Visitor, attribute, exchange, push_status, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Response, Setup};
use serde_json::json;

use super::service::Service;

/// The registry's public URL. The tests act as its load balancer, and never connect to it.
const HOST: &str = "https://registry.example.test";
const SECRET: &str = "s3cret +/:%";
const RULES: &str = "\
groups: {admins: []}
rules:
  - {repositories: ['**'], actions: [push], groups: [admins, 'oidc:developers']}
  - {repositories: ['**'], actions: [push], users: ['workload:ci:registry']}";

struct Provider {
    ca: Authority,
    port: u16,
    /// How the client authenticates.
    method: &'static str,
}

impl Provider {
    fn new(method: &'static str) -> Self {
        let provider = Self {
            ca: Authority::new(),
            port: free_port(),
            method,
        };
        provider.set_groups("developers");
        provider
    }

    fn set_groups(&self, groups: &str) {
        fs::write(self.ca.file("groups"), groups).expect("a writable directory");
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn start(&self, claims_in_user_info: bool) -> Service {
        let client = json!({
            "client_id": "registry",
            "client_secret": SECRET,
            "redirect_uris": [format!("{HOST}/ui/login/callback")],
            "token_endpoint_auth_method": self.method,
        });
        let settings =
            json!({ "port": self.port, "client": client, "claimsInUserInfo": claims_in_user_info });
        let mut node = Command::new("node");
        node.args([
            "--input-type=module",
            "--eval",
            include_str!("provider.mjs"),
        ])
        .env("SETTINGS", settings.to_string())
        .current_dir(self.ca.file(""));
        Service::start(&mut node, &self.address())
    }

    fn configure(&self, registry: &mut Registry) {
        let (issuer, ca) = (format!("https://{}", self.address()), self.ca.path());
        let secret = (self.method != "none").then_some(SECRET);
        let auth = json!({
            "oidc": {
                "issuer": issuer,
                "ca": ca,
                "clientid": "registry",
                "clientsecret": secret,
                "scopes": ["email", "groups"],
                "usernameclaim": "email",
            },
            "workloads": [{ "name": "ci", "issuer": issuer, "ca": ca, "audience": "jobs" }],
        });
        registry.variable("REGISTRY_AUTH", &auth.to_string());
        registry.variable("REGISTRY_ACCESS", RULES);
        registry.variable("REGISTRY_HTTP_HOST", HOST);
    }

    fn registry(&self) -> Registry {
        let mut registry = Registry::prepare(Setup::default().with("log", "level: debug"));
        self.configure(&mut registry);
        registry.run();
        registry
    }

    fn visitor(&self) -> Visitor {
        Visitor {
            client: self.ca.client(&self.address()),
            cookies: BTreeMap::new(),
        }
    }

    /// Completes the provider's forms and returns the path of the callback.
    fn authorize(&self, url: &str, login: &str) -> String {
        let mut visitor = self.visitor();
        let mut response = visitor.get(url);
        for prompt in ["login", "consent"] {
            assert!(
                !response.header("location").starts_with(HOST),
                "{response:?}"
            );
            let submitted = visitor.post(
                response.header("location"),
                &[("prompt", prompt), ("login", login)],
            );
            response = visitor.get(submitted.header("location"));
        }
        response
            .header("location")
            .strip_prefix(HOST)
            .expect("the callback")
            .to_owned()
    }

    fn sign_in(&self, visitor: &mut Visitor, login: &str) -> Response {
        let callback = self.authorize(&begin(visitor), login);
        visitor.get(&callback)
    }
}

fn begin(visitor: &mut Visitor) -> String {
    visitor
        .get("/ui/login/oidc?next=tokens")
        .expect(303)
        .header("location")
        .to_owned()
}

#[test]
fn the_providers_group_of_the_same_name_does_not_administer() {
    let provider = Provider::new("client_secret_basic");
    provider.set_groups("roadstead-admins");
    let _server = provider.start(false);
    let mut registry = Registry::prepare(Setup::default());
    provider.configure(&mut registry);
    let rules = "rules: [{repositories: ['**'], actions: [admin], groups: [roadstead-admins]}]";
    registry.variable("REGISTRY_ACCESS", rules);
    registry.run();
    let mut visitor = Visitor::of(&registry);
    provider.sign_in(&mut visitor, "alice/1").expect(303);
    visitor.get("/ui/admin").expect(403);

    let page = visitor.get("/ui/tokens");
    let name = attribute(&page, "class=\"user\" title");
    let file = registry.directory().join("group.yml");
    let group = json!({ "kind": "Group", "name": "roadstead-admins", "members": [name] });
    fs::write(&file, group.to_string()).unwrap();
    run_cli(&registry, &["apply", "-f", &file.to_string_lossy()]).expect_exit(0);
    visitor.get("/ui/admin").expect(200);
}

#[test]
fn flow_spans_nodes_and_tokens_follow_the_latest_groups() {
    let provider = Provider::new("client_secret_basic");
    let _server = provider.start(false);
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        provider.configure(node);
        node.spawn();
    }
    group.wait_until_ready();
    let nodes = &group.nodes;
    let mut visitor = Visitor::of(&nodes[0]);
    let callback = provider.authorize(&begin(&mut visitor), "alice/1");
    visitor.client = nodes[1].client();
    assert_eq!(
        visitor.get(&callback).expect(303).header("location"),
        "/ui/tokens"
    );
    visitor.client = nodes[2].client();
    let issued = exchange(&nodes[0], "token", &visitor.create_token("3600"));
    assert_eq!(push_status(&nodes[1], &issued), 202);
    provider.set_groups("admins");
    provider.sign_in(&mut visitor, "alice/1").expect(303);
    assert_eq!(push_status(&nodes[1], &issued), 403);
}

#[test]
fn code_works_once_in_the_browser_that_requested_it_and_is_not_logged() {
    let provider = Provider::new("none");
    let _server = provider.start(false);
    let registry = provider.registry();
    let (mut visitor, mut other) = (Visitor::of(&registry), Visitor::of(&registry));
    let parameter = |url: &str, name: &str| {
        url.split(['?', '&'])
            .find_map(|pair| pair.strip_prefix(name))
            .unwrap()
            .to_owned()
    };
    let callback = provider.authorize(&begin(&mut visitor), "alice/1");
    let code = parameter(&callback, "code=");
    other.get(&callback).expect(400);
    let own = format!(
        "/ui/login/callback?state={}",
        parameter(&begin(&mut other), "state=")
    );
    other.get(&callback).expect(400);
    other
        .clone()
        .get(&format!("{own}&error=access_denied"))
        .expect(403);
    other.get(&format!("{own}&code={code}")).expect(401);
    visitor.clone().get(&callback).expect(303);
    visitor.get(&callback).expect(401);
    let callback = provider.authorize(&begin(&mut other).replace("nonce=", "nonce=x"), "alice/1");
    other.get(&callback).expect(401);
    assert!(!other.is_signed_in());
    registry.wait_for_log(&["access denied", "wrong nonce"]);
    assert!(!registry.logs().contains(&code));
}

#[test]
fn name_from_user_info_belongs_to_its_first_subject_and_issuer() {
    let provider = Provider::new("client_secret_post");
    let _server = provider.start(true);
    let mut registry = provider.registry();
    let (mut first, mut second) = (Visitor::of(&registry), Visitor::of(&registry));
    assert!(
        text(
            &provider
                .sign_in(&mut second, "alice/unverified")
                .expect(401)
        )
        .contains("not verified")
    );
    provider.sign_in(&mut first, "alice/1").expect(303);
    assert!(text(&first.get("/ui/tokens")).contains("oidc:developers"));
    provider.sign_in(&mut second, "alice/2").expect(403);
    run_cli(&registry, &["user", "forget", "oidc:alice@example.test"]).expect_exit(0);
    provider.sign_in(&mut second, "alice/2").expect(303);
    assert!(second.is_signed_in() && !first.is_signed_in());
    registry.variable(
        "REGISTRY_AUTH_OIDC_ISSUER",
        &format!("https://{}/other", provider.address()),
    );
    registry.restart();
    assert!(!second.is_signed_in());
    second.get("/ui/login/oidc").expect(503);
}

#[test]
fn workload_keys_are_discovered_cached_and_rotated() {
    let provider = Provider::new("client_secret_post");
    let registry = provider.registry();
    let fields = [
        ("grant_type", "client_credentials"),
        ("client_id", "registry"),
        ("client_secret", SECRET),
        ("resource", HOST),
    ];
    let [old, new] = [(); 2].map(|()| {
        let _server = provider.start(false);
        let response = provider
            .visitor()
            .post("/token", &fields)
            .expect(200)
            .json();
        let token = response["access_token"].as_str().unwrap().to_owned();
        until("the key is fetched", LONG, || {
            (exchange(&registry, "token", &token).status == 200).then_some(())
        });
        token
    });
    exchange(&registry, "token", &old).expect(401);
    assert_eq!(
        push_status(&registry, &exchange(&registry, "token", &new)),
        202
    );
}
