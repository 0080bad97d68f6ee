//! Begins and ends this site's half of a pair.

use roadstead_auth::Principal;
use roadstead_auth::accounts::robots::site_username;
use roadstead_base::error::OperationError;
use roadstead_base::net::agent::REPLICATION_AGENT;
use roadstead_cluster::boxed;
use roadstead_config::ReplicationRule;
use roadstead_config::resources::settings;
use roadstead_projects::ResourceError;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Document, Kind, Resource, Settings};
use roadstead_proto::rpc::sites::change_pair::Change;
use roadstead_proto::rpc::sites::{
    Pair, PairSiteRequest, PairSiteResponse, Position, Role, SiteRequest, UnpairSiteResponse,
};
use roadstead_proto::rpc::state::Presence;
use roadstead_remote::Client;
use roadstead_remote::sites::sync;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::Sites;
use crate::exchange::Failure;
use crate::limits::NAME_CHARS_MAX;
use crate::report::keys_of_rule;

/// Returns the keys of the pair's rule. An adopted rule keeps its filters and its limits.
fn keys(adopted: Option<Value>, request: &PairSiteRequest) -> Value {
    let mut keys = adopted.unwrap_or_else(
        || json!({ "direction": "push", "url": request.default_url, "repositories": ["**"] }),
    );
    for (key, value) in [("url", &request.url), ("ca", &request.ca)] {
        if !value.is_empty() {
            keys[key] = value.as_str().into();
        }
    }
    keys["username"] = site_username().into();
    keys["password"] = request.secret.as_str().into();
    keys["delete"] = true.into();
    keys
}

async fn test_connection(rule: &ReplicationRule, cluster_id: &str) -> Result<(), String> {
    let client = Client::new(&rule.remote, REPLICATION_AGENT)?;
    match client.identify().await.map_err(|it| it.to_string())? {
        Some(found) if found == sync::fingerprint(cluster_id) => Ok(()),
        Some(_) => Err("a different site answers there".to_owned()),
        None => Err("no registry of this release answers there".to_owned()),
    }
}

impl Sites {
    #[boxed]
    pub async fn join(
        &self,
        principal: &Principal,
        request: PairSiteRequest,
    ) -> Result<PairSiteResponse, ResourceError> {
        self.check_request(&request).await?;
        let name = self.rule_name(&request).await?;
        let adopted = keys_of_rule(&*self.metadata.resources()?, &name);
        let (is_adopted, keys) = (adopted.is_some(), keys(adopted, &request));
        let response = PairSiteResponse {
            rule: name.clone(),
            url: keys["url"].as_str().unwrap_or_default().to_owned(),
            is_adopted,
        };
        let json = keys.to_string();
        if request.dry_run {
            let invalid = |reason| ResourceError::Invalid(format!("rule {name}: {reason}"));
            let rule = settings::rule(&name, &json).map_err(invalid)?;
            if !rule.is_mirror() {
                let reason = "it exists, but is manual, pulls or has a prefix; rename or delete it";
                return Err(invalid(reason.to_owned()));
            }
            let tested = test_connection(&rule, &request.other_cluster_id).await;
            tested.map_err(|reason| {
                let (own, other, url) = (&request.name, &request.other_name, &response.url);
                ResourceError::Conflict(format!(
                    "{own} cannot reach {other} at {url}: {reason}; name each site's registry with \
                     --url and --with-url"
                ))
            })?;
        } else {
            self.change(Change::Join(half(&request, &name))).await?;
        }
        if !request.secret.is_empty() {
            let spec = Some(Spec::ReplicationRule(Settings {
                json,
                ..Settings::default()
            }));
            let document = Document {
                resource: Some(Resource { name, spec }),
                ..Document::default()
            };
            let put =
                (self.resources).put_document(principal, document, Vec::new(), request.dry_run);
            Box::pin(put).await?;
        }
        Ok(response)
    }

    async fn check_request(&self, request: &PairSiteRequest) -> Result<(), ResourceError> {
        let is_name = |name: &&String| {
            (1..=NAME_CHARS_MAX).contains(&name.chars().count()) && !name.contains(char::is_control)
        };
        if ![&request.name, &request.other_name].iter().all(is_name)
            || request.secret_hash.len() != Sha256::output_size()
        {
            return Err(ResourceError::Invalid(format!(
                "a pair needs the hash of a secret, and two names of 1 to {NAME_CHARS_MAX} characters"
            )));
        }
        let (settings, name) = (self.metadata.settings().await?, &request.name);
        Err(ResourceError::Conflict(
            if !self.resources.has_access_rules() {
                format!("a pair needs an `access` section in the configuration of {name}")
            } else if settings.cluster_id == request.other_cluster_id {
                "both contexts lead to the same registry, or to one and its restored copy"
                    .to_owned()
            } else {
                return Ok(());
            },
        ))
    }

    /// Prefers a rule that already pushes to the other site, so that its progress is kept.
    async fn rule_name(&self, request: &PairSiteRequest) -> Result<String, ResourceError> {
        let former = self.pair().await?;
        if let Some(pair) = former.filter(|it| it.other_name == request.other_name) {
            return Ok(pair.rule);
        }
        let url = [&request.url, &request.default_url]
            .into_iter()
            .find(|it| !it.is_empty());
        let url = url.map_or("", |it| it.trim_end_matches('/'));
        let (resources, mut rules) = (
            self.metadata.resources()?,
            self.replicator.configs().into_iter(),
        );
        let adopted = rules.find(|it| {
            it.is_mirror()
                && it.remote.url.as_str().trim_end_matches('/') == url
                && resources.get(Kind::ReplicationRule, &it.name).is_some()
        });
        let other = request.other_name.to_ascii_lowercase();
        let other = other.replace(|it: char| !it.is_ascii_alphanumeric() && it != '.', "-");
        Ok(adopted.map_or(format!("to-{other}"), |it| it.name))
    }

    #[boxed]
    pub async fn leave(&self) -> Result<UnpairSiteResponse, OperationError> {
        let mut response = UnpairSiteResponse::default();
        if let Some(pair) = self.pair().await? {
            response.other_name = pair.other_name;
            let request = SiteRequest {
                ends_pair: true,
                ..SiteRequest::default()
            };
            // The last revocations travel first.
            let told = match self.exchange().await {
                Err(failure @ Failure::Silent { .. }) => Err(failure),
                _ => Box::pin(self.send(request)).await.map(drop),
            };
            if let Err(failure) = told.or_else(|it| match it {
                Failure::Unknown(_) => Ok(()),
                failure => Err(failure),
            }) {
                response.error = failure.to_string();
            }
        }
        self.change(Change::Leave(Presence {})).await?;
        Ok(response)
    }
}

fn half(request: &PairSiteRequest, rule: &str) -> Pair {
    let role = match request.is_primary {
        true => Role::Primary,
        false => Role::Follower,
    };
    Pair {
        name: request.name.clone(),
        other_name: request.other_name.clone(),
        other_cluster_id: request.other_cluster_id.clone(),
        rule: rule.to_owned(),
        secret_hash: request.secret_hash.clone(),
        credential_id: Uuid::new_v4().to_string(),
        position: Some(Position {
            term: request.term,
            role: role.into(),
            ..Position::default()
        }),
        ..Pair::default()
    }
}
