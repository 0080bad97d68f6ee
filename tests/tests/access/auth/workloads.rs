//! ID tokens of workloads as a password, with keys from a file.

use jsonwebtoken::{EncodingKey, Header, get_current_timestamp};
use roadstead_tests::visitor::{exchange, push_status};
use roadstead_tests::{Registry, Response, Setup};
use serde_json::{Value, json};

use super::fixture::write;
use super::token_server::Signer;

const RULES: &str =
    "rules: [{repositories: ['**'], actions: [push], users: ['*'], groups: ['workload:prod:ci']}]";
const PUBLISHED_SECRET: [u8; 33] = [0; 33];

/// Trusts two clusters that share an issuer URL.
fn start(prod: &Signer, test: &Signer) -> Registry {
    let workloads = ["prod", "test"].map(|name| {
        json!({
            "name": name,
            "issuer": "https://localhost",
            "audience": "registry",
            "jwks": format!("{{folder}}/{name}"),
            "groupsclaim": "/kubernetes.io/namespace",
            "requiredclaims": { "owner": [7, 8] },
        })
    });
    let auth = format!("workloads: {}", json!(workloads));
    let mut registry =
        Registry::prepare(Setup::default().with("auth", &auth).with("access", RULES));
    for (name, signer) in [("prod", prod), ("test", test)] {
        let mut key = signer.jwk();
        key["kid"] = signer.thumbprint().into();
        let set = json!({ "keys": [{ "kty": "new" }, { "kty": "oct", "k": "A".repeat(44) }, key] });
        write(&registry, name, &format!("\u{feff}{set}\r\n"));
    }
    registry.run();
    registry
}

fn log_in(registry: &Registry, signed: &str) -> Response {
    exchange(registry, "token", signed.trim_start_matches("Bearer "))
}

fn claims(namespace: &str) -> Value {
    json!({
        "iss": "https://localhost",
        "aud": ["registry"],
        "exp": get_current_timestamp() + 600,
        "sub": format!("system:serviceaccount:{namespace}:default"),
        "kubernetes.io": { "namespace": namespace },
        "owner": "7",
    })
}

#[test]
fn workload_has_only_the_groups_of_its_own_issuer() {
    let (prod, test) = (Signer::root(), Signer::root());
    let registry = start(&prod, &test);
    for (signer, namespace, status) in [
        (&prod, "ci", 202),
        (&prod, "web", 403),
        (&test, "ci", 403),
        (&test, "workload:prod:ci", 403),
    ] {
        let issued = log_in(&registry, &signer.sign(&claims(namespace)));
        assert_eq!(push_status(&registry, &issued), status, "{namespace}");
    }
    registry.wait_for_log(&[
        "access denied",
        "workload:test:system:serviceaccount:ci:default",
    ]);
}

#[test]
fn invalid_workload_tokens_are_refused_with_the_reason() {
    let signer = Signer::root();
    let registry = start(&signer, &Signer::root());
    let with = |name: &str, value: Value| {
        let mut claims = claims("ci");
        claims[name] = value;
        signer.sign(&claims)
    };
    let symmetric = EncodingKey::from_secret(&PUBLISHED_SECRET).unwrap();
    for (token, reason) in [
        (with("aud", json!("other")), "wrong audience"),
        (with("aud", Value::Null), "malformed"),
        (
            with("iss", json!("https://localhost/other")),
            "wrong issuer",
        ),
        (with("exp", json!(1)), "expired"),
        (with("exp", Value::Null), "malformed"),
        (with("owner", json!("9")), "requiredclaims"),
        (with("owner", Value::Null), "requiredclaims"),
        (with("sub", json!("a\nb")), "user name"),
        (
            Signer::root().sign_with(json!({ "kid": signer.thumbprint() }), &claims("ci")),
            "not trusted",
        ),
        (
            jsonwebtoken::encode(&Header::default(), &claims("ci"), &symmetric).unwrap(),
            "not trusted",
        ),
    ] {
        let refusal = log_in(&registry, &token).expect_error(401, "UNAUTHORIZED");
        assert!(
            refusal.message.contains(reason),
            "{reason}: {}",
            refusal.message
        );
    }
    assert!(!registry.logs().contains("eyJ"));
}
