//! `http.trustedproxies` and `http.ratelimit`: how clients are identified and limited.

use std::num::NonZeroU32;

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::reading::{As, form};
use crate::values::Network;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Clients {
    /// Addresses or CIDR ranges whose `X-Forwarded-For` header is trusted.
    #[serde(rename = "trustedproxies", with = "As::<Vec<Network>>")]
    pub trusted_proxies: Vec<IpNet>,
    #[serde(rename = "ratelimit", with = "As::<Option<Limit>>")]
    pub rate_limit: Option<RateLimit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    pub per_second: NonZeroU32,
    pub burst: NonZeroU32,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct LimitKeys {
    /// Requests per second for each client on each node. Without this section, there is no limit.
    #[schemars(range(max = 1_000_000))]
    rate: NonZeroU32,
    /// Requests that an idle client may send without delay.
    #[schemars(range(max = 1_000_000), extend("otherwise" = "10 times `rate`"))]
    burst: Option<NonZeroU32>,
}

form!(Limit: LimitKeys => RateLimit, |keys| {
    let burst = keys.burst.or(NonZeroU32::new(10 * keys.rate.get()));
    Ok(RateLimit { per_second: keys.rate, burst: burst.unwrap_or(keys.rate) })
});
