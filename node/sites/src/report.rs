//! Collects what a site tells the other about its rule and its settings.

use std::collections::BTreeMap;

use roadstead_base::conditions::review;
use roadstead_base::integrity::ownership;
use roadstead_cluster::metadata::pair;
use roadstead_cluster::read;
use roadstead_cluster::resources::Snapshot;
use roadstead_config::flat_keys::{HTPASSWD_HASHES, HTPASSWD_USERS};
use roadstead_config::resources::settings;
use roadstead_proto::Algorithm;
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::rpc::sites::{Pair, Report};
use serde_json::{Value, json};

use crate::Sites;

pub(crate) const ACCESS: &str = "the `access` section";
pub(crate) const HTPASSWD: &str = "the htpasswd file";
const AUTH: &str = "the `auth` section";
const UPSTREAMS: &str = "the upstreams";
const WEBHOOKS: &str = "the webhooks";

/// The keys with which a rule leaves out some images.
const FILTERS: [&str; 5] = ["exclude", "tags", "except", "versions", "platforms"];

/// Returns the subject of a key that members compare.
fn subject(key: &str) -> Option<&'static str> {
    match key.split_once('.')?.0 {
        _ if key == HTPASSWD_USERS || key == HTPASSWD_HASHES => Some(HTPASSWD),
        "auth" if key != "auth.htpasswd.path" => Some(AUTH),
        "access" => Some(ACCESS),
        "proxy" => Some(UPSTREAMS),
        "notifications" => Some(WEBHOOKS),
        _ => None,
    }
}

/// Neither the compared keys nor the JSON of a resource contain a secret.
fn fingerprints(keys: &BTreeMap<String, String>, resources: &Snapshot) -> BTreeMap<String, String> {
    let mut texts =
        BTreeMap::from([AUTH, ACCESS, HTPASSWD, UPSTREAMS, WEBHOOKS].map(|it| (it, String::new())));
    let mut add = |subject, name: &str, value: &str| {
        *texts.entry(subject).or_default() += &format!("{name}={value}\n");
    };
    for (key, value) in keys {
        subject(key).into_iter().for_each(|it| add(it, key, value));
    }
    for (kind, subject) in [(Kind::Upstream, UPSTREAMS), (Kind::Webhook, WEBHOOKS)] {
        for entry in resources.all(kind) {
            let stored = entry.spec().and_then(settings::of);
            add(subject, entry.name(), stored.map_or("", |it| &it.json));
        }
    }
    let digest = |text: String| Algorithm::Sha256.digest(text.as_bytes()).to_string();
    BTreeMap::from_iter(
        texts
            .into_iter()
            .map(|(it, text)| (it.to_owned(), digest(text))),
    )
}

/// Returns the keys of a rule, with placeholders for its secrets.
pub(crate) fn keys_of_rule(resources: &Snapshot, name: &str) -> Option<Value> {
    let stored = settings::of(resources.get(Kind::ReplicationRule, name)?.spec()?)?;
    serde_json::from_str(&stored.json).ok()
}

impl Sites {
    /// Passes a read barrier, and returns the report without the position and the serial.
    pub(crate) async fn report(&self, pair: &Pair) -> Result<Report, roadstead_cluster::Error> {
        let rules = self.replicator.status().await?;
        let progress = rules.into_iter().find(|it| it.name == pair.rule);
        let progress = progress.unwrap_or_default();
        let resources = self.metadata.resources()?;
        let refusal = ownership::check(&self.metadata).await.err();
        let withheld = resources
            .withheld()
            .map(|_| format!("the access {}", review::reason()));
        let waiting = match self.rule(pair) {
            Some(rule) => rule.obstacle().await?,
            None => Some("it is missing or invalid".to_owned()),
        };
        let keys = keys_of_rule(&resources, &pair.rule).unwrap_or_default();
        let settings = self.metadata.read_rows(|view| read::settings(view))?;
        let settings = settings.unwrap_or_default();
        let members = self.metadata.read_local(|view| read::members(view))?;
        let members = members.iter().filter(|(_, member)| !member.removed);
        let supported = members.map(|(_, member)| member.feature_level_max).min();
        let is_filled = progress.last_success_unix_ms >= pair.paired_at_unix_ms
            && pair::own(pair).compared >= pair.refill;
        Ok(Report {
            obstacle: refusal
                .map(|it| it.to_string())
                .or(withheld)
                .unwrap_or_default(),
            image_lag_ms: is_filled.then_some(progress.lag_ms),
            rule_error: waiting.unwrap_or(progress.last_error),
            incarnation: settings.incarnation,
            feature_level: settings.feature_level,
            feature_level_max: supported.unwrap_or_default(),
            is_filtered: keys["repositories"] != json!(["**"])
                || FILTERS.iter().any(|key| !keys[key].is_null()),
            settings: fingerprints(&self.metadata.board().settings(), &resources),
            ..Report::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_changes_only_its_own_fingerprint() {
        let none = fingerprints(&BTreeMap::new(), &Snapshot::default());
        for (key, expected) in [
            ("auth.ldap.url", Some(AUTH)),
            ("auth.htpasswd.path", None),
            (HTPASSWD_HASHES, Some(HTPASSWD)),
            ("access.rules", Some(ACCESS)),
            ("proxy.upstreams[0].prefix", Some(UPSTREAMS)),
            ("notifications.endpoints[0].name", Some(WEBHOOKS)),
            ("storage.s3.bucket", None),
        ] {
            let keys = BTreeMap::from([(key.to_owned(), "x".to_owned())]);
            let found = fingerprints(&keys, &Snapshot::default());
            let changed = found.iter().filter(|(subject, it)| none[*subject] != **it);
            let changed = Vec::from_iter(changed.map(|(subject, _)| subject.as_str()));
            assert_eq!(changed, Vec::from_iter(expected), "{key}");
        }
    }
}
