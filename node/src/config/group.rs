//! The keys of `cluster` that configure a node as a member of a multi-node cluster.

use std::path::PathBuf;
use std::time::Duration;

use roadstead_cluster::metadata::level;
use roadstead_cluster::{Timing, milliseconds};

use super::address::Address;
use super::limits::{DRAIN_NOTICE, LOCAL_AFTER, PROPOSAL_TIMEOUT};
use super::reader::{Expected, Section, expected};

const LISTEN: Expected = expected("a listen address for peer traffic", "0.0.0.0:7400");
const NODE: Expected = expected("host:port", "node1.example:7400");
const NODES: Expected = expected("a list of host:port addresses", "[node1.example:7400]");
const LEVEL: Expected = expected(
    "a feature level of 6 or more (before you upgrade, remove a lower one from every member and \
     restart each with its present binary)",
    "6",
);
const NAME: Expected = expected("a name for the cluster, the same on every node", "prod");

/// The settings of a node in a multi-node cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    /// `cluster.name`. Default `roadstead`.
    pub(crate) name: String,
    /// `cluster.listen`.
    pub(crate) listen: Address,
    /// `cluster.advertise`: the address at which peers reach this node. Defaults to
    /// `cluster.listen`, if that names a host.
    pub(crate) advertise: Address,
    /// `cluster.members`, read at the first start only.
    pub(crate) members: Vec<Address>,
    /// `cluster.join`, read at the first start only.
    pub(crate) join: Option<Address>,
    /// `cluster.heartbeat` and `cluster.election`. Default 200 ms, and 700 ms to 1.1 s.
    pub(crate) timing: Timing,
    /// `cluster.proposaltimeout`: how long a write or a read waits for a leader. Default 10 s.
    pub(crate) proposal_timeout: Duration,
    /// `cluster.tls`: this node's certificate and the CA that it trusts. `None` means plaintext.
    pub(crate) tls: Option<Tls>,
    /// `cluster.reads`: how reads are served without a quorum.
    pub(crate) reads: Reads,
    /// `cluster.featurelevel`: the highest level that the cluster may be raised to. Defaults to the
    /// highest that this version supports.
    pub(crate) feature_level: Option<u64>,
    /// `cluster.drain`: the timing of a graceful shutdown.
    pub(crate) drain: Drain,
}

/// The PEM files for peer TLS, which are reloaded on change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tls {
    /// `ca`: the trusted CAs. Any holder of a certificate that they issued is a cluster member or
    /// an administrator.
    pub(crate) ca: PathBuf,
    /// `certificate`: this node's certificate chain, valid for the host in `cluster.advertise`.
    pub(crate) certificate: PathBuf,
    /// `key`: the certificate's private key.
    pub(crate) key: PathBuf,
}

/// The settings for reads without a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reads {
    /// `local_after`: how long a read by digest waits for a quorum before it is served from local
    /// state. Defaults to 5 s, which is longer than a leader election.
    pub(crate) local_after: Duration,
    /// `stale_tags: during-outage`: whether tags are also served from local state, with a warning.
    /// Defaults to `never`.
    pub(crate) are_stale_tags_served: bool,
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Drain {
    /// `notice`: how long `/readyz` fails while the node still serves requests. Defaults to 5 s.
    pub(crate) notice: Duration,
    /// `timeout`: how long requests in flight may take after the notice. Defaults to
    /// `http.draintimeout`.
    pub(crate) timeout: Option<Duration>,
}

impl Group {
    /// Reads the clustering keys. Returns `None` for a standalone node, which has no peer listener.
    pub(super) fn read(section: &mut Section<'_>) -> Option<Self> {
        let name = section.string("name", NAME);
        let listen = section.parsed("listen", LISTEN, Address::parse);
        let advertise = section.parsed("advertise", NODE, peer_address);
        let members = members(section);
        let join = section.parsed("join", NODE, peer_address);
        let timing = timing(section);
        let proposal_timeout =
            section.duration("proposaltimeout", Duration::from_secs(1), PROPOSAL_TIMEOUT);
        let is_insecure = section.boolean("insecure", false);
        let tls = tls(section);
        let reads = reads(&mut section.section("reads"));
        let feature_level = section.parsed("featurelevel", LEVEL, self::feature_level);
        let drain = drain(&mut section.section("drain"));
        let Some(listen) = listen else {
            let has_peer_settings = !members.is_empty() || join.is_some() || advertise.is_some();
            if has_peer_settings && section.node("listen").is_none() {
                section.missing("listen", LISTEN);
            }
            return None;
        };
        if !listen.is_loopback() && !is_insecure && tls.is_none() {
            reject_plaintext(section);
        }
        if !members.is_empty() && join.is_some() {
            reject_members_with_join(section);
        }
        let advertise = advertise.or_else(|| is_specific(&listen).then(|| listen.clone()));
        let Some(advertise) = advertise else {
            section.missing("advertise", NODE);
            return None;
        };
        Some(Self {
            name: name.unwrap_or_else(|| "roadstead".to_owned()),
            listen,
            advertise,
            members,
            join,
            timing,
            proposal_timeout,
            tls,
            reads,
            feature_level,
            drain,
        })
    }
}

