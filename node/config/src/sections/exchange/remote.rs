//! How to reach another registry: the keys that `proxy` and `replication` share.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use roadstead_proto::RepositoryName;
use schemars::JsonSchema;
use serde::Deserialize;
use url::{Origin, Url};

use crate::reading::tree::Node;
use crate::reading::{As, Place, form, text_form};
use crate::values::ca::{Ca, PemOrFile};
use crate::values::{Size, http_url, is_plain};

const DOCKER_HUB: [&str; 3] = [
    "registry-1.docker.io",
    "index.docker.io",
    "registry.hub.docker.com",
];

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("unset" = "false"))]
pub(crate) struct RemoteKeys {
    /// User name at the remote registry.
    username: Option<String>,
    /// Password or access token.
    password: Option<String>,
    /// Docker credential helper to run instead of using `username` and `password`.
    #[serde(rename = "exec.command")]
    command: Option<PathBuf>,
    /// How long the helper's credentials are reused.
    #[serde(rename = "exec.lifetime")]
    #[schemars(extend("otherwise" = "until rejected"))]
    lifetime: Option<Duration>,
    /// Additional certificates to trust, as PEM text. The configuration file can also name a PEM
    /// file.
    #[serde(with = "As::<Option<PemOrFile>>")]
    ca: Option<Ca>,
    /// URLs of token servers outside the remote registry's domain.
    #[serde(with = "As::<Vec<RegistryUrl>>")]
    trustedrealms: Vec<Url>,
}

form!(RegistryUrl: String => Url, |text| {
    let mut url = http_url(&text).ok_or("is not an http or https URL")?;
    if !is_plain(&url) {
        return Err("must not contain credentials, a query or a fragment".to_owned());
    }
    // `docker.io` appears in image references but does not serve the registry API.
    if url.host_str() == Some("docker.io") {
        url.set_host(Some(DOCKER_HUB[0])).map_err(|error| error.to_string())?;
    }
    let path = format!("{}/", url.path().trim_end_matches('/').trim_end_matches("/v2"));
    url.set_path(&path);
    Ok(url)
});

text_form!(
    /// Leading path components, to which it adds a slash. The default is empty.
    Prefix => String, "the start of a repository name, for example mirror/hub", |text| {
        let name = text.trim_end_matches('/').parse::<RepositoryName>();
        name.ok().map(|name| format!("{name}/")).or(text.is_empty().then(String::new))
    }
);

form!(
    /// A size for which zero means no limit.
    Limit: Option<As<Size>> => Option<u64>, |size| Ok(size.map(|it| it.0).filter(|it| *it > 0))
);

/// Another registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    /// Ends with a slash, and contains no credentials.
    pub url: Url,
    pub login: Login,
    pub ca: Option<Ca>,
    pub trusted_realms: Vec<Origin>,
}

/// The source of the credentials for a [`Remote`].
#[derive(Clone, PartialEq, Eq)]
pub enum Login {
    Anonymous,
    Password {
        username: String,
        password: String,
    },
    Helper {
        command: PathBuf,
        lifetime: Duration,
    },
    /// The password is stored, but this node cannot decrypt it for the given reason.
    Locked(String),
}

impl fmt::Debug for Login {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Login").finish_non_exhaustive()
    }
}

impl Remote {
    pub fn is_docker_hub(&self) -> bool {
        self.url
            .host_str()
            .is_some_and(|host| DOCKER_HUB.contains(&host))
    }
}

impl RemoteKeys {
    pub(super) fn at(self, url: Url) -> Remote {
        let login = match (self.command, self.username.zip(self.password)) {
            (Some(command), _) => Login::Helper {
                command,
                lifetime: self.lifetime.unwrap_or(Duration::MAX),
            },
            (None, Some((username, password))) => Login::Password { username, password },
            (None, None) => Login::Anonymous,
        };
        Remote {
            url,
            login,
            ca: self.ca,
            trusted_realms: self.trustedrealms.iter().map(Url::origin).collect(),
        }
    }
}

/// Returns whether a key has a value. Templates for Distribution write an empty string for an unset
/// key.
pub(crate) fn is_set(at: &Place<'_>, key: &str) -> bool {
    at.at(key).node.is_some_and(Node::takes_effect)
}

pub(super) fn warn_of_half_login(at: &Place<'_>) {
    if is_set(at, "username") != is_set(at, "password") && !is_set(at, "exec.command") {
        at.warn(format!(
            "only one of {at}.username and {at}.password is set; it is ignored"
        ));
    }
}
