//! The documented OpenID Connect examples, against a provider that sends each vendor's claims.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey, Header, get_current_timestamp};
use rcgen::KeyPair;
use reqwest::Url;
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::visitor::{Visitor, exchange, push_status, text};
use roadstead_tests::{Registry, Response};
use serde_json::{Value, json};

use super::example;

#[derive(Default)]
struct Responses {
    id_token: String,
    user_info: (u16, Value),
}

struct Provider {
    issuer: String,
    key: KeyPair,
    responses: Arc<Mutex<Responses>>,
    registry: Registry,
}

fn respond(stream: &TcpStream, fixed: &Value, responses: &Mutex<Responses>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head
        .iter()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.read_exact(&mut vec![0; length.unwrap_or(0)])?;
    let responses = responses.lock().expect("no panic");
    let (status, body) = match head.first().and_then(|line| line.split(' ').nth(1)) {
        Some("/token") => (
            200,
            json!({"id_token": responses.id_token, "access_token": "opaque"}),
        ),
        Some("/userinfo") => responses.user_info.clone(),
        _ => (200, fixed.clone()),
    };
    let mut writer = stream;
    write!(
        writer,
        "HTTP/1.1 {status} \r\nconnection: close\r\n\r\n{body}"
    )
}

impl Provider {
    /// Starts a provider, and a registry with the example under `heading` and these variables.
    fn start(heading: &str, variables: &[(&str, &str)]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let issuer = format!("http://{}", listener.local_addr().expect("an address"));
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let (x, y) = key.public_key_raw()[1..].split_at(32);
        let [x, y] = [x, y].map(|it| URL_SAFE_NO_PAD.encode(it));
        // One document serves both discovery and the key set.
        let fixed = json!({
            "issuer": issuer,
            "jwks_uri": format!("{issuer}/keys"),
            "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"),
            "userinfo_endpoint": format!("{issuer}/userinfo"),
            "keys": [{"kty": "EC", "crv": "P-256", "x": x, "y": y}],
        });
        let responses = Arc::new(Mutex::new(Responses::default()));
        let shared = Arc::clone(&responses);
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let _ = respond(&stream, &fixed, &shared);
            }
        });
        let mut registry = example::registry(heading, &issuer);
        for (name, value) in variables {
            registry.variable(name, value);
        }
        registry.run();
        Self {
            issuer,
            key,
            responses,
            registry,
        }
    }

    fn sign_in(&self, mut claims: Value, status: u16, mut user_info: Value) -> (Visitor, Response) {
        let mut visitor = Visitor::of(&self.registry);
        let redirect = visitor.get("/ui/login/oidc").expect(303);
        let url = Url::parse(redirect.header("location")).expect("a URL");
        let parameter = |name: &str| {
            url.query_pairs()
                .find(|(key, _)| key == name)
                .expect(name)
                .1
        };
        claims["iss"] = json!(self.issuer);
        claims["aud"] = json!(parameter("client_id"));
        claims["nonce"] = json!(parameter("nonce"));
        claims["exp"] = json!(get_current_timestamp() + 300);
        claims["sub"] = json!("1");
        user_info["sub"] = json!("1");
        let key = EncodingKey::from_ec_der(&self.key.serialize_der());
        let id_token = jsonwebtoken::encode(&Header::new(Algorithm::ES256), &claims, &key);
        *self.responses.lock().expect("no panic") = Responses {
            id_token: id_token.expect("a token"),
            user_info: (status, user_info),
        };
        let response = visitor.get(&format!(
            "/ui/login/callback?code=a&state={}",
            parameter("state")
        ));
        (visitor, response)
    }

    /// Signs in, and returns a personal token that can push.
    #[track_caller]
    fn accepts(&self, claims: Value, user_info: Value) -> String {
        let (mut visitor, response) = self.sign_in(claims, 200, user_info);
        response.expect(303);
        let token = visitor.create_token("3600");
        self.assert_pushes(&token);
        token
    }

    #[track_caller]
    fn assert_pushes(&self, token: &str) {
        assert_eq!(
            push_status(&self.registry, &exchange(&self.registry, "token", token)),
            202
        );
    }

    #[track_caller]
    fn refuses(&self, claims: Value, user_info: Value, reason: &str) {
        let (mut visitor, response) = self.sign_in(claims, 200, user_info);
        assert!(text(&response.expect(401)).contains(reason), "{reason}");
        assert!(!visitor.is_signed_in());
    }
}

