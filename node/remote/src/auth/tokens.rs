//! Parses challenges and requests tokens, and decides which token servers may be contacted.

use std::net::IpAddr;
use std::time::Duration;

use futures::FutureExt;
use http_auth::{ChallengeParser, ChallengeRef};
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use roadstead_config::Remote;
use roadstead_tls::registrable_domain;
use serde_json::Value;
use tokio::time::Instant;
use url::{Host, Url};

use super::credentials::secret_header;
use crate::Error;
use crate::limits::{REDIRECTS_MAX, SMALL_BYTES_MAX};
use crate::transport::response::{body, location, printable, successful};

/// The token specification's default for `expires_in`.
const TOKEN_SECONDS: u64 = 60;

pub(crate) struct Token {
    pub(crate) header: HeaderValue,
    pub(crate) requested: Instant,
    usable_for: Duration,
}

impl Token {
    pub(crate) fn is_usable(&self) -> bool {
        self.requested.elapsed() < self.usable_for
    }

    /// Requests a token for space-separated `scopes`. Only trusted hosts receive `credentials`,
    /// and with `is_pinned` only the registry itself does.
    pub(crate) async fn request(
        http: &reqwest::Client,
        remote: &Remote,
        mut url: Url,
        scopes: &str,
        mut credentials: Option<&HeaderValue>,
        is_pinned: bool,
    ) -> Result<Self, Error> {
        for scope in scopes.split_whitespace() {
            url.query_pairs_mut().append_pair("scope", scope);
        }
        let requested = Instant::now();
        for _ in 0..=REDIRECTS_MAX {
            if !is_permitted(remote, &url) {
                return Err(untrusted(&url));
            }
            let is_own = url.origin() == remote.url.origin();
            credentials = credentials.filter(|_| is_own || !is_pinned && is_trusted(remote, &url));
            let headers = HeaderMap::from_iter(credentials.map(|it| (AUTHORIZATION, it.clone())));
            let response = http.get(url).headers(headers).send().boxed().await?;
            if !response.status().is_redirection() {
                let document = body(successful(response).await?, SMALL_BYTES_MAX).await?;
                return Self::parse(&document, requested);
            }
            url = location(&response)?;
        }
        Err(Error::invalid("too many redirects"))
    }

    fn parse(document: &[u8], requested: Instant) -> Result<Self, Error> {
        let document: Value = serde_json::from_slice(document).unwrap_or_default();
        let field = |name: &str| document[name].as_str().filter(|token| !token.is_empty());
        let token = field("token").or_else(|| field("access_token"));
        let token =
            token.ok_or_else(|| Error::Login("the token server returned no token".to_owned()))?;
        let seconds = document["expires_in"]
            .as_u64()
            .filter(|seconds| *seconds > 0);
        Ok(Self {
            header: secret_header(format!("Bearer {token}"))?,
            requested,
            // Renewed early, because a streamed upload cannot be replayed after a 401.
            usable_for: Duration::from_secs(seconds.unwrap_or(TOKEN_SECONDS)) / 4 * 3,
        })
    }
}

/// The token endpoint of a challenge from `base`, including the `service` parameter.
pub(crate) fn endpoint(base: &Url, bearer: &ChallengeRef<'_>) -> Result<Url, Error> {
    let realm = parameter(bearer, "realm").and_then(|realm| base.join(&realm).ok());
    let mut realm =
        realm.ok_or_else(|| Error::Login("the challenge has no valid realm".to_owned()))?;
    if let Some(service) = parameter(bearer, "service") {
        realm.query_pairs_mut().append_pair("service", &service);
    }
    Ok(realm)
}

pub(crate) fn untrusted(realm: &Url) -> Error {
    let origin = printable(&realm.origin().ascii_serialization());
    Error::Login(format!(
        "token server {origin} is not trusted; add it to `trustedrealms`"
    ))
}

pub(crate) fn challenge<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<ChallengeRef<'a>> {
    let values = headers
        .get_all(WWW_AUTHENTICATE)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    values
        .flat_map(|value| ChallengeParser::new(value).map_while(Result::ok))
        .find(|challenge| challenge.scheme.eq_ignore_ascii_case(scheme))
}

