//! Network addresses in Go's syntax: `:5000`, `localhost:5000`, `[::1]:5000`.
//!
//! Host names are resolved when binding or connecting, not during parsing.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::{fmt, io, vec};

use crate::limits::HOST_NAME_BYTES_MAX;
use crate::reading::text_form;

pub(crate) const LISTEN: &str =
    "host:port (IPv6 addresses in brackets), for example localhost:5000 or :5000";

text_form!(HostAndPort => Address, LISTEN, Address::parse);

/// A host and a port. Implements [`ToSocketAddrs`] for binding and connecting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Address {
    /// The host without brackets, or `None` for all interfaces.
    ///
    /// Invariant: an IP address, or a name made of letters, digits, `-`, `.` and `_`.
    host: Option<String>,
    port: u16,
}

impl Address {
    /// Returns the wildcard address with this port.
    pub(crate) fn wildcard(port: u16) -> Self {
        Self { host: None, port }
    }

    /// Returns the IPv4 loopback address with this port.
    pub fn loopback(port: u16) -> Self {
        let host = Some(Ipv4Addr::LOCALHOST.to_string());
        Self { host, port }
    }

    /// Returns whether the address is reachable only from this machine. Names are not resolved:
    /// only `localhost` is trusted to be local.
    pub fn is_loopback(&self) -> bool {
        self.host.as_deref().is_some_and(|host| {
            let address = host.parse::<IpAddr>();
            host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback())
        })
    }

    /// Parses an address. Returns `None` if the port is missing or the host is invalid.
    ///
    /// Unlike Go, it does not accept a service name as the port.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        if port.is_empty() || !port.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let port = port.parse().ok()?;
        if host.is_empty() {
            return Some(Self::wildcard(port));
        }
        let host = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']').filter(|host| is_ipv6(host))?,
            None => Some(host).filter(|host| is_name(host))?,
        };
        Some(Self {
            host: Some(host.to_owned()),
            port,
        })
    }

    /// Returns the host without brackets, or `None` for all interfaces.
    pub fn host(&self) -> Option<&str> {
        self.host.as_deref()
    }

    /// Returns the port. Zero lets the operating system choose one when binding.
    pub fn port(&self) -> u16 {
        self.port
    }
}

fn is_ipv6(host: &str) -> bool {
    // A link-local address names its interface: `fe80::1%eth0`.
    let (address, zone) = host.split_once('%').unwrap_or((host, "0"));
    address.parse::<Ipv6Addr>().is_ok() && is_name(zone)
}

fn is_name(host: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    (1..=HOST_NAME_BYTES_MAX).contains(&host.len()) && host.bytes().all(allowed)
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.as_deref() {
            None => write!(formatter, ":{}", self.port),
            Some(host) if host.contains(':') => write!(formatter, "[{host}]:{}", self.port),
            Some(host) => write!(formatter, "{host}:{}", self.port),
        }
    }
}

impl ToSocketAddrs for Address {
    type Iter = vec::IntoIter<SocketAddr>;

    /// Resolves the address. Without a host, yields the unspecified IPv6 address and then the IPv4
    /// one.
    ///
    /// On Linux the first usually serves both families; the second is for machines without IPv6.
    /// The caller must stop at the first address that binds, as the standard library does.
    fn to_socket_addrs(&self) -> io::Result<Self::Iter> {
        match self.host.as_deref() {
            Some(host) => (host, self.port).to_socket_addrs(),
            None => {
                let hosts: [IpAddr; 2] =
                    [Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()];
                let addresses = hosts.map(|host| SocketAddr::new(host, self.port));
                Ok(Vec::from(addresses).into_iter())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_addresses_and_writes_them_back() {
        for text in [
            ":5000",
            ":0",
            "localhost:5000",
            "127.0.0.1:5000",
            "0.0.0.0:80",
            "registry.example.com:443",
            "my_host-1:65535",
            "[::1]:5000",
            "[::]:5000",
            "[fe80::1%eth0]:5000",
        ] {
            let address = Address::parse(text);
            assert_eq!(
                address.map(|address| address.to_string()).as_deref(),
                Some(text)
            );
        }
    }

    #[test]
    fn rejects_invalid_addresses() {
        let longest = "h".repeat(HOST_NAME_BYTES_MAX);
        assert!(Address::parse(&format!("{longest}:80")).is_some());
        for text in [
            &format!("h{longest}:80"),
            "",
            ":",
            "5000",
            "localhost",
            "localhost:",
            "localhost:http",
            "localhost:+80",
            "localhost:65536",
            "localhost:-1",
            "::1:5000",
            "[::1]",
            "[::1:5000",
            "[localhost]:5000",
            "[::1%]:5000",
            "http://localhost:5000",
            "local host:5000",
            "tcp://10.0.0.1:80",
        ] {
            assert_eq!(Address::parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn address_without_host_resolves_to_both_families() {
        let addresses: Vec<String> = Address::wildcard(5000)
            .to_socket_addrs()
            .unwrap()
            .map(|address| address.to_string())
            .collect();
        assert_eq!(addresses, ["[::]:5000", "0.0.0.0:5000"]);
    }
}
