//! A test registry that behaves like a named service.
//!
//! A [`Simulation`] is a gateway that adds a [`Profile`]'s authentication and refusals to a registry
//! that stores the content. Each profile follows the sources in its comment, which are repositories
//! on GitHub. No test contacts these services, and behavior that a profile does not name is that of
//! the OCI and token specifications.

use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::Url;
use reqwest::blocking::Client;
use serde_json::json;

use super::scripted::{Reply, Request, Scripted};

/// The account has no access to repositories under this prefix.
pub(super) const FORBIDDEN: &str = "forbidden/";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quirk {
    /// Basic authentication instead of tokens.
    Basic,
    /// Wrong credentials get `403 DENIED` without a challenge, and so does a forbidden repository.
    ExpiryIsForbidden,
    /// The token server returns 403 for wrong credentials and for a scope that it does not grant.
    TokenServerForbids,
    /// A token that lacks access gets 403 without a challenge.
    TokenIsForbidden,
    /// A request with an `Authorization` header, and the catalog, get a Basic challenge.
    BasicChallenges,
    /// Scopes other than a repository's `pull`, `push` and `*` get 400. DELETE needs `pull,push`.
    StrictScopes,
    /// The catalog needs no scope, and is an empty 200 for an anonymous client.
    OpenCatalog,
    NoCatalog,
    /// `/referrers/` gets this status, with no challenge and no body.
    Referrers(u16),
    ManifestHeadIsUnknown,
    BlobHeadIsUnauthorized,
    /// A missing tag that starts with `sha256-` gets 403.
    MissingTagIsForbidden,
    /// A `GET` or `HEAD` of a manifest by digest gets 500.
    TagsOnly,
    /// Blob downloads are redirected to another origin, which refuses credentials.
    Cdn,
}

pub(super) type Profile = &'static [Quirk];

/// distribution/distribution, `docs/content/spec/auth/token.md`, which describes Docker Hub's token
/// server; docker/hub-feedback, issue 2094 (catalog). `tests/clients/hub.py` simulates the real host
/// names, the CDN and the pull limit.
pub(super) const DOCKER_HUB: Profile = &[Quirk::NoCatalog, Quirk::Cdn];

/// awslabs/soci-snapshotter, `service/resolver/client.go`.
pub(super) const ECR: Profile = &[Quirk::Basic, Quirk::ExpiryIsForbidden, Quirk::Cdn];

/// aws/containers-roadmap, issue 2671.
pub(super) const ECR_PUBLIC: Profile = &[Quirk::BlobHeadIsUnauthorized, Quirk::NoCatalog];

/// sigstore/scaffolding, issue 127 (token server); renovatebot/renovate, issue 11446 (403 without a
/// challenge); oras-project/oras, issue 1128 (catalog); kyverno/kyverno, pull 16754 (referrers).
pub(super) const GHCR: Profile = &[
    Quirk::TokenServerForbids,
    Quirk::TokenIsForbidden,
    Quirk::NoCatalog,
    Quirk::Referrers(404),
];

/// goharbor/harbor, `src/server/middleware/v2auth/auth.go`, and issue 18305 for version 2.7.
pub(super) const HARBOR: Profile = &[Quirk::BasicChallenges, Quirk::Referrers(401)];

/// quay/quay, `endpoints/v2/v2auth.py`, `catalog.py` and `manifest.py`.
pub(super) const QUAY: Profile = &[Quirk::StrictScopes, Quirk::OpenCatalog];

/// crazy-max/diun, issue 1614; merll/docker-registry-util, issue 3.
pub(super) const NEXUS: Profile = &[
    Quirk::Basic,
    Quirk::ManifestHeadIsUnknown,
    Quirk::Referrers(404),
];

/// sigstore/cosign, issue 2973 and pull 2972; google/go-containerregistry, pull 2026.
pub(super) const ARTIFACTORY: Profile = &[Quirk::MissingTagIsForbidden, Quirk::Referrers(406)];

/// ollama/ollama, issue 5298.
pub(super) const OLLAMA: Profile = &[Quirk::TagsOnly, Quirk::Referrers(404)];