pub(crate) fn parameter(challenge: &ChallengeRef<'_>, name: &str) -> Option<String> {
    let found = challenge
        .params
        .iter()
        .find(|(key, _)| key.eq_ignore_ascii_case(name));
    found.map(|(_, value)| value.to_unescaped())
}

/// A token server is trusted if it is configured, or in the registry's registrable domain.
pub(crate) fn is_trusted(remote: &Remote, realm: &Url) -> bool {
    if realm.origin() == remote.url.origin() || remote.trusted_realms.contains(&realm.origin()) {
        return true;
    }
    let own = if remote.is_docker_hub() {
        Some("docker.io")
    } else {
        remote.url.domain().and_then(registrable_domain)
    };
    let keeps_tls = realm.scheme() == "https" || realm.scheme() == remote.url.scheme();
    keeps_tls && own.is_some() && own == realm.domain().and_then(registrable_domain)
}

/// Whether an anonymous token may be requested from `realm`. A public registry must not be able to
/// direct requests to a private address, because it receives the token in the response.
fn is_permitted(remote: &Remote, realm: &Url) -> bool {
    let keeps_tls = realm.scheme() == "https" || realm.scheme() == remote.url.scheme();
    is_trusted(remote, realm) || keeps_tls && (!is_private(realm) || is_private(&remote.url))
}

fn is_private(url: &Url) -> bool {
    let address = match url.host() {
        Some(Host::Ipv4(address)) => IpAddr::V4(address),
        Some(Host::Ipv6(address)) => address.to_canonical(),
        Some(Host::Domain(name)) => return !name.trim_end_matches('.').contains('.'),
        None => return true,
    };
    address.is_loopback()
        || address.is_unspecified()
        || match address {
            IpAddr::V4(address) => address.is_private() || address.is_link_local(),
            IpAddr::V6(address) => address.is_unique_local() || address.is_unicast_link_local(),
        }
}

#[cfg(test)]
mod tests {
    use roadstead_config::Login;

    use super::*;

    #[test]
    fn a_public_registry_cannot_name_a_private_realm() {
        for (registry, realm, expected) in [
            ("https://r.example.com", "https://auth.example.net", true),
            ("https://r.example.com", "http://auth.example.net", false),
            ("https://r.example.com", "https://localhost", false),
            ("https://r.example.com", "https://[::ffff:127.0.0.1]", false),
            ("http://r.example.com", "http://127.0.0.1", false),
            ("http://127.0.0.1:1", "http://127.0.0.1:2", true),
        ] {
            let remote = Remote {
                url: registry.parse().unwrap(),
                login: Login::Anonymous,
                ca: None,
                trusted_realms: Vec::new(),
            };
            let is_allowed = is_permitted(&remote, &realm.parse().unwrap());
            assert_eq!(is_allowed, expected, "{registry} {realm}");
        }
    }

    #[test]
    fn only_realms_of_the_same_owner_are_trusted() {
        for (registry, realm, expected) in [
            (
                "https://registry-1.docker.io",
                "https://auth.docker.io/token",
                true,
            ),
            (
                "https://registry.hub.docker.com",
                "https://auth.docker.io/token",
                true,
            ),
            (
                "https://r.example.com:5050",
                "https://example.com/jwt/auth",
                true,
            ),
            ("https://r.example.com", "https://listed.test/token", true),
            ("http://127.0.0.1:1", "http://127.0.0.1:1/token", true),
            ("https://r.example.com", "http://r.example.com/token", false),
            ("https://r.example.com", "http://listed.test/token", false),
            (
                "https://r.example.com",
                "https://r.example.com.other.test",
                false,
            ),
            (
                "https://r.example.com",
                "https://r.example.com@other.test",
                false,
            ),
            ("https://one.co.uk", "https://two.co.uk", false),
            ("https://one.github.io", "https://two.github.io", false),
            ("http://127.0.0.1:1", "http://127.0.0.1:2", false),
            ("http://127.0.0.1", "http://127.1.0.1", false),
            ("http://registry", "http://auth", false),
        ] {
            let remote = Remote {
                url: registry.parse().unwrap(),
                login: Login::Anonymous,
                ca: None,
                trusted_realms: vec![Url::parse("https://listed.test").unwrap().origin()],
            };
            assert_eq!(
                is_trusted(&remote, &realm.parse().unwrap()),
                expected,
                "{registry} {realm}"
            );
        }
    }
}
