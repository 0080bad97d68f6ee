//! The keys of `cluster` that configure a node as a member of a multi-node cluster.

use std::path::PathBuf;
use std::time::Duration;

use roadstead_cluster::metadata::level;
use roadstead_cluster::{Timing, milliseconds};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::limits::{LOCAL_AFTER, PROPOSAL_TIMEOUT};
use crate::reading::{As, Place, choice, form, text_form};
use crate::values::duration::show;
use crate::values::{Address, Digits, HostAndPort};

/// The settings of a node in a multi-node cluster.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Group {
    /// Cluster name; the same on every node.
    #[schemars(extend("default" = "roadstead"))]
    pub name: String,
    #[serde(skip)]
    pub listen: Address,
    #[serde(skip)]
    pub advertise: Address,
    /// Advertised addresses of the initial members. Used at first start only.
    #[serde(with = "As::<Vec<Peer>>")]
    pub members: Vec<Address>,
    /// Address of a member of the cluster to join. Used at first start only.
    #[serde(with = "As::<Option<Peer>>")]
    pub join: Option<Address>,
    #[serde(rename = "..timing", with = "As::<InMilliseconds>")]
    pub timing: Timing,
    /// Time a request waits for a leader.
    #[serde(rename = "proposaltimeout")]
    #[schemars(extend("default" = show(PROPOSAL_TIMEOUT), "shortest" = "1s"))]
    pub proposal_timeout: Duration,
    pub tls: Option<Tls>,
    pub reads: Reads,
    /// Highest feature level that the cluster may be raised to: 7 or more.
    #[serde(rename = "featurelevel", with = "As::<Option<FeatureLevel>>")]
    #[schemars(extend("otherwise" = "the highest that this version supports"))]
    pub feature_level: Option<u64>,
    pub drain: Drain,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct GroupKeys {
    #[serde(rename = "..group")]
    group: Group,
    /// Listen address for peer traffic. Enables clustering.
    #[serde(with = "As::<Option<HostAndPort>>")]
    listen: Option<Address>,
    /// Address at which peers reach this node.
    #[serde(with = "As::<Option<Peer>>")]
    #[schemars(extend("otherwise" = "`cluster.listen`, if it names a host"))]
    advertise: Option<Address>,
    /// Allow peer traffic without TLS on a non-loopback address.
    insecure: bool,
}

/// The PEM files for peer TLS, which are reloaded on change. Any holder of a certificate that the
/// CA issued is a member or an administrator.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Tls {
    /// PEM file of the CA that signs node and admin certificates.
    pub ca: PathBuf,
    /// PEM certificate chain for this node's advertised host.
    pub certificate: PathBuf,
    /// PEM private key of the certificate.
    pub key: PathBuf,
}

/// The settings for reads without a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Reads {
    /// Time a read by digest waits for quorum before using local metadata.
    #[schemars(extend("default" = show(LOCAL_AFTER), "shortest" = "10ms"))]
    pub local_after: Duration,
    /// `during-outage` also serves tags from local metadata without quorum.
    #[serde(rename = "stale_tags", with = "As::<StaleTags>")]
    #[schemars(extend("default" = "never"))]
    pub are_stale_tags_served: bool,
}

impl Default for Reads {
    fn default() -> Self {
        Self {
            local_after: LOCAL_AFTER,
            are_stale_tags_served: false,
        }
    }
}

/// The timing of a graceful shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Drain {
    /// Time `/readyz` fails at shutdown while the node still serves.
    #[schemars(extend("default" = "5s"))]
    pub notice: Duration,
    /// Time for requests to finish after the notice.
    #[schemars(extend("otherwise" = "same as `http.draintimeout`"))]
    pub timeout: Option<Duration>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct TimingKeys {
    /// Raft heartbeat interval.
    #[schemars(extend("default" = "200ms", "shortest" = "10ms"))]
    heartbeat: Duration,
    /// Minimum election timeout; at least three heartbeats.
    #[serde(rename = "election.min")]
    #[schemars(extend("default" = "700ms", "shortest" = "10ms"))]
    election_min: Duration,
    /// Maximum election timeout.
    #[serde(rename = "election.max")]
    #[schemars(extend("default" = "1100ms", "shortest" = "10ms"))]
    election_max: Duration,
}

form!(InMilliseconds: TimingKeys => Timing, |keys| Ok(Timing {
    heartbeat: milliseconds(keys.heartbeat),
    election_min: milliseconds(keys.election_min),
    election_max: milliseconds(keys.election_max),
}));

choice!(StaleTags => bool { "never" => false, "during-outage" => true });

text_form!(Peer => Address, "host:port, for example node1.example:7400", |text| {
    Address::parse(text).filter(|address| is_specific(address) && address.port() != 0)
});

form!(FeatureLevel: Digits => u64, |digits| {
    let wanted = "expected a feature level of 7 or more (before you upgrade, remove a lower one from \
                  every member and restart each with its present binary)";
    digits.0.parse().ok().filter(|level| *level >= level::FLOOR).ok_or(wanted.to_owned())
});

fn is_specific(address: &Address) -> bool {
    address.host().is_some_and(|host| {
        let ip = host.parse::<std::net::IpAddr>();
        !ip.is_ok_and(|ip| ip.is_unspecified())
    })
}

impl GroupKeys {
    /// Returns `None` for a standalone node, which has no peer listener.
    pub(super) fn finish(self, at: &Place<'_>) -> Option<Group> {
        let mut group = self.group;
        let Timing {
            heartbeat,
            election_min,
            election_max,
        } = group.timing;
        if heartbeat * 3 > election_min || election_min >= election_max {
            let problem = format!(
                "({election_min}ms) must be at least three times cluster.heartbeat \
                 ({heartbeat}ms), and less than cluster.election.max ({election_max}ms)"
            );
            at.refuse("election.min", problem);
        }
        let has_peers = !group.members.is_empty() || group.join.is_some();
        if self.listen.is_none() && self.advertise.is_none() && !has_peers {
            return None;
        }
        group.listen = at.require("listen", self.listen)?;
        if !group.listen.is_loopback() && !self.insecure && group.tls.is_none() {
            let problem = "is not a loopback address, so peer traffic requires TLS; set cluster.tls \
                (`roadstead cluster certs` generates the files), or set cluster.insecure: true on a \
                trusted network";
            at.refuse("listen", problem);
        }
        if !group.members.is_empty() && group.join.is_some() {
            at.error(
                "set either cluster.members (to bootstrap a cluster) or cluster.join (to join one), \
                 not both",
            );
        }
        let own = is_specific(&group.listen).then(|| group.listen.clone());
        group.advertise = at.require("advertise", self.advertise.or(own))?;
        Some(group)
    }
}
