//! Limits the requests to untrusted URLs to the destinations that an administrator has allowed.
//!
//! The addresses are checked as the client resolves them for each connection, so a name cannot
//! change between the check and the request. A proxy would resolve the name itself, and is not used.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use reqwest::ClientBuilder;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use roadstead_config::Destinations;
use roadstead_proto::wildcard;
use url::{Host, Url};

const fn v4(address: [u8; 4], length: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::from_octets(address)), length)
}

const fn v6(first: u16, second: u16, length: u8) -> IpNet {
    let address = Ipv6Addr::new(first, second, 0, 0, 0, 0, 0, 0);
    IpNet::new_assert(IpAddr::V6(address), length)
}

/// Global unicast. It excludes the IPv6 ranges that are local or translated to IPv4.
const GLOBAL_V6: IpNet = v6(0x2000, 0, 3);

/// The special-purpose ranges of RFC 6890 and its updates, multicast, and the address at which
/// Azure's hosts serve their guests.
const NOT_PUBLIC: [IpNet; 19] = [
    v4([0, 0, 0, 0], 8),
    v4([10, 0, 0, 0], 8),
    v4([100, 64, 0, 0], 10),
    v4([127, 0, 0, 0], 8),
    v4([168, 63, 129, 16], 32),
    v4([169, 254, 0, 0], 16),
    v4([172, 16, 0, 0], 12),
    v4([192, 0, 0, 0], 24),
    v4([192, 0, 2, 0], 24),
    v4([192, 88, 99, 0], 24),
    v4([192, 168, 0, 0], 16),
    v4([198, 18, 0, 0], 15),
    v4([198, 51, 100, 0], 24),
    v4([203, 0, 113, 0], 24),
    v4([224, 0, 0, 0], 3),
    v6(0x2001, 0, 23),
    v6(0x2001, 0xdb8, 32),
    v6(0x2002, 0, 16),
    v6(0x3fff, 0, 20),
];

fn is_public(address: IpAddr) -> bool {
    (address.is_ipv4() || GLOBAL_V6.contains(&address))
        && !NOT_PUBLIC.iter().any(|it| it.contains(&address))
}

/// Does not name the address, which would reveal the records of internal names.
fn refusal(what: &str, key: &str) -> String {
    format!(
        "the {what} is not allowed for the webhooks of projects; an administrator can add it to \
         `notifications.allow.{key}`"
    )
}

/// Enforces `notifications.allow`.
#[derive(Debug, Clone)]
pub struct Guard(Arc<Destinations>);

impl Guard {
    pub fn new(allowed: &Destinations) -> Self {
        Self(Arc::new(allowed.clone()))
    }

    fn allows(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.includes_public && is_public(address)
            || self.0.networks.iter().any(|it| it.contains(&address))
    }

    /// Checks what the URL itself reveals. A client resolves no literal address, so this must pass
    /// before every request.
    pub fn check(&self, url: &Url) -> Result<(), String> {
        let allowed = &self.0;
        let is_reachable = match url.host() {
            Some(Host::Ipv4(address)) => self.allows(address.into()),
            Some(Host::Ipv6(address)) => self.allows(address.into()),
            Some(Host::Domain(_)) => allowed.includes_public || !allowed.networks.is_empty(),
            None => false,
        };
        let (host, port) = (url.host_str(), url.port_or_known_default());
        let matches = |pattern: &String| host.is_some_and(|it| wildcard::matches(pattern, it));
        if !is_reachable {
            Err(refusal("address", "networks"))
        } else if !allowed.hosts.is_empty() && !allowed.hosts.iter().any(matches) {
            Err(refusal("host", "hosts"))
        } else if !allowed.ports.is_empty() && !port.is_some_and(|it| allowed.ports.contains(&it)) {
            Err(refusal("port", "ports"))
        } else {
            Ok(())
        }
    }

    /// Makes a client connect to allowed addresses only. It must not follow redirects to other
    /// origins.
    pub fn restrict(&self, builder: ClientBuilder) -> ClientBuilder {
        builder.no_proxy().dns_resolver(self.clone())
    }
}

impl Resolve for Guard {
    fn resolve(&self, name: Name) -> Resolving {
        let guard = self.clone();
        Box::pin(async move {
            let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
            let allowed: Vec<SocketAddr> = found.filter(|it| guard.allows(it.ip())).collect();
            if allowed.is_empty() {
                return Err(refusal("address", "networks").into());
            }
            Ok(Box::new(allowed.into_iter()) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_excludes_local_and_translated_addresses() {
        let guard = Guard::new(&Destinations {
            includes_public: true,
            ..Destinations::default()
        });
        let allows = |text: &str| guard.allows(text.parse().unwrap());
        let local = "0.0.0.0 10.1.2.3 100.64.0.1 127.0.0.1 169.254.0.1 172.31.0.1 255.255.255.255 \
                     :: ::1 ::ffff:10.1.2.3 64:ff9b::a01:203 2002:a01:203:: fd00::1 fe80::1";
        for address in local.split(' ') {
            assert!(!allows(address), "{address}");
        }
        assert!(
            ["172.32.0.1", "::ffff:172.32.0.1", "2400::1"]
                .into_iter()
                .all(allows)
        );
    }
}
