//! `notifications.allow`: where the webhooks of projects may connect.

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::reading::{As, form, text_form};
use crate::values::network;

/// The destinations that an administrator has allowed. One must meet all three conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Destinations {
    pub networks: Vec<IpNet>,
    pub includes_public: bool,
    /// Lowercase patterns. Empty allows all.
    pub hosts: Vec<String>,
    /// Empty allows all.
    pub ports: Vec<u16>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Keys {
    /// Addresses and CIDR ranges that the webhooks of projects may connect to. `public` stands for
    /// the internet.
    #[serde(with = "As::<Vec<NetworkOrPublic>>")]
    #[schemars(extend("otherwise" = "no destination"))]
    networks: Vec<Option<IpNet>>,
    /// Patterns that the host of the URL must also match.
    #[serde(with = "As::<Vec<HostPattern>>")]
    #[schemars(extend("otherwise" = "any host"))]
    hosts: Vec<String>,
    /// Ports that the URL may use.
    #[serde(with = "As::<Vec<Port>>")]
    #[schemars(extend("otherwise" = "any port"))]
    ports: Vec<u16>,
}

text_form!(NetworkOrPublic => Option<IpNet>, "`public`, an address or a CIDR range", |text| {
    network(text).map(Some).or((text == "public").then_some(None))
});

text_form!(HostPattern => String, "a host name with wildcards, such as *.example.com", |text| {
    let is_valid = |it: char| it.is_ascii_alphanumeric() || "*?._-".contains(it);
    text.chars().all(is_valid).then(|| text.to_lowercase())
});

text_form!(Port => u16, "a port", |text| text.parse().ok());

form!(Allowed: Keys => Destinations, |Keys { networks, hosts, ports }| {
    if networks.is_empty() && !(hosts.is_empty() && ports.is_empty()) {
        return Err("allows nothing, because networks is missing; use [public] for the internet".into());
    }
    let includes_public = networks.contains(&None);
    let networks = networks.into_iter().flatten().collect();
    Ok(Destinations { networks, includes_public, hosts, ports })
});
