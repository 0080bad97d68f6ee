//! `http.trustedproxies` and `http.ratelimit`: how clients are identified and limited.

use std::net::IpAddr;
use std::num::NonZeroU32;

use ipnet::IpNet;

use super::reader::{Section, expected};
use super::schema::Key;

pub(super) const TRUSTED_PROXIES: Key = Key::strings(
    "trustedproxies",
    "Addresses or CIDR ranges whose `X-Forwarded-For` header is trusted.",
);

pub(super) const RATE_LIMIT: Key = Key::section(
    "ratelimit",
    &[
        Key::integer("rate", "Requests per second for each client on each node.")
            .default("no limit"),
        Key::integer(
            "burst",
            "Requests that an idle client may send without delay.",
        )
        .default("10 times `rate`"),
    ],
);

/// How clients are identified and limited.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Clients {
    pub(crate) trusted_proxies: Vec<IpNet>,
    pub(crate) rate_limit: Option<RateLimit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RateLimit {
    pub(crate) per_second: NonZeroU32,
    pub(crate) burst: NonZeroU32,
}

impl Clients {
    pub(super) fn read(http: &mut Section<'_>) -> Self {
        let wanted = expected("a list of IP addresses or CIDR ranges", "[10.0.0.0/8]");
        let proxies: Option<Vec<IpNet>> = http
            .strings("trustedproxies", wanted)
            .iter()
            .map(|text| network(text))
            .collect();
        if let (None, Some(node)) = (&proxies, http.node("trustedproxies")) {
            http.refuse(node, "trustedproxies", wanted);
        }
        Self {
            trusted_proxies: proxies.unwrap_or_default(),
            rate_limit: http
                .node("ratelimit")
                .and_then(|_| rate_limit(&mut http.section("ratelimit"))),
        }
    }
}

/// Parses a CIDR range or a single address.
pub(super) fn network(text: &str) -> Option<IpNet> {
    let address = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(address)
}

fn rate_limit(section: &mut Section<'_>) -> Option<RateLimit> {
    let wanted = expected("an integer from 1 to 1000000", "100");
    if section.node("rate").is_none() {
        section.missing("rate", wanted);
    }
    let rate = section.integer("rate", 1..=1_000_000, 0, wanted);
    let burst = section.integer("burst", 1..=1_000_000, 10 * rate, wanted);
    Some(RateLimit {
        per_second: NonZeroU32::new(rate)?,
        burst: NonZeroU32::new(burst)?,
    })
}