fn tls(section: &mut Section<'_>) -> Option<Tls> {
    section.node("tls")?;
    let mut tls = section.section("tls");
    let mut file = |key, wanted| {
        let path = tls.string(key, wanted).map(PathBuf::from);
        if path.is_none() && tls.node(key).is_none() {
            tls.missing(key, wanted);
        }
        path
    };
    let ca = file(
        "ca",
        expected("a CA certificate file", "/etc/roadstead/ca.pem"),
    );
    let certificate = expected("a certificate file", "/etc/roadstead/node.pem");
    let certificate = file("certificate", certificate);
    let key = expected("a private key file", "/etc/roadstead/node.key");
    let key = file("key", key);
    Some(Tls {
        ca: ca?,
        certificate: certificate?,
        key: key?,
    })
}

fn reads(section: &mut Section<'_>) -> Reads {
    const WHEN: Expected = expected("never or during-outage", "never");
    let least = Duration::from_millis(10);
    Reads {
        local_after: section.duration("local_after", least, LOCAL_AFTER),
        are_stale_tags_served: section
            .parsed("stale_tags", WHEN, |text| match text {
                "never" => Some(false),
                "during-outage" => Some(true),
                _ => None,
            })
            .unwrap_or_default(),
    }
}

/// Reads `cluster.autoreplace`. Returns `None` if it is off.
pub(super) fn autoreplace(section: &mut Section<'_>) -> Option<Duration> {
    const SILENCE: Expected = expected("0s or a duration of at least 1s", "5m");
    let silence = section.duration("autoreplace", Duration::ZERO, Duration::ZERO);
    if !silence.is_zero()
        && silence < Duration::from_secs(1)
        && let Some(node) = section.node("autoreplace")
    {
        section.refuse(node, "autoreplace", SILENCE);
    }
    (!silence.is_zero()).then_some(silence)
}

fn feature_level(text: &str) -> Option<u64> {
    text.parse().ok().filter(|level| *level >= level::FLOOR)
}

fn drain(section: &mut Section<'_>) -> Drain {
    let is_given = section.node("timeout").is_some();
    let timeout = section.duration("timeout", Duration::ZERO, Duration::ZERO);
    Drain {
        notice: section.duration("notice", Duration::ZERO, DRAIN_NOTICE),
        timeout: is_given.then_some(timeout),
    }
}

/// Parses an address that peers can connect to: it needs a specific host and a nonzero port.
fn peer_address(text: &str) -> Option<Address> {
    let address = Address::parse(text)?;
    (is_specific(&address) && address.port() != 0).then_some(address)
}

fn is_specific(address: &Address) -> bool {
    address.host().is_some_and(|host| {
        let ip = host.parse::<std::net::IpAddr>();
        !ip.is_ok_and(|ip| ip.is_unspecified())
    })
}

fn members(section: &mut Section<'_>) -> Vec<Address> {
    let written = section.strings("members", NODES);
    let count = written.len();
    let members: Vec<Address> = written
        .iter()
        .filter_map(|text| peer_address(text))
        .collect();
    if members.len() < count
        && let Some(node) = section.node("members")
    {
        section.refuse(node, "members", NODES);
    }
    members
}

fn timing(section: &mut Section<'_>) -> Timing {
    let default = Timing::default();
    let of = |section: &mut Section<'_>, key, default: u64| {
        let default = Duration::from_millis(default);
        milliseconds(section.duration(key, Duration::from_millis(10), default))
    };
    let heartbeat = of(section, "heartbeat", default.heartbeat);
    let mut election = section.section("election");
    let election_min = of(&mut election, "min", default.election_min);
    let election_max = of(&mut election, "max", default.election_max);
    if heartbeat * 3 > election_min || election_min >= election_max {
        let message = format!(
            "cluster.election.min ({election_min}ms) must be at least three times \
             cluster.heartbeat ({heartbeat}ms), and less than cluster.election.max \
             ({election_max}ms)"
        );
        election.report().error(election.origin(), message);
    }
    Timing {
        heartbeat,
        election_min,
        election_max,
    }
}

fn reject_plaintext(section: &mut Section<'_>) {
    if let Some(entry) = section.entry("listen") {
        let message = "cluster.listen is not a loopback address, so peer traffic requires TLS; set \
             cluster.tls (`roadstead cluster certs` generates the files), or set \
             cluster.insecure: true on a trusted network";
        section.report().error(&entry.origin, message.to_owned());
    }
}

fn reject_members_with_join(section: &mut Section<'_>) {
    let message = "set either cluster.members (to bootstrap a cluster) or cluster.join (to join one), not \
         both";
    section.report().error(section.origin(), message.to_owned());
}
