//! A client of the web UI that keeps cookies and submits forms.

use std::collections::BTreeMap;

use reqwest::Url;

use crate::client::Request;
use crate::{Client, Registry, Response};

/// A browser-like client. It sends its cookies to every port and does not follow redirects.
#[derive(Debug, Clone)]
pub struct Visitor {
    /// The node that receives requests for paths.
    pub client: Client,
    /// Cookie values by name.
    pub cookies: BTreeMap<String, String>,
}

impl Visitor {
    /// Creates a visitor without cookies.
    pub fn of(registry: &Registry) -> Self {
        Self {
            client: registry.client(),
            cookies: BTreeMap::new(),
        }
    }

    /// Sends a request with the cookies, and stores those of the response.
    pub fn send(&mut self, request: Request) -> Response {
        let pairs: Vec<_> = self
            .cookies
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        let response = request.header("cookie", &pairs.join("; ")).send();
        for header in response.headers.get_all("set-cookie") {
            let (name, rest) = header
                .to_str()
                .expect("text")
                .split_once('=')
                .expect("a cookie");
            match rest.split(';').next() {
                None | Some("") => self.cookies.remove(name),
                Some(value) => self.cookies.insert(name.to_owned(), value.to_owned()),
            };
        }
        response
    }

    /// Requests a path or URL.
    pub fn get(&mut self, target: &str) -> Response {
        self.send(self.client.request_to("GET", target))
    }

    /// Posts exactly these fields.
    pub fn post(&mut self, target: &str, fields: &[(&str, &str)]) -> Response {
        let url = Url::parse_with_params("http://localhost", fields).expect("a URL");
        let request = self
            .client
            .request_to("POST", target)
            .header("content-type", "application/x-www-form-urlencoded");
        self.send(request.body(url.query().unwrap_or_default()))
    }

    /// Returns the CSRF token of this visitor's forms.
    pub fn csrf(&mut self) -> String {
        let page = self.send(self.client.request("GET", "/ui/login"));
        attribute(&page, "name=\"csrf\" value")
    }

    /// Posts these fields and the CSRF token.
    pub fn submit(&mut self, target: &str, fields: &[(&str, &str)]) -> Response {
        let csrf = self.csrf();
        self.post(target, &[fields, &[("csrf", csrf.as_str())]].concat())
    }

    /// Submits the password form.
    pub fn sign_in(&mut self, user: &str, password: &str) -> Response {
        self.submit("/ui/login", &[("username", user), ("password", password)])
    }

    /// Returns whether the registry accepts the session.
    pub fn is_signed_in(&mut self) -> bool {
        let status = self.send(self.client.request("GET", "/ui/tokens")).status;
        assert!(matches!(status, 200 | 303), "{status}");
        status == 200
    }

    /// Creates a personal token.
    pub fn create_token(&mut self, seconds: &str) -> String {
        let fields = [("description", "<i>laptop"), ("lifetime", seconds)];
        attribute(&self.submit("/ui/tokens", &fields).expect(200), "data-copy")
    }
}

/// Returns the body as text.
pub fn text(response: &Response) -> &str {
    str::from_utf8(&response.body).expect("UTF-8")
}

/// Returns the first value of an HTML attribute.
pub fn attribute(page: &Response, name: &str) -> String {
    let (_, rest) = text(page).split_once(&format!("{name}=\"")).expect(name);
    rest.split('"').next().unwrap_or_default().to_owned()
}

/// Exchanges a password for a token for `team/app`, as registry clients do.
pub fn exchange(registry: &Registry, user: &str, password: &str) -> Response {
    let fields = [
        ("grant_type", "password"),
        ("username", user),
        ("password", password),
        ("scope", "repository:team/app:pull,push"),
    ];
    Visitor::of(registry).post("/v2/token", &fields)
}

/// Starts an upload with the token from [`exchange`] and returns the status.
pub fn push_status(registry: &Registry, exchanged: &Response) -> u16 {
    assert_eq!(exchanged.status, 200, "{}", text(exchanged));
    let header = format!(
        "Bearer {}",
        exchanged.json()["token"].as_str().expect("a token")
    );
    let request = registry
        .client()
        .request("POST", "/v2/team/app/blobs/uploads/");
    request.header("authorization", &header).send().status
}
