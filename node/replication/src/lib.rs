//! Replication to and from other registries.
//!
//! A pass obtains the listings of both sites, lets `compare` decide, and has `workers::execute` carry
//! that out. Events only say which names to compare first, so repeating or missing a step is harmless.

pub mod check;
mod compare;
pub mod copy;
mod limits;
pub mod metrics;
pub mod remote_test;
pub mod rule;
#[cfg(test)]
mod simulation;
mod site;
pub mod workers;

use roadstead_cluster::boxed;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use roadstead_base::error::{RegistryError, with_causes};
use roadstead_base::live_settings::{Live, Source};
use roadstead_base::net::agent::REPLICATION_AGENT;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cache::Cache;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::cursors::RULE_PREFIX;
use roadstead_cluster::{Metadata, events, milliseconds, unix_ms};
use roadstead_config::resources::settings;
use roadstead_config::{Direction, Remote, Replication, ReplicationRule};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{DeleteCursor, OpenCursor};
use roadstead_proto::rpc::replication::RuleStatus;
use roadstead_proto::rpc::resources::Kind;
use roadstead_registry::Transfers;
use roadstead_registry::audit::event_feed::Feed;
use roadstead_remote::Client;
use roadstead_remote::image::TooDeep;
use tokio::runtime::Handle;

pub use self::rule::Rule;
use self::site::local::{AskGate, Local};

fn cursor_name(rule: &str) -> String {
    format!("{RULE_PREFIX}{rule}")
}

/// Why something was not replicated.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Remote(#[from] roadstead_remote::Error),
    #[error("{}", with_causes(.0))]
    Local(#[from] RegistryError),
    #[error(transparent)]
    TooDeep(#[from] TooDeep),
    #[error(
        "the name already repeats `targetprefix`, so sites are copying each other's copies; add \
         the other site's prefix to `exclude.repositories`"
    )]
    Loop,
    #[error(
        "the rule would copy the repository onto itself; correct its `url`, or give it a `targetprefix`"
    )]
    Itself,
    #[error("the rule has been changed or deleted")]
    Retired,
    #[error("the target's signatures changed while they were merged; repeat the copy")]
    ListChanged,
    #[error(
        "the source has deleted this attachment, but the target keeps it because it was restored \
         there; run `roadstead image delete` for it at the target, or restore it at the source"
    )]
    Restored,
    /// The failure of a site that is not a registry.
    #[error("{0}")]
    Other(String),
}

impl From<roadstead_cluster::Error> for Error {
    fn from(error: roadstead_cluster::Error) -> Self {
        RegistryError::metadata(error).into()
    }
}

impl Error {
    /// How long a rate limit lasts.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Remote(roadstead_remote::Error::Throttled(delay)) => Some(*delay),
            _ => None,
        }
    }

    /// Whether other images would fail too.
    pub fn is_outage(&self) -> bool {
        use RegistryError as E;
        match self {
            Self::Remote(error) => error.is_outage(),
            Self::Local(error) => matches!(
                error,
                E::Unavailable { .. }
                    | E::Short(_)
                    | E::NoSpace(_)
                    | E::StoreChanged
                    | E::StoreRefuses(_)
                    | E::ReadOnly
                    | E::Draining
            ),
            Self::Retired => true,
            Self::TooDeep(_)
            | Self::Loop
            | Self::Itself
            | Self::ListChanged
            | Self::Restored
            | Self::Other(_) => false,
        }
    }
}

fn client(remote: &Remote) -> Result<Client, String> {
    Client::new(remote, REPLICATION_AGENT).map(Client::direct_to_roadstead)
}

/// Creates a client for each rule. Sends nothing.
pub fn clients(config: &Replication) -> Result<Vec<Arc<Client>>, String> {
    config
        .rules
        .iter()
        .map(|it| client(&it.remote).map(Arc::new))
        .collect()
}

/// Gives new rules a cursor, so that they see every deletion that this node accepts.
#[boxed]
pub async fn register(
    config: &Replication,
    metadata: &Metadata,
) -> Result<(), roadstead_cluster::Error> {
    for rule in &config.rules {
        // A refusal is reported by the rule's workers, which try again.
        metadata
            .propose(Action::OpenCursor(OpenCursor {
                name: cursor_name(&rule.name),
            }))
            .await?;
    }
    Ok(())
}

/// The handle to this node's replication rules.
#[derive(Clone)]
pub struct Replicator {
    metadata: Metadata,
    /// Each rule can reach the others through a weak reference to this.
    rules: Arc<Live<Rule>>,
}

impl fmt::Debug for Replicator {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Replicator").finish_non_exhaustive()
    }
}

impl Replicator {
    /// A replicator without rules.
    pub fn idle(metadata: Metadata) -> Self {
        Self {
            metadata,
            rules: Arc::new(Live::empty()),
        }
    }

