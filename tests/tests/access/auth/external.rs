//! `auth.token`: keys, claims and challenges.

use std::fs;
use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey, get_current_timestamp};
use roadstead_tests::Registry;
use roadstead_tests::fixture::EMPTY;
use serde_json::{Value, json};

use super::fixture::{client, write};
use super::token_server::{Signer, claims, sign, trusting};

#[track_caller]
fn assert_invalid(registry: &Registry, token: &str, reason: &str) {
    let response = client(registry, token).get("/v2/").expect(401);
    assert!(
        response
            .header("www-authenticate")
            .ends_with(",error=\"invalid_token\"")
    );
    response.expect_error(401, "UNAUTHORIZED").mentions(reason);
}

#[test]
fn claims_and_algorithms_are_checked() {
    let signer = Signer::root();
    let registry = trusting("rootcertbundle", &signer.0.pem(), "");
    let now = get_current_timestamp();
    let with = |name: &str, value: Value| {
        let mut claims = claims(&["*"]);
        claims[name] = value;
        signer.sign(&claims)
    };
    for token in [
        with("aud", json!(["other", "registry"])),
        with("nbf", json!(now + 30)),
        with("access", Value::Null),
    ] {
        client(&registry, &token).get("/v2/").expect(200);
    }
    let kid = json!({ "kid": signer.thumbprint() });
    let public = EncodingKey::from_secret(signer.0.key().public_key_raw()).unwrap();
    let unsigned = [
        json!({ "alg": "none", "kid": signer.thumbprint() }),
        claims(&["*"]),
    ]
    .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    for (token, reason) in [
        (with("exp", json!(now - 90)), "expired"),
        (with("nbf", json!(now + 900)), "not valid yet"),
        (with("aud", json!("other")), "audience"),
        (with("iss", json!("other")), "issuer"),
        (with("exp", Value::Null), "malformed"),
        (with("aud", Value::Null), "malformed"),
        (with("iss", Value::Null), "malformed"),
        (with("padding", json!("x".repeat(30_000))), "too large"),
        (format!("Bearer {}.", unsigned.join(".")), "algorithm"),
        (
            sign(kid.clone(), &claims(&[]), &public, Algorithm::HS256),
            "wrong signing algorithm",
        ),
        (
            Signer::root().sign_with(kid, &claims(&[])),
            "wrong signature",
        ),
    ] {
        assert_invalid(&registry, &token, reason);
    }
    registry.wait_for_log(&["access denied", "wrong signature"]);
    assert!(!registry.logs().contains("eyJ"));
}

#[test]
fn embedded_keys_must_chain_to_a_root() {
    let (root, stranger) = (Signer::root(), Signer::root());
    let registry = trusting("rootcertbundle", &root.0.pem(), "");
    let chained = |chain: &[&Signer]| {
        let x5c: Vec<_> = chain.iter().map(|signer| signer.x5c()).collect();
        chain[0].sign_with(json!({ "x5c": x5c }), &claims(&[]))
    };
    let embedded = |signer: &Signer| signer.sign_with(json!({ "jwk": signer.jwk() }), &claims(&[]));
    let leaf = root.leaf(2999);
    for token in [
        chained(&[&root]),
        chained(&[&leaf]),
        chained(&[&leaf, &root]),
        embedded(&root),
    ] {
        client(&registry, &token).get("/v2/").expect(200);
    }
    for token in [
        chained(&[&stranger, &root]),
        chained(&[&stranger.leaf(2999), &stranger]),
        chained(&[&root.leaf(2000)]),
        chained(&[&leaf.leaf(2999), &leaf]),
        embedded(&stranger),
    ] {
        assert_invalid(&registry, &token, "not trusted");
    }
    let mut jwk = stranger.jwk();
    jwk["kid"] = json!(root.thumbprint());
    assert_invalid(
        &registry,
        &stranger.sign_with(json!({ "jwk": jwk }), &claims(&[])),
        "wrong signature",
    );
}

