//! The user agent of a request.

use actix_web::http::header::USER_AGENT;
use actix_web::{HttpMessage, HttpRequest};
use roadstead_base::net::agent::{Agent, Product};

/// Parses the header for [`of`].
pub(crate) fn remember(request: &HttpRequest) {
    let agent = of(request);
    request.extensions_mut().insert(agent);
}

pub(crate) fn of(request: &HttpRequest) -> Agent {
    request.extensions().get().copied().unwrap_or_else(|| {
        let header = request.headers().get(USER_AGENT);
        let text = header.map(|value| String::from_utf8_lossy(value.as_bytes()));
        let mut agent = Agent::parse(&text.unwrap_or_default());
        // nerdctl and some builds of containerd have Buildx's user agent, but trace nothing.
        if agent.product == Product::Buildx && !request.headers().contains_key("traceparent") {
            agent.product = Product::Runtime;
        }
        agent
    })
}