    /// Starts the workers on `runtime`, for the rules of the file and the resources of `source`.
    pub fn start(
        config: &Replication,
        (clients, source): (&[Arc<Client>], Option<Source>),
        cache: Cache,
        transfers: Transfers,
        ask_gate: AskGate,
        runtime: &Handle,
    ) -> Self {
        let metadata = transfers.metadata().clone();
        let all = Arc::new(OnceLock::new());
        let local = Local {
            rules: Arc::clone(&all),
            transfers,
            cache,
            ask_gate,
            version: None,
        };
        let files = config.rules.iter().zip(clients);
        let files = files.map(|(rule, client)| Rule::new(rule, local.clone(), Arc::clone(client)));
        let files = files.map(Arc::new).collect();
        let rules = Live::new(source, Kind::ReplicationRule, files, move |opened| {
            let mut config = settings::rule(opened.name, &opened.json)?;
            opened.lock(&mut config.remote);
            let client = Arc::new(client(&config.remote)?);
            let local = Local {
                version: Some(opened.version),
                ..local.clone()
            };
            Ok(Some(Rule::new(&config, local, client)))
        });
        let feed = Feed::start(&metadata, runtime);
        let work = move |rule| workers::run(rule, feed.clone());
        let rules = Arc::new(rules);
        all.get_or_init(|| Arc::downgrade(&rules));
        runtime.spawn_boxed(Live::clone(&rules).supervise(work));
        Self { metadata, rules }
    }

    pub fn configs(&self) -> Vec<ReplicationRule> {
        Vec::from_iter(self.rules.get().iter().map(|rule| rule.config.clone()))
    }

    /// Describes the other sites that may have copies of a repository, one sentence for each rule.
    pub fn describe_copies(&self, repository: &str) -> Vec<String> {
        let describe = |rule: &Arc<Rule>| {
            let config = &rule.config;
            let remote = match config.direction {
                Direction::Push => config.target_of(repository)?,
                Direction::Pull => config.source_of(repository)?,
            };
            Some(format!(
                "the remote of replication rule `{}` may have it in {remote} or in its trash, and can copy it back; delete and purge it there too",
                config.name
            ))
        };
        self.rules.get().iter().filter_map(describe).collect()
    }

    /// The configured rule with this name, or all of them if it is empty.
    pub fn rules(&self, name: &str) -> Vec<Arc<Rule>> {
        self.rules
            .get()
            .iter()
            .filter(|rule| name.is_empty() || rule.config.name == name)
            .cloned()
            .collect()
    }

    /// The progress of every rule that any node has registered.
    #[boxed]
    pub async fn status(&self) -> Result<Vec<RuleStatus>, roadstead_cluster::Error> {
        self.metadata.read(|view| self.read_status(view)).await
    }

    fn read_status(&self, view: &dyn View) -> Result<Vec<RuleStatus>, Fault> {
        let (last, now) = (events::bounds(view)?.last, unix_ms());
        let (configured, mut rules) = (self.rules.get(), Vec::new());
        for (name, cursor) in events::cursors(view)? {
            let Some(name) = name.strip_prefix(RULE_PREFIX) else {
                continue;
            };
            let rule = configured.iter().find(|rule| rule.config.name == name);
            let config = rule.map(|rule| &rule.config);
            let state = cursor.reconciliation.unwrap_or_default();
            let follows = rule.is_none_or(|rule| rule.follows_events());
            let oldest = events::after(view, cursor.position, 1)?
                .pop()
                .filter(|_| follows);
            let pulls = config.filter(|it| {
                it.direction == Direction::Pull && !it.is_manual && state.succeeded_unix_ms > 0
            });
            let behind_since = [
                state.behind_since_unix_ms,
                oldest.map(|event| event.at_unix_ms),
                pulls.map(|it| {
                    state.succeeded_unix_ms.saturating_add(
                        milliseconds(it.interval) * u64::from(cursor.error.is_empty()),
                    )
                }),
            ];
            rules.push(RuleStatus {
                name: name.to_owned(),
                is_configured: rule.is_some(),
                direction: config.map_or("", |it| it.direction.as_str()).to_owned(),
                url: config
                    .map(|it| it.remote.url.to_string())
                    .unwrap_or_default(),
                backlog: if follows { last - cursor.position } else { 0 },
                lag_ms: behind_since
                    .into_iter()
                    .flatten()
                    .min()
                    .map_or(0, |since| now.saturating_sub(since)),
                last_success_unix_ms: state.succeeded_unix_ms,
                last_error: if cursor.error.is_empty() {
                    state.error
                } else {
                    cursor.error
                },
                comparison: cursor
                    .comparison
                    .filter(|it| rule.is_some_and(|rule| rule.version_number() == it.rule_version)),
                ..RuleStatus::default()
            });
        }
        Ok(rules)
    }

    /// Deletes a rule's cursor. Returns whether it existed.
    #[boxed]
    pub async fn forget(&self, rule: &str) -> Result<bool, roadstead_cluster::Error> {
        let exists = self.status().await?.iter().any(|it| it.name == rule);
        if exists {
            self.metadata
                .propose(Action::DeleteCursor(DeleteCursor {
                    name: cursor_name(rule),
                }))
                .await?;
        }
        Ok(exists)
    }
}
