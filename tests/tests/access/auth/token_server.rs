//! Signs tokens as an external token server does.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, EncodingKey, get_current_timestamp};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

use super::fixture::write;

pub(super) struct Signer(pub(super) CertifiedIssuer<'static, KeyPair>);

impl Signer {
    pub(super) fn root() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(
            CertifiedIssuer::self_signed(
                params,
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"),
            )
            .expect("a certificate"),
        )
    }

    pub(super) fn leaf(&self, expires_in_year: i32) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "leaf");
        params.not_after = rcgen::date_time_ymd(expires_in_year, 1, 1);
        Self(
            CertifiedIssuer::signed_by(
                params,
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"),
                &self.0,
            )
            .expect("a certificate"),
        )
    }

    pub(super) fn jwk(&self) -> Value {
        let (x, y) = self.0.key().public_key_raw()[1..].split_at(32);
        json!({ "crv": "P-256", "kty": "EC", "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y) })
    }

    pub(super) fn thumbprint(&self) -> String {
        URL_SAFE_NO_PAD.encode(digest(&SHA256, self.jwk().to_string().as_bytes()))
    }

    pub(super) fn x5c(&self) -> String {
        STANDARD.encode(self.0.der())
    }

    pub(super) fn sign(&self, claims: &Value) -> String {
        self.sign_with(json!({ "kid": self.thumbprint() }), claims)
    }

    pub(super) fn sign_with(&self, header: Value, claims: &Value) -> String {
        sign(
            header,
            claims,
            &EncodingKey::from_ec_der(&self.0.key().serialize_der()),
            Algorithm::ES256,
        )
    }
}

/// Returns an `Authorization` header.
pub(super) fn sign(
    mut header: Value,
    claims: &Value,
    key: &EncodingKey,
    algorithm: Algorithm,
) -> String {
    header["alg"] = json!(algorithm);
    let header = serde_json::from_value(header).expect("a JWT header");
    format!(
        "Bearer {}",
        jsonwebtoken::encode(&header, claims, key).expect("a valid key")
    )
}

/// Valid claims that grant `actions` in `team/app`.
pub(super) fn claims(actions: &[&str]) -> Value {
    json!({
        "iss": "issuer",
        "aud": "registry",
        "sub": "alice",
        "exp": get_current_timestamp() + 600,
        "access": [{ "type": "repository", "name": "team/app", "actions": actions }],
    })
}

/// Starts a registry whose `setting` is the file `keys`, with these contents.
pub(super) fn trusting(setting: &str, keys: &str, extra: &str) -> Registry {
    let token = format!(
        "token: {{realm: 'https://auth.test/token', service: registry, issuer: issuer, \
         {setting}: '{{folder}}/keys', {extra}}}"
    );
    let mut registry = Registry::prepare(
        Setup::default()
            .with("auth", &token)
            .variable("ROADSTEAD_RELOAD_MS", "50"),
    );
    write(&registry, "keys", keys);
    registry.run();
    registry
}
