//! The `cluster.admin` section: the listeners of the admin API.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;

use super::group::Group;
use crate::HttpTls;
use crate::reading::{As, Place, text_form};
use crate::values::{Address, HostAndPort, PemFile};

/// The default port of the admin API.
pub const ADMINISTRATION_PORT: u16 = 5055;

/// The port that `roadstead login` assumes.
pub const REMOTE_ADMIN_PORT: u16 = 5056;

#[derive(Deserialize, JsonSchema)]
pub(super) struct AdminKeys {
    /// Listen address of the local admin API, without TLS. Must be loopback.
    #[serde(with = "As::<Loopback>")]
    #[schemars(extend("default" = Address::loopback(ADMINISTRATION_PORT).to_string()))]
    addr: Address,
    /// `true` requires credentials and a role on `cluster.admin.addr`, even from root. `false` makes
    /// every local user an administrator.
    #[schemars(extend("otherwise" = "if the registry has a login, only root and the node's user need none"))]
    requireauth: Option<bool>,
    /// Listen address of the admin API for other hosts, such as `:5056`. Always uses TLS and
    /// requires a [role](../guides/administration.md#roles).
    #[serde(with = "As::<Option<HostAndPort>>")]
    #[schemars(extend("unset" = "blank"))]
    listen: Option<Address>,
    tls: TlsKeys,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("unset" = "blank"))]
struct TlsKeys {
    /// PEM certificate chain for `cluster.admin.listen`. Reloaded on change.
    #[serde(with = "As::<Option<PemFile>>")]
    #[schemars(extend("otherwise" = "that of `http.tls`, or else of `cluster.tls`"))]
    certificate: Option<PathBuf>,
    /// PEM private key of the certificate.
    #[serde(with = "As::<Option<PemFile>>")]
    key: Option<PathBuf>,
}

text_form!(
    Loopback => Address,
    "a loopback address and port (this listener has no TLS, and can be unauthenticated; for other \
     hosts, set cluster.admin.listen)",
    |text| Address::parse(text).filter(Address::is_loopback),
);

/// The local listener of the admin API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Administration {
    pub addr: Address,
    /// Whether the address was set explicitly. If so, the node fails to start when it cannot bind
    /// it.
    pub is_given: bool,
}

/// Who can reach the admin API, apart from peers and local users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdminAccess {
    /// `cluster.admin.requireauth`, if it is written out.
    pub requires_auth: Option<bool>,
    /// `cluster.admin.listen`
    pub listen: Option<Address>,
    /// The TLS settings of `listen`, or `None` if they are those of `http.tls`.
    pub tls: Option<HttpTls>,
}

/// The settings in other sections on which `cluster.admin` depends.
pub(super) struct Surroundings<'a> {
    pub(super) has_access_rules: bool,
    pub(super) http_tls: Option<&'a HttpTls>,
    pub(super) group: Option<&'a Group>,
}

impl AdminKeys {
    pub(super) fn finish(
        self,
        at: &Place<'_>,
        around: &Surroundings<'_>,
    ) -> (Administration, AdminAccess) {
        let peer_tls = around.group.and_then(|group| group.tls.as_ref());
        let files = match (self.tls.certificate, self.tls.key) {
            (None, None) => peer_tls
                .filter(|_| around.http_tls.is_none())
                .map(|files| (files.certificate.clone(), files.key.clone())),
            (chain, key) => at
                .require("tls.certificate", chain)
                .zip(at.require("tls.key", key)),
        };
        let require = |is_met: bool, key: &str, what: &str| {
            if !is_met {
                at.refuse(key, format!("requires {what}"));
            }
        };
        let roles = "an access section, which assigns the roles";
        if self.listen.is_some() {
            require(around.has_access_rules, "listen", roles);
            require(
                files.is_some() || around.http_tls.is_some(),
                "listen",
                "a certificate in cluster.admin.tls, http.tls or cluster.tls",
            );
        }
        if self.requireauth == Some(true) {
            require(around.has_access_rules, "requireauth", roles);
            require(
                around.group.is_none() || peer_tls.is_some(),
                "requireauth",
                "cluster.tls, because without it the peer port admits everyone as an administrator",
            );
        }
        let local = Administration {
            addr: self.addr,
            is_given: at.has("addr"),
        };
        let access = AdminAccess {
            requires_auth: self.requireauth,
            listen: self.listen,
            tls: files.map(|(chain, key)| HttpTls::with_files(around.http_tls, chain, key)),
        };
        (local, access)
    }
}
