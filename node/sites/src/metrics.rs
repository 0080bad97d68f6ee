//! Metrics of a pair of sites. They are replicated, so every node reports the same values.

use std::fmt;

use prometheus_client::metrics::gauge::ConstGauge;
use roadstead_base::telemetry::metrics::{Metrics, Scrape};
use roadstead_cluster::metadata::pair;
use roadstead_cluster::{Metadata, unix_ms};
use roadstead_proto::rpc::sites::{Pair, Role};

pub fn register(metrics: &Metrics, metadata: Metadata) {
    metrics.set_source("sites", move |scrape| {
        match metadata.read_rows(|view| pair::get(view)) {
            Ok(Some(pair)) => encode(scrape, &pair),
            _ => Ok(()),
        }
    });
}

fn encode(scrape: &mut Scrape<'_>, pair: &Pair) -> fmt::Result {
    let own = pair::own(pair);
    let age = |then| match then {
        0 => 0,
        then => unix_ms().saturating_sub(then) / 1_000,
    };
    for (name, help, value) in [
        (
            "roadstead_site_primary",
            "Whether this site is the primary of its pair",
            u64::from(own.role() == Role::Primary),
        ),
        (
            "roadstead_site_silence_seconds",
            "Time since contact with the other site was last recorded, which happens every minute",
            age(pair.heard_at_unix_ms.max(pair.paired_at_unix_ms)),
        ),
        (
            "roadstead_site_accounts_lag_seconds",
            "Age of the oldest change of accounts that the follower has not confirmed",
            age(own.unconfirmed_since_unix_ms),
        ),
    ] {
        scrape.metric(name, help, &ConstGauge::new(value.cast_signed()))?;
    }
    Ok(())
}

pub fn sample_metrics(metrics: &Metrics) {
    metrics.set_source("sites", |scrape| encode(scrape, &Pair::default()));
}