const EMAIL: &str = "alice@example.com";
const GROUP: &str = "0b1f2c3d-4e5f-4a6b-8c7d-9e0f1a2b3c4d";

#[test]
fn okta_sends_groups_in_user_info_and_its_outage_changes_nothing() {
    let provider = Provider::start("Okta", &[]);
    let thin = json!({"email": EMAIL});
    let info = json!({"email": EMAIL, "email_verified": true, "groups": ["developers"]});
    let token = provider.accepts(thin, info);
    let account = || {
        run_cli_json(
            &provider.registry,
            &["user", "show", "oidc:alice@example.com"],
        )
    };
    let before = account();
    for status in [503, 429, 401] {
        let claims = json!({"email": EMAIL, "email_verified": true});
        let (mut visitor, response) = provider.sign_in(claims, status, json!({}));
        response.expect(503);
        assert!(!visitor.is_signed_in());
    }
    assert_eq!(account(), before);
    provider.assert_pushes(&token);
}

#[test]
fn revoking_covers_every_name_of_an_account_and_forgetting_passes_on_no_role() {
    let provider = Provider::start("Microsoft Entra ID", &[]);
    let run = |line: &str| run_cli(&provider.registry, &Vec::from_iter(line.split(' ')));
    let sign_in = |name: &str| {
        let (visitor, response) =
            provider.sign_in(json!({"preferred_username": name}), 200, json!({}));
        response.expect(303);
        visitor
    };
    let mut visitors = ["old", "new"].map(sign_in);
    run("user revoke oidc:new").expect_exit(0);
    assert!(!visitors.iter_mut().any(|visitor| visitor.is_signed_in()));

    let mut owner = sign_in("new");
    run("project create shop --owner oidc:new").expect_exit(0);
    run("user forget oidc:new").expect_failure(7, &["owner of shop"]);
    assert!(!owner.is_signed_in());
    run("user forget oidc:new --keep-roles").expect_exit(0);
    run("user forget oidc:old").expect_exit(0);
}

#[test]
fn entra_id_needs_no_verified_email_and_omitted_groups_change_nothing() {
    let provider = Provider::start("Microsoft Entra ID", &[]);
    let token = provider.accepts(
        json!({"preferred_username": EMAIL, "groups": [GROUP]}),
        json!({}),
    );
    for overage in [
        json!({"preferred_username": EMAIL, "_claim_names": {"groups": "src1"}}),
        json!({"preferred_username": EMAIL, "hasgroups": true}),
    ] {
        provider.refuses(overage, json!({}), "omitted the groups");
    }
    provider.assert_pushes(&token);
}

#[test]
fn entra_id_verifies_an_email_address_with_xms_edov() {
    let provider = Provider::start(
        "Microsoft Entra ID",
        &[
            ("REGISTRY_AUTH_OIDC_USERNAMECLAIM", "email"),
            ("REGISTRY_AUTH_OIDC_USERINFO", "true"),
        ],
    );
    provider.accepts(
        json!({"email": EMAIL, "xms_edov": true, "groups": [GROUP]}),
        json!({}),
    );
    provider.refuses(json!({"email": EMAIL}), json!({}), "xms_edov");
    for (claims, user_info) in [
        (json!({"email": EMAIL, "xms_edov": false}), json!({})),
        (
            json!({"email": EMAIL, "xms_edov": true, "email_verified": false}),
            json!({}),
        ),
        (
            json!({"email": EMAIL, "xms_edov": true}),
            json!({"email": "bob@example.com"}),
        ),
    ] {
        provider.refuses(claims, user_info, "not verified");
    }
}

#[test]
fn google_is_limited_to_a_domain_and_needs_no_user_info() {
    let provider = Provider::start("Google", &[]);
    let mut claims = json!({"email": EMAIL, "email_verified": true});
    provider.refuses(claims.clone(), json!({}), "requiredclaims");
    claims["hd"] = json!("example.com");
    provider.accepts(claims.clone(), json!({}));
    provider.sign_in(claims, 503, json!({})).1.expect(303);
}
