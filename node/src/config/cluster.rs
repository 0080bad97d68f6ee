//! The `cluster` section, which Distribution does not have.

use std::path::PathBuf;
use std::time::Duration;

use super::address::Address;
use super::administration::{self, AdminAccess, Surroundings};
use super::group::{Group, autoreplace};
use super::http::Http;
use super::reader::{Section, expected};
use super::schema::Key;
use super::storage::Driver;

/// The keys of `cluster`.
pub(super) const KEYS: &[Key] = &[
    Key::string(
        "datadir",
        "Metadata directory, on a local disk. Required in a cluster.",
    )
    .default("`roadstead/metadata` under the filesystem root; otherwise temporary"),
    Key::section("admin", administration::KEYS),
    Key::string("name", "Cluster name; the same on every node.").default("roadstead"),
    Key::string(
        "listen",
        "Listen address for peer traffic. Enables clustering.",
    ),
    Key::string("advertise", "Address at which peers reach this node.")
        .default("`cluster.listen`, if it names a host"),
    Key::strings(
        "members",
        "Advertised addresses of the initial members. Used at first start only.",
    ),
    Key::string(
        "join",
        "Address of a member of the cluster to join. Used at first start only.",
    ),
    Key::section(
        "tls",
        &[
            Key::string(
                "ca",
                "PEM file of the CA that signs node and admin certificates.",
            ),
            Key::string(
                "certificate",
                "PEM certificate chain for this node's advertised host.",
            ),
            Key::string("key", "PEM private key of the certificate."),
        ],
    ),
    Key::boolean(
        "insecure",
        "Allow peer traffic without TLS on a non-loopback address.",
    )
    .default("false"),
    Key::duration("heartbeat", "Raft heartbeat interval.").default("200ms"),
    Key::section(
        "election",
        &[
            Key::duration(
                "min",
                "Minimum election timeout; at least three heartbeats.",
            )
            .default("700ms"),
            Key::duration("max", "Maximum election timeout.").default("1100ms"),
        ],
    ),
    Key::duration(
        "autoreplace",
        "Time a member must be silent before an empty node at its address replaces it; at least \
         `1s`. `0s` disables this. The leader's value applies.",
    )
    .default("0s"),
    Key::boolean(
        "forward",
        "Keep a sick node ready, and forward its client connections to a healthy member.",
    )
    .default("false"),
    Key::duration("proposaltimeout", "Time a request waits for a leader.").default("10s"),
    Key::section(
        "reads",
        &[
            Key::duration(
                "local_after",
                "Time a read by digest waits for quorum before using local metadata.",
            )
            .default("5s"),
            Key::string(
                "stale_tags",
                "`during-outage` also serves tags from local metadata without quorum.",
            )
            .default("never"),
        ],
    ),
    Key::integer(
        "featurelevel",
        "Highest feature level that the cluster may be raised to: 6 or more.",
    )
    .default("the highest that this version supports"),
    Key::section(
        "drain",
        &[
            Key::duration(
                "notice",
                "Time `/readyz` fails at shutdown while the node still serves.",
            )
            .default("5s"),
            Key::duration("timeout", "Time for requests to finish after the notice.")
                .default("same as `http.draintimeout`"),
        ],
    ),
];

/// The default port of the admin API.
pub(crate) const ADMINISTRATION_PORT: u16 = 5055;

/// This node's cluster settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterConfig {
    /// `cluster.datadir`: the directory for the node's metadata, which must be on a local disk.
    /// Defaults to `roadstead/metadata` under the root of the filesystem driver; other drivers use
    /// a temporary directory. Required in a cluster.
    pub(crate) data: DataDirectory,
    /// The settings for replicating metadata with peers, or `None` for a standalone node.
    pub(crate) group: Option<Group>,
    /// `cluster.admin`: the admin API listener.
    pub(crate) administration: Administration,
    /// The keys of `cluster.admin` other than `addr`.
    pub(crate) admin_access: AdminAccess,
    /// `cluster.autoreplace`; `None` if it is off.
    pub(crate) autoreplace: Option<Duration>,
    /// `cluster.forward`
    pub(crate) forwards: bool,
}

/// The settings of the gRPC admin API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Administration {
    /// `cluster.admin.addr`: the listen address. It must be a loopback address, because it has no
    /// TLS. Defaults to `127.0.0.1:5055`.
    pub(crate) addr: Address,
    /// Whether the address was set explicitly. If so, the node fails to start when it cannot bind
    /// it.
    pub(crate) is_given: bool,
}

/// The location of a node's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DataDirectory {
    /// A persistent directory.
    At(PathBuf),
    /// A temporary directory. With an object store, the metadata is restored from the archive at
    /// each start.
    Temporary,
}

impl ClusterConfig {
    /// Reads `cluster` from the root section.
    pub(super) fn read(root: &mut Section<'_>, driver: &Driver, http: &Http) -> Self {
        let has_access_rules = root.entry("access").is_some();
        let mut section = root.section("cluster");
        let wanted = expected("a local directory", "/var/lib/roadstead/metadata");
        let given = section.string("datadir", wanted).map(PathBuf::from);
        let is_given = section.node("datadir").is_some();
        let group = Group::read(&mut section);
        let autoreplace = autoreplace(&mut section);
        if group.is_some() && !is_given {
            section.missing("datadir", wanted);
        }
        let data = match (given, driver) {
            (Some(directory), _) => DataDirectory::At(directory),
            (None, Driver::Filesystem { root }) => {
                DataDirectory::At(root.join("roadstead").join("metadata"))
            }
            (None, _) => DataDirectory::Temporary,
        };
        let around = Surroundings {
            has_access_rules,
            http_tls: http.tls.as_ref(),
            group: group.as_ref(),
        };
        let (administration, admin_access) =
            administration::read(&mut section.section("admin"), &around);
        Self {
            data,
            group,
            administration,
            admin_access,
            autoreplace,
            forwards: section.boolean("forward", false),
        }
    }
}
