//! Writes the `access` section and the htpasswd file's user names to the audit log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use roadstead_auth::Authenticator;
use roadstead_auth::authenticator::enforcement;
use roadstead_auth::authenticator::enforcement::{LOGIN_REQUIRED, NO_SETTINGS};
use roadstead_base::error::with_causes;
use roadstead_base::net::agent::instance_of;
use roadstead_base::runtime::polling::next_poll;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::events::RECORD_ACCESS;
use roadstead_cluster::reload::poll_interval;
use roadstead_cluster::{Metadata, RequestContext, unix_ms};
use roadstead_config::Rules;
use roadstead_config::policy_document::prune;
use roadstead_http::Guard;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::peer::Authentication;
use roadstead_proto::rpc::state::{AdminCall, Caller};
use roadstead_registry::audit::access;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;
use tokio::time::sleep;
use uuid::Uuid;

use crate::Environment;
use crate::limits::{ACCESS_RECORD_INTERVAL, ACCESS_RECORD_RETRY, ACCESS_RECORDS_WAITING};

/// The settings that were in force from some time on.
struct Record {
    occasion: &'static str,
    since_unix_ms: u64,
    document: String,
}

/// Records the settings now and whenever they change. Serving does not wait for the entries.
pub(crate) fn start(environment: &Environment<'_>, metadata: &Metadata, guard: &Guard) {
    let (config, runtime) = (&environment.config, environment.runtime);
    let authentication = enforcement::configured(config);
    let has_settings = enforcement::is_enforced(authentication);
    let is_explicitly_open = authentication == Authentication::Disabled;
    if let Some(authenticator) = guard.authenticator.clone().filter(|_| has_settings) {
        let uses_certificates = (config.access.as_ref()).is_some_and(|it| it.uses_certificates);
        let (records, waiting) = mpsc::channel(ACCESS_RECORDS_WAITING);
        // The log must never be without a record, which tells that a login is required.
        let interval =
            (config.audit.retention / 2).clamp(ACCESS_RECORD_RETRY, ACCESS_RECORD_INTERVAL);
        runtime.spawn_boxed(watch(authenticator, uses_certificates, interval, records));
        runtime.spawn_boxed(write_all(metadata.clone(), waiting));
    } else if is_explicitly_open && !config.storage.is_read_only {
        runtime.spawn_boxed(record_removal(metadata.clone()));
    }
}

/// Observes apart from writing, so that a change during an outage is recorded afterwards.
async fn watch(
    authenticator: Arc<Authenticator>,
    uses_certificates: bool,
    interval: Duration,
    records: mpsc::Sender<Record>,
) {
    let (mut seen, mut current) = (None, String::new());
    let (mut since_unix_ms, mut recorded_at) = (0, Instant::now());
    loop {
        let mut occasion = (recorded_at.elapsed() >= interval).then_some("repeat");
        let (rules, generation) = (authenticator.rules(), authenticator.htpasswd_generation());
        let state = Some((rules.clone(), generation));
        if state != seen {
            let users = generation.map(|_| authenticator.htpasswd_users());
            let latest = match (&rules, users) {
                (None, None) => LOGIN_REQUIRED.to_owned(),
                (rules, users) => document(rules.as_deref(), uses_certificates, users).to_string(),
            };
            if latest != current {
                occasion = Some(if seen.is_none() { "start" } else { "reload" });
                (current, since_unix_ms) = (latest, unix_ms());
            }
        }
        seen = state;
        if let Some(occasion) = occasion {
            recorded_at = Instant::now();
            let record = Record {
                occasion,
                since_unix_ms,
                document: current.clone(),
            };
            if records.send(record).await.is_err() {
                return;
            }
        }
        next_poll(poll_interval()).await;
    }
}

/// Renders the settings with the keys of the configuration file. They contain no secret.
fn document(rules: Option<&Rules>, uses_certificates: bool, users: Option<Vec<String>>) -> Value {
    let mut document = json!({});
    if let Some(rules) = rules {
        let list = rules.list.iter().map(|rule| {
            let grant = &rule.grant;
            json!({
                "repositories": Vec::from_iter(grant.repositories.iter().map(|it| it.as_str())),
                "actions": Vec::from_iter(grant.actions.iter().map(|it| it.as_str())),
                "users": rule.users,
                "groups": rule.groups,
                "anonymous": rule.is_anonymous.then_some(true),
            })
        });
        let roles = rules.roles.iter().map(|binding| {
            let holders = json!({ "users": binding.users, "groups": binding.groups });
            (binding.role.to_string(), holders)
        });
        let projects = &rules.projects;
        let mut access = json!({
            "rules": Vec::from_iter(list),
            "groups": rules.groups,
            "roles": Map::from_iter(roles),
            "projects": {
                "creators": { "users": projects.users, "groups": projects.groups },
                "quota": projects.quota,
                "limit": projects.limit,
            },
            "anonymousfallback": rules.has_anonymous_fallback.then_some(true),
            "clientcertificates": uses_certificates.then_some(true),
        });
        prune(&mut access);
        document["access"] = access;
    }
    if let Some(mut users) = users {
        users.sort_unstable();
        document["htpasswd"] = users.into();
    }
    document
}

async fn write_all(metadata: Metadata, mut records: mpsc::Receiver<Record>) {
    while let Some(record) = records.recv().await {
        write(&metadata, &record).await;
    }
}

/// Waits for a quorum.
async fn write(metadata: &Metadata, record: &Record) {
    let header = format!(
        "node={} occasion={} since_unix_ms={}",
        metadata.identity().node,
        record.occasion,
        record.since_unix_ms
    );
    let caller = Caller {
        user: "system:auth".to_owned(),
        request_id: Uuid::new_v4().to_string(),
        node_instance: instance_of(metadata),
        ..Caller::default()
    };
    let context = RequestContext {
        caller: Some(Arc::new(caller)),
        trace: None,
    };
    for arguments in access::parts(&header, &record.document) {
        let call = AdminCall {
            method: RECORD_ACCESS.to_owned(),
            arguments,
            error: String::new(),
        };
        let propose = || metadata.propose(Action::RecordAdminCall(call.clone()));
        while let Err(error) = context.clone().scope(propose()).await {
            let error = with_causes(&error);
            tracing::debug!(error, "cannot record the access settings; retrying");
            sleep(ACCESS_RECORD_RETRY).await;
        }
    }
}

/// Records that this node admits everyone, if the log says otherwise.
async fn record_removal(metadata: Metadata) {
    let record = Record {
        occasion: "start",
        since_unix_ms: unix_ms(),
        document: NO_SETTINGS.to_owned(),
    };
    match enforcement::search_log(&metadata).await {
        Ok(Some(true)) => write(&metadata, &record).await,
        Ok(Some(false) | None) => {}
        Err(error) => tracing::warn!(error, "cannot read the recorded access settings"),
    }
}
