//! Client addresses behind proxies, and per-client rate limits.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use governor::clock::Clock;
use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use ipnet::IpNet;

use super::cache::Cache;
use crate::AuthError;

/// The address of a client, after resolving trusted proxies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientAddress(pub IpAddr);

impl ClientAddress {
    /// The unit that limits apply to. One IPv6 host usually controls a whole /64.
    pub(crate) fn network(self) -> IpAddr {
        match self.0 {
            IpAddr::V4(_) => self.0,
            IpAddr::V6(address) => {
                Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into()
            }
        }
    }
}

#[derive(PartialEq, Eq, Hash)]
enum Client {
    User(String),
    Anonymous(IpAddr),
}

#[derive(Default)]
pub struct Clients {
    proxies: Vec<IpNet>,
    quota: Option<Quota>,
    limiters: Cache<Client, DefaultDirectRateLimiter>,
}

impl Clients {
    pub fn new(config: &roadstead_config::Clients) -> Self {
        Self {
            proxies: config.trusted_proxies.clone(),
            quota: config
                .rate_limit
                .map(|limit| Quota::per_second(limit.per_second).allow_burst(limit.burst)),
            limiters: Cache::default(),
        }
    }

    /// Returns whether `http.trustedproxies` includes an address.
    pub fn is_proxy(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.proxies.iter().any(|proxy| proxy.contains(&address))
    }

    /// Follows `X-Forwarded-For` from the right while each hop is a trusted proxy. The client
    /// controls everything further left.
    pub fn resolve<'a>(
        &self,
        peer: IpAddr,
        forwarded_for: impl DoubleEndedIterator<Item = &'a [u8]>,
    ) -> ClientAddress {
        let mut hops = forwarded_for
            .flat_map(|header| header.split(|byte| *byte == b','))
            .rev();
        let mut client = peer.to_canonical();
        while self.is_proxy(client)
            && let Some(hop) = hops.next().and_then(parse_hop)
        {
            client = hop.to_canonical();
        }
        ClientAddress(client)
    }

    /// Counts a request against its authenticated user, or else against its address.
    pub fn limit(&self, user: Option<&str>, address: ClientAddress) -> Result<(), AuthError> {
        let Some(quota) = self.quota else {
            return Ok(());
        };
        let client = user.map_or(Client::Anonymous(address.network()), |name| {
            Client::User(name.to_owned())
        });
        let mut limiters = self.limiters.lock();
        let limiter = limiters.get_or_insert(client, || RateLimiter::direct(quota));
        limiter
            .check()
            .map_err(|until| AuthError::RateLimited(until.wait_time_from(limiter.clock().now())))
    }
}

fn parse_hop(bytes: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(bytes).ok()?.trim();
    text.parse()
        .or_else(|_| text.parse().map(|address: SocketAddr| address.ip()))
        .ok()
}
