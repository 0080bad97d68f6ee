//! Decides which requests go through a proxy, for every HTTP client of the node.
//!
//! `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` mean what they do to a Go program, because a host's
//! other container tools share them.

use std::env;
use std::net::IpAddr;
use std::sync::LazyLock;

use ipnet::IpNet;
use url::{Host, Position, Url};

/// Precedes the proxy's address in an error.
pub const THROUGH: &str = "through the proxy";

struct Environment {
    http: Option<Url>,
    https: Option<Url>,
    exceptions: String,
}

static ENVIRONMENT: LazyLock<Environment> = LazyLock::new(|| Environment {
    http: variable("HTTP_PROXY").and_then(|text| parse(&text)),
    https: variable("HTTPS_PROXY").and_then(|text| parse(&text)),
    exceptions: variable("NO_PROXY").unwrap_or_default(),
});

fn variable(name: &str) -> Option<String> {
    let values = [name, &name.to_lowercase()].map(env::var);
    values.into_iter().flatten().find(|value| !value.is_empty())
}

fn parse(proxy: &str) -> Option<Url> {
    let scheme = if proxy.contains("://") { "" } else { "http://" };
    Url::parse(&format!("{scheme}{proxy}")).ok()
}

/// Returns the proxy for a request, in the form that [`reqwest::Proxy::custom`] takes.
pub fn for_url(url: &Url) -> Option<Url> {
    let proxy = match url.scheme() {
        "https" => ENVIRONMENT.https.as_ref()?,
        _ => ENVIRONMENT.http.as_ref()?,
    };
    (!is_loopback(url) && !is_exempt(&ENVIRONMENT.exceptions, url)).then(|| proxy.clone())
}

/// Names the proxy of a request for an error, without its credentials.
pub fn route(url: &Url) -> Option<String> {
    let proxy = for_url(url)?;
    let address = &proxy[Position::BeforeHost..Position::AfterPort];
    Some(format!("{THROUGH} {address}"))
}

/// Returns whether the URL names this machine's loopback interface, which no proxy can reach.
pub fn is_loopback(url: &Url) -> bool {
    url.host() == Some(Host::Domain("localhost")) || address(url).is_some_and(|it| it.is_loopback())
}

fn address(url: &Url) -> Option<IpAddr> {
    match url.host()? {
        Host::Domain(_) => None,
        Host::Ipv4(address) => Some(address.into()),
        Host::Ipv6(address) => Some(address.into()),
    }
}

fn is_exempt(exceptions: &str, url: &Url) -> bool {
    exceptions.split(',').any(|it| matches(it.trim(), url))
}

fn matches(entry: &str, url: &Url) -> bool {
    if let Ok(network) = entry.parse().or(entry.parse::<IpAddr>().map(IpNet::from)) {
        return address(url).is_some_and(|it| network.contains(&it));
    }
    let host = match entry.rsplit_once(':') {
        Some((host, port)) if port.parse().ok() == url.port_or_known_default() => host,
        _ => entry,
    };
    let parent = host.strip_prefix("*.").or(host.strip_prefix('.'));
    match (Host::parse(parent.unwrap_or(host)), url.host()) {
        _ if entry == "*" => true,
        (Ok(Host::Domain(domain)), Some(Host::Domain(name))) => name
            .strip_suffix(&domain)
            .is_some_and(|rest| rest.ends_with('.') || rest.is_empty() && parent.is_none()),
        (Ok(listed), Some(requested)) => parent.is_none() && listed == requested,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_match_as_in_go() {
        for (exceptions, exempt, proxied) in [
            ("corp.test", "corp.test a.b.corp.test:1", "mycorp.test"),
            (".corp.test", "a.corp.test", "corp.test"),
            ("x.test, *.Corp.Test ,", "A.corp.test", "corp.test y.test"),
            ("corp.test:9000", "a.corp.test:9000", "corp.test"),
            ("*.corp.test:443", "a.corp.test", "a.corp.test:444"),
            ("bücher.test", "xn--bcher-kva.test", "bucher.test"),
            ("10.1.2.3", "10.1.2.3:1", "10.1.2.30"),
            ("10.1.2.3:9000", "10.1.2.3:9000", "10.1.2.3"),
            ("10.1.2.3/8,fd00::/8", "10.9.9.9 [fd01::1]", "11.0.0.1"),
            ("fd00::1,[fd00::2]:1", "[fd00::1] [fd00::2]:1", "[fd00::2]"),
            ("x.test,*", "a.test 10.1.2.3 [fd00::1]", ""),
            (",.,*.,:443,a*.test,10.*", "", "a.test 10.1.2.3"),
        ] {
            for (hosts, expected) in [(exempt, true), (proxied, false)] {
                for host in hosts.split_whitespace() {
                    let url = Url::parse(&format!("https://{host}/")).unwrap();
                    assert_eq!(is_exempt(exceptions, &url), expected, "{exceptions} {host}");
                }
            }
        }
    }
}