/// Sends a request to the registry at `address`. Drops the headers that are Roadstead's own.
pub(super) fn forward(address: &str, request: &Request) -> Reply {
    let http = Client::builder().no_proxy().tls_certs_only([]).build();
    let url = format!("http://{address}{}", request.target());
    let method = request.method().parse().expect("a method");
    let mut builder = http.expect("a client").request(method, url);
    for name in ["accept", "content-type", "content-range", "range"] {
        if let Some(value) = request.headers.get(name) {
            builder = builder.header(name, value);
        }
    }
    let Ok(response) = builder.body(request.body.clone()).send() else {
        return Reply::status(502);
    };
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let body = response.bytes().expect("a body");
    let mut reply = Reply {
        status,
        ..Reply::ok(body)
    };
    for name in [
        "accept-ranges",
        "content-length",
        "content-range",
        "content-type",
        "docker-content-digest",
        "link",
        "location",
        "range",
    ] {
        if let Some(value) = headers.get(name).and_then(|it| it.to_str().ok()) {
            reply = reply.with(name, value.trim_start_matches(&format!("http://{address}")));
        }
    }
    reply
}

fn error(status: u16, code: &str, message: &str) -> Reply {
    let document = json!({ "errors": [{ "code": code, "message": message }] });
    Reply {
        status,
        ..Reply::ok(document.to_string())
    }
}

fn unauthorized(challenge: &str) -> Reply {
    error(401, "UNAUTHORIZED", "authentication required").with("www-authenticate", challenge)
}

struct Gateway {
    profile: Profile,
    store: String,
    cdn: String,
    password: Mutex<String>,
    /// The scopes of each token. Its index is its value, and `None` is a revoked token.
    tokens: Mutex<Vec<Option<Vec<String>>>>,
}

impl Gateway {
    fn has(&self, quirk: Quirk) -> bool {
        self.profile.contains(&quirk)
    }

    fn is_login(&self, request: &Request) -> bool {
        let login = format!("user:{}", self.password.lock().expect("no panic"));
        request.authorization == format!("Basic {}", STANDARD.encode(login))
    }

    fn issue_token(&self, request: &Request) -> Reply {
        let refusal = match self.has(Quirk::TokenServerForbids) {
            true => error(403, "DENIED", "denied"),
            false => error(401, "UNAUTHORIZED", "invalid credentials"),
        };
        if !self.is_login(request) {
            return refusal;
        }
        let url = Url::parse(&format!("http://test{}", request.target())).expect("a URL");
        let mut granted = Vec::new();
        for (_, scope) in url.query_pairs().filter(|(name, _)| name == "scope") {
            let (resource, actions) = scope.rsplit_once(':').expect("a scope");
            let is_known = resource.starts_with("repository:")
                && actions
                    .split(',')
                    .all(|it| matches!(it, "pull" | "push" | "*"));
            let is_granted = !resource.contains(FORBIDDEN)
                && (resource != "registry:catalog" || !self.has(Quirk::NoCatalog));
            if self.has(Quirk::StrictScopes) && !is_known {
                return error(
                    400,
                    "INVALID_REQUEST",
                    "Unable to decode repository and actions",
                );
            } else if is_granted {
                granted.extend(actions.split(',').map(|it| format!("{resource}:{it}")));
            } else if self.has(Quirk::TokenServerForbids) {
                return refusal;
            }
        }
        let mut tokens = self.tokens.lock().expect("no panic");
        tokens.push(Some(granted));
        let token = (tokens.len() - 1).to_string();
        Reply::ok(json!({ "token": token, "expires_in": 300 }).to_string())
    }

    /// The resource and the actions that a request needs, if any.
    fn scope(&self, request: &Request) -> Option<(String, &'static str)> {
        let path = request.target().strip_prefix("/v2/")?;
        if path.starts_with("_catalog") {
            return (!self.has(Quirk::OpenCatalog)).then(|| ("registry:catalog".to_owned(), "*"));
        }
        let endpoints = ["/manifests/", "/blobs/", "/tags/", "/referrers/"];
        let (name, _) = endpoints.iter().find_map(|it| path.split_once(it))?;
        let actions = match request.method() {
            "GET" | "HEAD" if !path.contains("/uploads/") => "pull",
            "DELETE" if !self.has(Quirk::StrictScopes) => "delete",
            _ => "pull,push",
        };
        Some((format!("repository:{name}"), actions))
    }

