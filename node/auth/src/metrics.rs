//! Metrics of authentication.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use roadstead_base::telemetry::Metrics;

use crate::AuthError;

/// Counts refused requests by reason.
#[derive(Debug, Default, Clone)]
pub struct Refusals(Family<[(&'static str, &'static str); 1], Counter>);

impl Refusals {
    pub fn register(&self, metrics: &Metrics) {
        let counts = self.0.clone();
        metrics.set_source("auth", move |scrape| {
            let help = "Requests refused by authentication, access rules or rate limits";
            scrape.metric("roadstead_auth_refusals", help, &counts)
        });
    }

    pub fn count(&self, error: &AuthError) {
        let reason = match error {
            AuthError::Required => "anonymous",
            AuthError::InvalidCredentials
            | AuthError::RobotExpired
            | AuthError::RobotDisabled
            | AuthError::Withheld => "invalid_credentials",
            AuthError::InvalidToken(_) => "invalid_token",
            AuthError::InsufficientScope => "insufficient_scope",
            AuthError::Forbidden { .. } | AuthError::RoleRequired(_) => "denied",
            AuthError::Backoff(_) => "backoff",
            AuthError::RateLimited(_) => "rate_limit",
            AuthError::BadRequest(_) | AuthError::Registry(_) => return,
        };
        self.0.get_or_create(&[("reason", reason)]).inc();
    }
}

pub fn sample_metrics(metrics: &Metrics) {
    let refusals = Refusals::default();
    refusals.register(metrics);
    refusals.count(&AuthError::Required);
}
