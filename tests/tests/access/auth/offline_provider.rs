//! An OpenID Connect provider with offline access, which accepts each refresh token once.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use jsonwebtoken::get_current_timestamp;
use roadstead_tests::Response;
use roadstead_tests::visitor::Visitor;
use serde_json::{Value, json};

use super::provider::{parameter, read_form};
use super::token_server::Signer;

/// Starts every refresh token.
pub(super) const TOKEN_PREFIX: &str = "refresh-secret-";

pub(super) struct State {
    pub(super) issuer: String,
    signer: Signer,
    /// The user of each unused refresh token.
    tokens: BTreeMap<String, String>,
    issued: usize,
    /// The claims of each enabled user.
    pub(super) users: BTreeMap<String, Value>,
    /// The number of requests with a refresh token.
    pub(super) checks: usize,
    /// The status and the code with which those requests fail.
    pub(super) failure: Option<(u16, &'static str)>,
    /// Replaces fields of a successful response.
    pub(super) overrides: Value,
    /// Whether a code for offline access is refused, as that of a Keycloak user without the role is.
    pub(super) refuses_offline_codes: bool,
}

pub(super) struct OfflineProvider(Arc<Mutex<State>>);

impl OfflineProvider {
    /// Serves on loopback until the test process ends.
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let state = Arc::new(Mutex::new(State {
            issuer: format!("http://{}", listener.local_addr().expect("an address")),
            signer: Signer::root(),
            tokens: BTreeMap::new(),
            issued: 0,
            users: BTreeMap::new(),
            checks: 0,
            failure: None,
            overrides: json!({}),
            refuses_offline_codes: false,
        }));
        let server = Self(Arc::clone(&state));
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let _ = server.respond(&stream);
            }
        });
        Self(state)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic")
    }

    fn respond(&self, mut stream: &TcpStream) -> io::Result<()> {
        let form = read_form(stream)?;
        let (status, body) = self.state().answer(&form);
        let head = "content-type: application/json\r\nconnection: close";
        write!(stream, "HTTP/1.1 {status} -\r\n{head}\r\n\r\n{body}")
    }

    /// Enables a developer, and returns to the registry from the authorization request at `url`.
    pub(super) fn authorize(&self, visitor: &mut Visitor, url: &str, user: &str) -> Response {
        let claims = json!({ "groups": ["developers"], "staff": true });
        self.state().users.insert(user.to_owned(), claims);
        let is_offline = parameter(url, "scope").contains("offline_access");
        let code = format!("{user}.{}.{is_offline}", parameter(url, "nonce"));
        let state = parameter(url, "state");
        visitor.get(&format!("/ui/login/callback?state={state}&code={code}"))
    }

    /// Signs in at the first attempt, and returns the requested scopes.
    pub(super) fn sign_in(&self, visitor: &mut Visitor, user: &str) -> String {
        let redirect = visitor.get("/ui/login/oidc").expect(303);
        let url = redirect.header("location");
        let back = self.authorize(visitor, url, user).expect(303);
        assert_eq!(back.header("location"), "/ui/");
        parameter(url, "scope")
    }
}

impl State {
    fn answer(&mut self, form: &str) -> (u16, Value) {
        let error = |(status, code): (u16, &str)| (status, json!({ "error": code }));
        match parameter(form, "grant_type").as_str() {
            "authorization_code" => {
                let code = parameter(form, "code");
                let parts = Vec::from_iter(code.split('.'));
                if self.refuses_offline_codes && parts[2] == "true" {
                    return error((400, "not_allowed"));
                }
                (200, self.issue(parts[0], parts[1]))
            }
            "refresh_token" => {
                self.checks += 1;
                if let Some(failure) = self.failure {
                    return error(failure);
                }
                match self.tokens.remove(&parameter(form, "refresh_token")) {
                    Some(user) if self.users.contains_key(&user) => (200, self.issue(&user, "")),
                    _ => error((400, "invalid_grant")),
                }
            }
            _ => (200, self.document()),
        }
    }

    /// Serves as the discovery document and as the key set.
    fn document(&self) -> Value {
        let mut key = self.signer.jwk();
        key["kid"] = self.signer.thumbprint().into();
        json!({
            "issuer": self.issuer,
            "jwks_uri": self.issuer,
            "authorization_endpoint": self.issuer,
            "token_endpoint": self.issuer,
            "scopes_supported": ["openid", "offline_access"],
            "keys": [key],
        })
    }

    fn issue(&mut self, user: &str, nonce: &str) -> Value {
        self.issued += 1;
        let token = format!("{TOKEN_PREFIX}{}", self.issued);
        self.tokens.insert(token.clone(), user.to_owned());
        let mut claims = self.users[user].clone();
        claims["iss"] = self.issuer.as_str().into();
        claims["aud"] = "registry".into();
        // The registry's clock runs ahead by weeks.
        claims["exp"] = (get_current_timestamp() + 365 * 86_400).into();
        claims["sub"] = user.into();
        claims["nonce"] = nonce.into();
        let mut response = json!({
            "access_token": "access",
            "id_token": self.signer.sign(&claims).replace("Bearer ", ""),
            "refresh_token": token,
        });
        for (name, value) in self.overrides.as_object().expect("an object") {
            response[name] = value.clone();
        }
        response
    }
}