    /// The response to a request that is not authorized.
    fn refusal(&self, request: &Request) -> Option<Reply> {
        let is_anonymous = request.authorization.is_empty();
        let is_catalog = request.target().starts_with("/v2/_catalog");
        let has_access = self.is_login(request) && !request.target().contains(FORBIDDEN);
        if self.has(Quirk::Basic) {
            return (!has_access).then(|| match self.has(Quirk::ExpiryIsForbidden) {
                _ if self.is_login(request) => error(403, "DENIED", "not authorized"),
                true if !is_anonymous => error(
                    403,
                    "DENIED",
                    "Your authorization token has expired. Reauthenticate and try again.",
                ),
                _ => unauthorized("Basic realm=\"test\""),
            });
        }
        let scope = self.scope(request);
        let token = request.authorization.strip_prefix("Bearer ");
        let granted = token.and_then(|token| {
            let tokens = self.tokens.lock().expect("no panic");
            tokens.get(token.parse::<usize>().ok()?)?.clone()
        });
        let is_granted = granted.is_some_and(|granted| {
            scope.iter().all(|(resource, actions)| {
                let mut actions = actions.split(',');
                actions.all(|it| granted.contains(&format!("{resource}:{it}")))
            })
        });
        if is_granted || has_access && self.has(Quirk::BasicChallenges) {
            None
        } else if is_catalog && is_anonymous && self.has(Quirk::OpenCatalog) {
            Some(Reply::ok(r#"{"repositories":[]}"#))
        } else if self.has(Quirk::BasicChallenges) && (is_catalog || !is_anonymous) {
            Some(unauthorized("Basic realm=\"harbor\""))
        } else if self.has(Quirk::TokenIsForbidden) && !is_anonymous {
            Some(error(403, "DENIED", "denied"))
        } else {
            let scope = scope.map(|(resource, actions)| format!(",scope=\"{resource}:{actions}\""));
            Some(unauthorized(&format!(
                "Bearer realm=\"http://{}/token\",service=\"test\"{}",
                request.host,
                scope.unwrap_or_default()
            )))
        }
    }

    fn respond(&self, request: &Request) -> Reply {
        let (method, target) = (request.method(), request.target());
        if target.starts_with("/token") {
            return self.issue_token(request);
        } else if let Some(refusal) = self.refusal(request) {
            return refusal;
        }
        let is_read = matches!(method, "GET" | "HEAD");
        let is_blob = target.contains("/blobs/sha");
        for quirk in self.profile {
            match *quirk {
                Quirk::Referrers(status) if target.contains("/referrers/") => {
                    return Reply::status(status);
                }
                Quirk::ManifestHeadIsUnknown
                    if method == "HEAD" && target.contains("/manifests/") =>
                {
                    return Reply::status(404);
                }
                Quirk::BlobHeadIsUnauthorized if method == "HEAD" && is_blob => {
                    return Reply::status(401);
                }
                Quirk::TagsOnly if is_read && target.contains("/manifests/sha256:") => {
                    return Reply::status(500);
                }
                Quirk::Cdn if method == "GET" && is_blob => {
                    return Reply::status(307).with("location", format!("{}{target}", self.cdn));
                }
                _ => {}
            }
        }
        let reply = forward(&self.store, request);
        let is_missing = is_read && reply.status == 404 && target.contains("/manifests/sha256-");
        if is_missing && self.has(Quirk::MissingTagIsForbidden) {
            return error(403, "UNAUTHORIZED", "no permission for manifest");
        }
        reply
    }
}

/// A gateway that accepts the user `user` with the password `hunter2`.
pub(super) struct Simulation {
    server: Scripted,
    _cdn: Scripted,
    gateway: Arc<Gateway>,
}

impl Simulation {
    /// `store` is the address of a registry without authentication.
    pub(super) fn start(profile: Profile, store: &str) -> Self {
        let [server, cdn] = [404; 2].map(|status| Scripted::start(Reply::status(status)));
        let gateway = Arc::new(Gateway {
            profile,
            store: store.to_owned(),
            cdn: cdn.url(),
            password: Mutex::new("hunter2".to_owned()),
            tokens: Mutex::default(),
        });
        let (shared, store) = (Arc::clone(&gateway), store.to_owned());
        server.script(move |request| shared.respond(request));
        cdn.script(move |request| match request.authorization.is_empty() {
            true => forward(&store, request),
            false => Reply::status(400),
        });
        Self {
            server,
            _cdn: cdn,
            gateway,
        }
    }

    pub(super) fn url(&self) -> String {
        self.server.url()
    }

    /// Also revokes all tokens.
    pub(super) fn change_password(&self, password: &str) {
        password.clone_into(&mut self.gateway.password.lock().expect("no panic"));
        self.gateway.tokens.lock().expect("no panic").fill(None);
    }
}
