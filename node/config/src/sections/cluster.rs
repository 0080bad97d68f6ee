//! The `cluster` section, which Distribution does not have.

pub(crate) mod administration;
pub(crate) mod group;

use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;

use self::administration::{AdminAccess, AdminKeys, Administration, Surroundings};
use self::group::{Group, GroupKeys};
use crate::reading::{As, Place, form};
use crate::{Driver, Http};

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct ClusterConfig {
    #[serde(skip)]
    pub data: DataDirectory,
    /// The settings for replicating metadata with peers, or `None` for a standalone node.
    #[serde(skip)]
    pub group: Option<Group>,
    #[serde(skip)]
    pub administration: Administration,
    #[serde(skip)]
    pub admin_access: AdminAccess,
    /// Time a member must be silent before an empty node at its address replaces it; at least `1s`.
    /// `0s` disables this. The leader's value applies.
    #[serde(with = "As::<Silence>")]
    #[schemars(extend("default" = "0s"))]
    pub autoreplace: Option<Duration>,
    /// Keep a sick node ready, and forward its client connections to a healthy member.
    #[serde(rename = "forward")]
    pub forwards: bool,
}

form!(Silence: Duration => Option<Duration>, |silence| match silence.as_nanos() {
    0 => Ok(None),
    1..1_000_000_000 => Err("expected 0s or a duration of at least 1s".to_owned()),
    _ => Ok(Some(silence)),
});

#[derive(Deserialize, JsonSchema)]
pub(crate) struct ClusterKeys {
    #[serde(rename = "..cluster")]
    cluster: ClusterConfig,
    /// Metadata directory, on a local disk. Required in a cluster.
    #[schemars(extend("otherwise" = "`roadstead/metadata` under the filesystem root; otherwise temporary"))]
    datadir: Option<PathBuf>,
    admin: AdminKeys,
    #[serde(rename = "..group")]
    group: GroupKeys,
}

/// The location of a node's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum DataDirectory {
    /// A persistent directory.
    At(PathBuf),
    /// A temporary directory. With an object store, the metadata is restored from the archive at
    /// each start.
    #[default]
    Temporary,
}

impl ClusterKeys {
    pub(crate) fn finish(self, root: &Place<'_>, driver: &Driver, http: &Http) -> ClusterConfig {
        let (mut cluster, at) = (self.cluster, root.at("cluster"));
        cluster.group = self.group.finish(&at);
        if cluster.group.is_some() && self.datadir.is_none() {
            at.refuse(
                "datadir",
                "is missing; a member needs a directory on a local disk",
            );
        }
        cluster.data = match (self.datadir, driver) {
            (Some(directory), _) => DataDirectory::At(directory),
            (None, Driver::Filesystem { root }) => {
                DataDirectory::At(root.join("roadstead").join("metadata"))
            }
            (None, _) => DataDirectory::Temporary,
        };
        let around = Surroundings {
            has_access_rules: root.is_written("access"),
            http_tls: http.tls.as_ref(),
            group: cluster.group.as_ref(),
        };
        (cluster.administration, cluster.admin_access) =
            self.admin.finish(&at.at("admin"), &around);
        cluster
    }
}
