//! An OpenID Connect provider whose authorization codes are the ID tokens themselves.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use jsonwebtoken::get_current_timestamp;
use reqwest::Url;
use roadstead_tests::visitor::Visitor;
use roadstead_tests::{Registry, Response};
use serde_json::{Value, json};

use super::token_server::Signer;

pub(super) struct Provider {
    issuer: String,
    signer: Signer,
}

impl Provider {
    /// Serves on loopback until the test process ends.
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let issuer = format!("http://{}", listener.local_addr().expect("an address"));
        let signer = Signer::root();
        let mut key = signer.jwk();
        key["kid"] = signer.thumbprint().into();
        // One document serves as the discovery document, the key set and the token response.
        let document = json!({
            "issuer": issuer,
            "jwks_uri": format!("{issuer}/keys"),
            "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"),
            "keys": [key],
        });
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let _ = respond(&stream, document.clone());
            }
        });
        Self { issuer, signer }
    }

    /// Trusts the provider for sign-in and for workloads from the next start on.
    pub(super) fn configure(&self, registry: &mut Registry, required: &Value) {
        let issuer = &self.issuer;
        let auth = json!({
            "oidc": { "issuer": issuer, "clientid": "registry", "requiredclaims": required },
            "workloads": [{ "name": "ci", "issuer": issuer, "audience": "registry", "requiredclaims": required }],
        });
        registry.variable("REGISTRY_AUTH", &auth.to_string());
    }

    /// An ID token for 100 seconds. The claim `hd` is the domain of `email`.
    pub(super) fn id_token(&self, email: &str, nonce: &str) -> String {
        let signed = self.signer.sign(&json!({
            "iss": self.issuer,
            "aud": "registry",
            "exp": get_current_timestamp() + 100,
            "sub": email,
            "hd": email.split('@').nth(1),
            "nonce": nonce,
        }));
        signed.replace("Bearer ", "")
    }

    pub(super) fn sign_in(&self, visitor: &mut Visitor, email: &str) -> Response {
        Self::call_back(visitor, |nonce| self.id_token(email, nonce))
    }

    pub(super) fn call_back(visitor: &mut Visitor, code: impl FnOnce(&str) -> String) -> Response {
        let redirect = visitor.get("/ui/login/oidc").expect(303);
        let url = redirect.header("location");
        let code = code(&parameter(url, "nonce"));
        let state = parameter(url, "state");
        visitor.get(&format!("/ui/login/callback?state={state}&code={code}"))
    }
}

pub(super) fn parameter(url: &str, name: &str) -> String {
    let url = Url::parse(url).expect("a URL");
    let found = url.query_pairs().find(|(key, _)| key == name);
    found
        .map(|(_, value)| value.into_owned())
        .unwrap_or_default()
}

/// Reads a request, and returns its form as the query of a URL.
pub(super) fn read_form(stream: &TcpStream) -> io::Result<String> {
    let mut reader = BufReader::new(stream);
    let mut length = 0;
    for line in reader.by_ref().lines().skip(1) {
        match line?.to_lowercase().split_once(": ") {
            Some(("content-length", value)) => length = value.parse().expect("a length"),
            Some(_) => {}
            None => break,
        }
    }
    let form = io::read_to_string(reader.take(length))?;
    Ok(format!("http://localhost?{form}"))
}

fn respond(mut stream: &TcpStream, mut document: Value) -> io::Result<()> {
    document["id_token"] = parameter(&read_form(stream)?, "code").into();
    // A code of three digits selects the status of the token response.
    let code = document["id_token"].as_str();
    let status = code.filter(|code| code.len() == 3).unwrap_or("200");
    let head = "content-type: application/json\r\nconnection: close";
    write!(stream, "HTTP/1.1 {status} -\r\n{head}\r\n\r\n{document}")
}
