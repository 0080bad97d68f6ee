//! The HTTP clients of webhooks. Endpoints without their own `ca` share them.

use std::sync::OnceLock;

use reqwest::StatusCode;
use reqwest::redirect::{Action, Attempt, Policy};
use roadstead_base::net::egress::Guard;
use roadstead_base::net::outbound;
use roadstead_base::net::outbound::Client;
use roadstead_config::Webhook;

const REDIRECTS_MAX: usize = 5;

/// One client for each way to connect, created on first use.
#[derive(Default)]
pub(crate) struct Clients {
    guarded: OnceLock<Client>,
    open: OnceLock<Client>,
}

impl Clients {
    /// Returns the client of an endpoint. Every call that has a `guard` must have the same one.
    pub(crate) fn get(
        &self,
        config: &Webhook,
        guard: Option<&Guard>,
    ) -> Result<Client, outbound::Error> {
        let shared = match guard {
            _ if config.ca.is_some() => return create(config, guard),
            Some(_) => &self.guarded,
            None => &self.open,
        };
        if let Some(client) = shared.get() {
            return Ok(client.clone());
        }
        let client = create(config, guard)?;
        Ok(shared.get_or_init(|| client).clone())
    }
}

fn create(config: &Webhook, guard: Option<&Guard>) -> Result<Client, outbound::Error> {
    let ca = config.ca.as_ref();
    outbound::build(ca, outbound::ANY_HTTP, |builder| {
        let builder = builder.redirect(Policy::custom(redirect));
        match guard {
            Some(guard) => guard.restrict(builder),
            None => builder,
        }
    })
}

/// Follows a redirect only if it keeps the body and does not send secrets to another origin.
fn redirect(attempt: Attempt<'_>) -> Action {
    let keeps_body = matches!(
        attempt.status(),
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT
    );
    let previous = attempt.previous();
    let is_same_origin = previous
        .iter()
        .all(|it| it.origin() == attempt.url().origin());
    if keeps_body && is_same_origin && previous.len() <= REDIRECTS_MAX {
        attempt.follow()
    } else {
        attempt.stop()
    }
}