#[test]
fn openssl_rsa_key_works_with_a_libtrust_id_and_allowed_algorithms() {
    let directory = tempfile::tempdir().unwrap();
    let script = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=auth -keyout key -out cert
        openssl rsa -in key -traditional -outform DER -out der
        openssl pkey -in key -pubout -outform DER | openssl dgst -sha256 -binary |
            head -c 30 | base32 | fold -w 4 | paste -sd :";
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(&directory)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let header = json!({ "kid": String::from_utf8(output.stdout).unwrap().trim() });
    let key = EncodingKey::from_rsa_der(&fs::read(directory.path().join("der")).unwrap());
    let pem = fs::read_to_string(directory.path().join("cert")).unwrap();
    let registry = trusting("rootcertbundle", &pem, "signingalgorithms: [RS256, PS384]");
    let token = |algorithm| sign(header.clone(), &claims(&[]), &key, algorithm);
    client(&registry, &token(Algorithm::RS256))
        .get("/v2/")
        .expect(200);
    client(&registry, &token(Algorithm::PS384))
        .get("/v2/")
        .expect(200);
    assert_invalid(&registry, &token(Algorithm::RS512), "not allowed");
}

#[test]
fn replacing_a_jwks_key_invalidates_its_tokens() {
    let [(old_keys, old), (new_keys, new)] = ["old", "new"].map(|kid| {
        let signer = Signer::root();
        let mut jwk = signer.jwk();
        jwk["kid"] = json!(kid);
        (
            json!({ "keys": [jwk] }).to_string(),
            signer.sign_with(json!({ "kid": kid }), &claims(&[])),
        )
    });
    let registry = trusting("jwks", &old_keys, "");
    client(&registry, &old).get("/v2/").expect(200);
    write(&registry, "keys", "{");
    registry.wait_for_log(&["reload failed", "keys: invalid JSON Web Key Set"]);
    assert_invalid(&registry, &old, "not trusted");
    write(&registry, "keys", &new_keys.replacen('[', "[{},", 1));
    registry.wait_for_log(&["reload failed", "key 1 is malformed"]);
    client(&registry, &new).get("/v2/").expect(200);
    write(&registry, "keys", &new_keys);
    registry.wait_for_log(&["reloaded", "auth.token"]);
    client(&registry, &new).get("/v2/").expect(200);
    assert_invalid(&registry, &old, "not trusted");
}

#[test]
fn challenges_use_the_format_of_distribution() {
    let signer = Signer::root();
    let registry = trusting("rootcertbundle", &signer.0.pem(), "");
    let (anonymous, alice) = (
        registry.client(),
        client(&registry, &signer.sign(&claims(&["*"]))),
    );
    let mount = format!("/v2/team/app/blobs/uploads/?mount={EMPTY}&from=b");
    for (client, method, path, rest) in [
        (&anonymous, "GET", "/v2/", ""),
        (
            &anonymous,
            "GET",
            "/v2/_catalog",
            r#",scope="registry:catalog:*""#,
        ),
        (
            &anonymous,
            "DELETE",
            "/v2/a/manifests/1",
            r#",scope="repository:a:delete""#,
        ),
        (
            &alice,
            "POST",
            &mount,
            r#",scope="repository:team/app:pull,push repository:b:pull",error="insufficient_scope""#,
        ),
    ] {
        let expected =
            format!(r#"Bearer realm="https://auth.test/token",service="registry"{rest}"#);
        assert_eq!(
            client
                .request(method, path)
                .send()
                .header("www-authenticate"),
            expected
        );
    }
    let registry = trusting("rootcertbundle", &signer.0.pem(), "autoredirect: true");
    let response = registry
        .client()
        .request("GET", "/v2/")
        .header("host", "r.test")
        .send();
    assert_eq!(
        response.header("www-authenticate"),
        r#"Bearer realm="https://r.test/auth/token",service="registry""#
    );
}

#[test]
fn a_token_grants_one_repository_class() {
    let signer = Signer::root();
    let mut registry = trusting("rootcertbundle", &signer.0.pem(), "");
    registry.variable("REGISTRY_POLICY_REPOSITORY_CLASSES", "[image, plugin]");
    registry.restart();
    for (class, expected) in [
        (Value::Null, 201),
        (json!("image"), 201),
        (json!("plugin"), 403),
    ] {
        let mut claims = claims(&["pull", "push"]);
        claims["access"][0]["class"] = class;
        let repository = client(&registry, &signer.sign(&claims)).repository("team/app");
        let image = repository.push_content(1);
        repository
            .put_manifest("latest", &image.manifest)
            .expect(expected);
    }
}
