//! AWS's published IP ranges, kept up to date in the background.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use ipnet::IpNet;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::timeout;
use url::Url;

use crate::error::{Result, with_sources};
use crate::rest::{Anonymous, Client, Request, Retry};
use crate::transport::Transport;

const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Selects the clients that run inside AWS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IpFilter {
    /// `iprangesurl`.
    pub url: Url,
    /// `awsregion`, in lower case; empty for all regions.
    pub regions: Vec<String>,
    /// `updatefrequency`.
    pub interval: Duration,
}

/// Empty until the first download succeeds.
#[derive(Debug)]
pub(super) struct AwsRanges(watch::Receiver<Vec<IpNet>>);

#[derive(Deserialize)]
struct Document {
    prefixes: Vec<Prefix>,
    #[serde(default)]
    ipv6_prefixes: Vec<Prefix>,
}

#[derive(Deserialize)]
struct Prefix {
    #[serde(alias = "ipv6_prefix")]
    ip_prefix: String,
    region: String,
}

impl AwsRanges {
    /// Starts a task that ends when the returned value is dropped.
    pub(super) fn watch(filter: IpFilter) -> Result<Self> {
        let transport = Transport::new(false, None)?;
        let client = Client::new(transport, Arc::new(Anonymous), Retry::default());
        let (sender, receiver) = watch::channel(Vec::new());
        tokio::spawn(async move {
            loop {
                let delay = match download(&client, &filter).await {
                    Ok(ranges) => {
                        sender.send_replace(ranges);
                        filter.interval
                    }
                    Err(error) => {
                        let error = with_sources(&error);
                        tracing::warn!(error, "failed to update AWS IP ranges");
                        filter.interval.min(RETRY_DELAY)
                    }
                };
                if timeout(delay, sender.closed()).await.is_ok() {
                    return;
                }
            }
        });
        Ok(Self(receiver))
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.borrow().iter().any(|range| range.contains(&address))
    }
}

async fn download(client: &Client, filter: &IpFilter) -> Result<Vec<IpNet>> {
    let request = Request::new(Method::GET, filter.url.clone());
    let document: Document = client.call(request).await?.json()?;
    let ranges = document
        .prefixes
        .iter()
        .chain(&document.ipv6_prefixes)
        .filter(|one| {
            filter.regions.is_empty() || filter.regions.contains(&one.region.to_lowercase())
        })
        .filter_map(|one| one.ip_prefix.parse().ok());
    Ok(IpNet::aggregate(&ranges.collect()))
}
