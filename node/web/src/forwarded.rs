//! Recognizes a proxy that adds no header by the name under which it was called.

use std::net::SocketAddr;

use actix_web::HttpRequest;
use actix_web::http::header::HOST;
use roadstead_http::guard::names_loopback;
use url::Url;

/// Returns whether a request names an address at which `listener` cannot be reached directly.
pub(crate) fn is_for_another_address(request: &HttpRequest, listener: SocketAddr) -> bool {
    let header = request.headers().get(HOST).and_then(|it| it.to_str().ok());
    let authority = request.uri().authority().map(|it| it.as_str());
    !header
        .or(authority)
        .is_some_and(|host| can_reach(host, listener))
}

/// A name of this machine's loopback interface can have any port, as with a tunnel.
fn can_reach(host: &str, listener: SocketAddr) -> bool {
    let Ok(url) = Url::parse(&format!("http://{host}")) else {
        return false;
    };
    let has_same_port = match url.port() {
        Some(port) => port == listener.port(),
        None => matches!(listener.port(), 80 | 443),
    };
    names_loopback(&url) || has_same_port && !listener.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_direct_client_names_the_port_and_a_reachable_host() {
        for (host, listener, is_direct) in [
            ("localhost:5000", "127.0.0.1:5000", true),
            ("registry.localhost:5000", "127.0.0.1:5000", true),
            ("localhost.example:5000", "127.0.0.1:5000", false),
            ("localhost:8080", "0.0.0.0:5000", true),
            ("[::1]:5000", "[::]:5000", true),
            ("server.example:5000", "0.0.0.0:5000", true),
            ("server.example", "0.0.0.0:443", true),
            ("server.example", "0.0.0.0:5000", false),
            ("server.example:8443", "0.0.0.0:5000", false),
            ("server.example:5000", "127.0.0.1:5000", false),
            ("", "0.0.0.0:5000", false),
        ] {
            let found = can_reach(host, listener.parse().unwrap());
            assert_eq!(found, is_direct, "{host} {listener}");
        }
    }
}
