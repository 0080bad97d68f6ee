//! The `cluster.admin` section: the listeners of the admin API.

use std::path::PathBuf;

use super::address::Address;
use super::cluster::{ADMINISTRATION_PORT, Administration};
use super::group::Group;
use super::reader::{Expected, Section, expected};
use super::schema::Key;
use super::tls::{self, HttpTls};

/// The keys of `cluster.admin`.
pub(super) const KEYS: &[Key] = &[
    Key::string(
        "addr",
        "Listen address of the local admin API, without TLS. Must be loopback.",
    )
    .default("127.0.0.1:5055"),
    Key::boolean(
        "requireauth",
        "`true` requires credentials and a role on `cluster.admin.addr`, even from root. `false` \
         makes every local user an administrator.",
    )
    .default("if the registry has a login, only root and the node's user need none"),
    Key::string(
        "listen",
        "Listen address of the admin API for other hosts, such as `:5056`. Always uses TLS and \
         requires a [role](../guides/administration.md#roles).",
    ),
    Key::section(
        "tls",
        &[
            Key::string(
                "certificate",
                "PEM certificate chain for `cluster.admin.listen`. Reloaded on change.",
            )
            .default("that of `http.tls`, or else of `cluster.tls`"),
            Key::string("key", "PEM private key of the certificate."),
        ],
    ),
];

/// The port that `roadstead login` assumes.
pub(crate) const REMOTE_ADMIN_PORT: u16 = 5056;

const LOOPBACK: Expected = expected(
    "a loopback address and port (this listener has no TLS, and can be unauthenticated; for other \
     hosts, set cluster.admin.listen)",
    "127.0.0.1:5055",
);

/// Who can reach the admin API, apart from peers and local users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AdminAccess {
    /// `cluster.admin.requireauth`, if it is written out.
    pub(crate) requires_auth: Option<bool>,
    /// `cluster.admin.listen`
    pub(crate) listen: Option<Address>,
    /// The TLS settings of `listen`, or `None` if they are those of `http.tls`.
    pub(crate) tls: Option<HttpTls>,
}

/// The settings in other sections on which `cluster.admin` depends.
pub(super) struct Surroundings<'a> {
    pub(super) has_access_rules: bool,
    pub(super) http_tls: Option<&'a HttpTls>,
    pub(super) group: Option<&'a Group>,
}

pub(super) fn read(
    section: &mut Section<'_>,
    around: &Surroundings<'_>,
) -> (Administration, AdminAccess) {
    let is_given = section.node("addr").is_some();
    let parse = |text: &str| Address::parse(text).filter(Address::is_loopback);
    let addr = section.parsed("addr", LOOPBACK, parse);
    let local = Administration {
        addr: addr.unwrap_or_else(|| Address::loopback(ADMINISTRATION_PORT)),
        is_given,
    };
    let wanted = expected("a listen address", ":5056");
    let listen = tls::optional(section, "listen", wanted, Address::parse);
    let requires_auth = section
        .node("requireauth")
        .map(|_| section.boolean("requireauth", false));
    let peer_tls = around.group.and_then(|group| group.tls.as_ref());
    let files = certificate(&mut section.section("tls")).or_else(|| {
        let files = peer_tls.filter(|_| around.http_tls.is_none())?;
        Some((files.certificate.clone(), files.key.clone()))
    });
    let mut require = |is_met: bool, key: &'static str, what: &str| {
        if let Some(node) = section.node(key).filter(|_| !is_met) {
            let message = format!("{} requires {what}", section.name(key));
            section.report().error(&node.origin, message);
        }
    };
    let roles = "an access section, which assigns the roles";
    if listen.is_some() {
        require(around.has_access_rules, "listen", roles);
        require(
            files.is_some() || around.http_tls.is_some(),
            "listen",
            "a certificate in cluster.admin.tls, http.tls or cluster.tls",
        );
    }
    if requires_auth == Some(true) {
        require(around.has_access_rules, "requireauth", roles);
        require(
            around.group.is_none() || peer_tls.is_some(),
            "requireauth",
            "cluster.tls, because without it the peer port admits everyone as an administrator",
        );
    }
    let access = AdminAccess {
        requires_auth,
        listen,
        tls: files.map(|(chain, key)| HttpTls::with_files(around.http_tls, chain, key)),
    };
    (local, access)
}

fn certificate(section: &mut Section<'_>) -> Option<(PathBuf, PathBuf)> {
    let path = |text: &str| Some(PathBuf::from(text));
    let certificate = tls::optional(section, "certificate", tls::CERTIFICATE, path);
    let key = tls::optional(section, "key", tls::KEY, path);
    match (&certificate, &key) {
        (Some(_), None) => section.missing("key", tls::KEY),
        (None, Some(_)) => section.missing("certificate", tls::CERTIFICATE),
        _ => {}
    }
    certificate.zip(key)
}
