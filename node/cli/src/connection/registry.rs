//! Connects to the registry API of the node that a command addresses, as the same caller.

use std::fs::File;
use std::io::Read;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use roadstead_auth::Credentials;
use roadstead_base::net::outbound::is_loopback;
use roadstead_client::connection::{Target, unusable};
use roadstead_config::{Ca, Login, Remote, text};
use roadstead_remote::Client;
use url::{Host, Url};

use super::remote::{CliError, Node};
use crate::limits::SECRET_BYTES_MAX;

/// The options of every command that pulls or pushes.
#[derive(Debug, Args)]
pub(crate) struct Location {
    /// URL of the registry API [default: the node's `http.host`, or its listen address].
    #[arg(long, global = true, value_name = "URL", value_parser = parse_url)]
    registry: Option<Url>,
    /// User or robot+NAME for the registry API, instead of the login. Needs no admin role.
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        requires = "registry_password_file"
    )]
    registry_user: Option<String>,
    /// File with the password, token or secret of --registry-user.
    #[arg(long, global = true, value_name = "FILE", requires = "registry_user")]
    registry_password_file: Option<PathBuf>,
}

impl Location {
    pub(crate) async fn url(&self, target: &Target) -> Result<Url, CliError> {
        match &self.registry {
            Some(url) => Ok(url.clone()),
            None => discover(target).await,
        }
    }

    /// Returns a client with the credentials and the CA of `target`. Its user agent starts with
    /// `agent`.
    pub(crate) async fn connect(&self, target: &Target, agent: &str) -> Result<Client, CliError> {
        let url = self.url(target).await?;
        let login = match (&self.registry_user, &self.registry_password_file) {
            (Some(username), Some(path)) => Login::Password {
                username: username.clone(),
                password: read_password(path)?,
            },
            _ => login(target)?,
        };
        let is_anonymous = login == Login::Anonymous;
        if !is_anonymous && url.scheme() != "https" && !is_loopback(&url) {
            return Err(CliError::usage(format!(
                "credentials are sent without TLS only to a loopback address, and the registry is \
                 at {url}; pass its https URL with --registry"
            )));
        }
        let remote = Remote {
            url: url.clone(),
            login,
            ca: target.ca.clone().map(Ca::File),
            trusted_realms: Vec::new(),
        };
        let client = Client::new(&remote, agent)
            .map_err(CliError::general)?
            .direct();
        match client.has_sign_in().await {
            Ok(true) if is_anonymous => Err(CliError::refused(format!(
                "the registry at {url} requires a user; run `roadstead login` with a password or \
                 token, or pass --registry-user"
            ))),
            Ok(_) => Ok(client),
            Err(error) if error.to_string().contains("UnknownIssuer") => {
                Err(CliError::unreachable(format!(
                    "the certificate of {url} is not trusted; run `roadstead login` with --ca, or \
                     name its CA in SSL_CERT_FILE"
                )))
            }
            Err(error) => Err(CliError::unreachable(format!(
                "cannot reach the registry API at {url}; pass its URL with --registry ({error})"
            ))),
        }
    }
}

fn read_password(path: &Path) -> Result<String, CliError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|it| it.take(SECRET_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(unusable(path))?;
    match text::decode(&bytes).trim_end_matches('\n') {
        "" => Err(unusable(path)("it is empty")),
        password => Ok(password.to_owned()),
    }
}

fn parse_url(text: &str) -> Result<Url, String> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && !url.authority().contains('@')
            && url.query().is_none()
            && url.fragment().is_none()
    };
    let mut url = (Url::parse(text).ok().filter(is_plain))
        .ok_or("expected a URL without credentials, such as https://registry.example.com")?;
    let path = url.path().trim_end_matches('/').trim_end_matches("/v2");
    let path = format!("{path}/");
    url.set_path(&path);
    Ok(url)
}

async fn discover(target: &Target) -> Result<Url, CliError> {
    let identity = Node::open(target).await?.identity().await?;
    reachable(&identity.registry_url, &target.url()).ok_or_else(|| {
        CliError::usage("the node did not report the URL of its registry API; pass --registry")
    })
}

/// Replaces a host that has a meaning only on the node with the host of its admin API.
pub(crate) fn reachable(reported: &str, admin: &str) -> Option<Url> {
    let (mut url, admin) = (parse_url(reported).ok()?, Url::parse(admin).ok()?);
    let is_wildcard = match url.host()? {
        Host::Ipv4(address) => IpAddr::from(address).is_unspecified(),
        Host::Ipv6(address) => IpAddr::from(address).is_unspecified(),
        Host::Domain(_) => false,
    };
    // The certificate is known to be valid only for the name that the login used.
    let needs_name = url.scheme() == "https" && admin.domain().is_some();
    if is_wildcard || is_loopback(&url) && (needs_name || !is_loopback(&admin)) {
        url.set_host(admin.host_str()).ok()?;
    }
    Some(url)
}

/// The registry accepts a session or token as the password of any user name.
fn login(target: &Target) -> Result<Login, CliError> {
    let header = target.authorization.as_deref().unwrap_or_default();
    let (username, password) = match Credentials::parse(header.as_bytes()) {
        Credentials::None => return Ok(Login::Anonymous),
        Credentials::Bearer(secret) => ("token".to_owned(), Some(secret.to_owned())),
        Credentials::Basic { user, password } => (user, String::from_utf8(password).ok()),
        Credentials::Malformed => (String::new(), None),
    };
    let password = password.ok_or_else(|| {
        CliError::general("the saved credentials are damaged; run `roadstead login` again")
    })?;
    Ok(Login::Password { username, password })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_address_of_the_node_becomes_its_admin_host() {
        let (local, remote) = ("http://127.0.0.1:5055", "https://node.test:5056");
        for (reported, admin, expected) in [
            ("http://0.0.0.0:5000/", local, "http://127.0.0.1:5000/"),
            ("https://[::]:5000/r/", remote, "https://node.test:5000/r/"),
            ("http://127.0.0.1:5000/", remote, "http://node.test:5000/"),
            ("http://127.0.0.2:5000/", local, "http://127.0.0.2:5000/"),
            (
                "https://127.0.0.1:1/",
                "https://localhost:2",
                "https://localhost:1/",
            ),
            ("https://r.test/a", remote, "https://r.test/a/"),
        ] {
            assert_eq!(reachable(reported, admin).unwrap().as_str(), expected);
        }
        assert_eq!(reachable("", local), None);
    }
}
