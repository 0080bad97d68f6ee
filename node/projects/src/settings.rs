//! What webhooks, upstreams and replication rules add to the common steps of a change.

pub mod plain_paths;

use std::collections::BTreeSet;

use roadstead_auth::accounts::robots::is_other_site;
use roadstead_base::net::egress::Guard;
use roadstead_base::secrets;
use roadstead_base::secrets::{Keyring, Owner};
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View, pair};
use roadstead_cluster::read;
use roadstead_cluster::resources::{is_within, kind_name, project_of, pushed_in_trash};
use roadstead_config::resources::settings;
use roadstead_config::resources::settings::Declared;
use roadstead_config::resources::settings::secrets::{Paths, STORED, has_stray_placeholder};
use roadstead_config::{
    Direction, Login, NodeConfig, Proxy, RULES_MAX, ReplicationRule, UPSTREAMS_MAX, WebhookFormat,
};
use roadstead_proto::rpc::resources::{Kind, Resource, Settings};
use serde_json::Value;
use url::Url;

use crate::limits::{PROJECT_WEBHOOKS_MAX, SCAN_ROWS, WEBHOOKS_MAX};
use crate::plan::context::label;
use crate::project::prefixes::is_specific;
use crate::{Context, Handler, ResourceError};

/// The handler of one of these kinds.
pub struct SettingsHandler {
    kind: Kind,
    keyring: Keyring,
    declared: Declared,
    guard: Guard,
    proxy: Proxy,
    rules: Vec<ReplicationRule>,
    has_data_directory: bool,
    has_external_url: bool,
}

fn keys_of(resource: &Resource) -> Option<&Settings> {
    resource.spec.as_ref().and_then(settings::of)
}

/// Returns the format that a well-known chat service requires.
fn chat_format(url: &Url) -> Option<&'static str> {
    match url.host_str()? {
        "hooks.slack.com" => Some("slack"),
        host => host.ends_with(".webhook.office.com").then_some("teams"),
    }
}

impl SettingsHandler {
    pub const KINDS: [Kind; 3] = [Kind::Webhook, Kind::Upstream, Kind::ReplicationRule];

    pub fn new(kind: Kind, config: &NodeConfig, keyring: &Keyring) -> Self {
        Self {
            kind,
            keyring: keyring.clone(),
            declared: config.resources.declared.clone(),
            guard: Guard::new(&config.notifications.allowed),
            proxy: config.proxy.clone(),
            rules: config.replication.rules.clone(),
            has_data_directory: !config.archive.is_only_copy,
            has_external_url: config.http.host.is_some(),
        }
    }

    /// Checks the limits for a new resource.
    fn check_count(&self, context: &Context<'_>, name: &str) -> Result<(), ResourceError> {
        let (kind, project) = (self.kind, project_of(self.kind, name));
        let stored = context.snapshot.all(kind).map(|it| it.name());
        let names = BTreeSet::from_iter(stored.chain(context.pending(kind).map(|it| &*it.name)));
        let max = match kind {
            Kind::Webhook => WEBHOOKS_MAX,
            Kind::Upstream => UPSTREAMS_MAX,
            _ => RULES_MAX,
        };
        let siblings = names.iter().filter(|it| project_of(kind, it) == project);
        let (scope, max) = if project.is_some() && siblings.count() > PROJECT_WEBHOOKS_MAX {
            ("a project", PROJECT_WEBHOOKS_MAX)
        } else if names.len() > max {
            ("the registry", max)
        } else {
            return Ok(());
        };
        Err(ResourceError::Conflict(format!(
            "{scope} can have at most {max} of kind {}; delete unused ones first",
            kind_name(kind)
        )))
    }

    /// Refuses a URL that can never work. A project's address is checked on each connection.
    fn check_webhook(
        &self,
        context: &Context<'_>,
        name: &str,
        wanted: &Settings,
        current: Option<&Settings>,
    ) -> Result<(), ResourceError> {
        let is_new = current.is_none();
        let parse = |keys: &Settings| serde_json::from_str::<Value>(&keys.json).unwrap_or_default();
        if has_stray_placeholder(parse(wanted), &current.map(parse).unwrap_or_default()) {
            return Err(ResourceError::Conflict(format!(
                "url contains {STORED}, but no secret of this format is stored there; give its \
                 value again"
            )));
        }
        let webhook = settings::webhook(name, &wanted.json).map_err(ResourceError::Invalid)?;
        let Some(webhook) = webhook else {
            return Ok(());
        };
        if is_new
            && !webhook.format.is_chat()
            && let Some(format) = chat_format(&webhook.url)
        {
            return Err(ResourceError::Invalid(format!(
                "this URL needs `format: {format}`, which also keeps its path secret"
            )));
        }
        if project_of(self.kind, name).is_some()
            && let Err(reason) = self.guard.check(&webhook.url)
        {
            // A stored destination that is no longer allowed must not fail a request that keeps it.
            // Each delivery is still refused.
            let stored = current.and_then(|it| settings::webhook(name, &it.json).ok()?);
            if stored.is_none_or(|stored| stored.url.origin() != webhook.url.origin()) {
                return Err(ResourceError::Forbidden(reason));
            }
            context.warn(format!("webhook {name} receives no events: {reason}"));
        }
        if is_new && webhook.format != WebhookFormat::Distribution && !self.has_external_url {
            context.warn(format!(
                "the events of webhook {name} have no link, and may lack the registry's name, \
                 until an administrator sets `http.host`"
            ));
        }
        Ok(())
    }

    /// Checks an upstream against the others, as they will be after the request.
    fn check_upstream(
        &self,
        context: &Context<'_>,
        name: &str,
        wanted: &Settings,
    ) -> Result<(), ResourceError> {
        let stored = context.snapshot.all(self.kind).flat_map(|it| &it.resource);
        let (mut others, mut seen) = (self.proxy.upstreams.clone(), BTreeSet::from([name]));
        for other in context.pending(self.kind).chain(stored) {
            if let Some(keys) = keys_of(other).filter(|_| seen.insert(&other.name)) {
                others.extend(settings::upstream(
                    &other.name,
                    &keys.json,
                    &self.proxy,
                    &[],
                ));
            }
        }
        let checked = settings::upstream(name, &wanted.json, &self.proxy, &others);
        checked.map(drop).map_err(ResourceError::Conflict)
    }

    /// Refuses a new upstream above pushed images. Their names would mean two different images.
    fn check_prefix(&self, context: &Context<'_>, prefix: &str) -> Result<(), ResourceError> {
        let metadata = &context.resources.metadata;
        let start = format!("{prefix}/");
        let mut last = Some(start.clone());
        while let Some(after) = last.take() {
            let page =
                metadata.read_local(|view| read::repositories(view, Some(&after), SCAN_ROWS))?;
            for name in page
                .items
                .into_iter()
                .take_while(|it| it.starts_with(&start))
            {
                if !self.proxy.is_local(&name)
                    && metadata.read_local(|view| has_pushed(view, &name))?
                {
                    return Err(ResourceError::Conflict(format!(
                        "{name} has pushed images; choose another prefix, delete the repository \
                         with `--purge`, or list it in `proxy.localrepositories`"
                    )));
                }
                last = Some(name);
            }
        }
        let is_covered = |name: &str| !self.proxy.is_local(name);
        if let Some(name) = metadata.read_local(|view| pushed_in_trash(view, prefix, is_covered))? {
            return Err(ResourceError::Conflict(format!(
                "{name} has pushed images in the trash; choose another prefix, or run \
                 `roadstead trash purge {name}`"
            )));
        }
        for project in context.snapshot.all(Kind::Project).map(|it| it.name()) {
            if is_within(project, prefix) || is_within(prefix, project) {
                context.warn(format!(
                    "everyone who may pull from project {project}, as a member or by its visibility, \
                     can pull through upstream {prefix}, and nobody can push below it"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the name of the rule that belongs to this site's pair.
pub(crate) fn rule_of_pair(context: &Context<'_>) -> Result<Option<String>, ResourceError> {
    let pair = context
        .resources
        .metadata
        .read_local(|view| pair::get(view))?;
    Ok(pair.map(|it| it.rule))
}

/// Keeps a file from breaking the pair through its rule.
fn check_pair(context: &Context<'_>, name: &str, keys: &Settings) -> Result<(), ResourceError> {
    let is_intact = |rule: ReplicationRule| {
        rule.is_mirror()
            && matches!(&rule.remote.login, Login::Password { username, .. } if is_other_site(username))
    };
    if rule_of_pair(context)?.is_some_and(|rule| rule == name)
        && !settings::rule(name, &keys.json).is_ok_and(is_intact)
    {
        return Err(ResourceError::Conflict(format!(
            "it belongs to the pair of sites, which needs its login, its direction, `delete` and no \
             prefix; remove it from your files, or start from `roadstead get replicationrule {name}`"
        )));
    }
    Ok(())
}

/// Returns the patterns of the local repositories that a rule is meant for.
fn claimed_by(rule: &ReplicationRule) -> Vec<String> {
    match rule.direction {
        Direction::Pull => rule.local_targets(),
        // Whoever can push to these repositories can write to the remote.
        Direction::Push => {
            let sources = rule.repositories.iter().map(|it| it.as_str());
            sources
                .filter(|it| is_specific(it))
                .map(str::to_owned)
                .collect()
        }
    }
}

/// Returns whether a repository has a manifest that the cache did not fetch.
fn has_pushed(view: &dyn View, repository: &str) -> Result<bool, Fault> {
    let (manifests, mut from) = (keys::manifests(repository), Vec::new());
    loop {
        let rows = view.rows(&manifests, &from, SCAN_ROWS)?;
        match rows.last() {
            None => return Ok(false),
            Some(_) if rows.iter().any(|(_, it)| !it.is_cached && !it.deleting) => return Ok(true),
            Some((key, _)) => from = keys::after(key),
        }
    }
}

impl Handler for SettingsHandler {
    fn prepare(
        &self,
        context: &Context<'_>,
        current: Option<&Resource>,
        wanted: &mut Resource,
    ) -> Result<(), ResourceError> {
        let (kind, name) = (self.kind, wanted.name.as_str());
        let Some(spec) = &mut wanted.spec else {
            return Ok(());
        };
        let mut keys = settings::normalize(name, spec).map_err(ResourceError::Invalid)?;
        if current.is_none() {
            self.check_count(context, name)?;
        }
        match kind {
            Kind::Webhook => self.check_webhook(context, name, &keys, current.and_then(keys_of))?,
            Kind::Upstream => self.check_upstream(context, name, &keys)?,
            _ => {
                check_pair(context, name, &keys)?;
                keys.waits_if_unverified = keys.is_push && self.has_data_directory;
            }
        }
        if kind == Kind::Upstream && current.is_none() {
            self.check_prefix(context, name)?;
        }
        let (owner, current) = (Owner { kind, name }, current.and_then(keys_of));
        let keyring = self.keyring.read_now();
        let has_key = !keyring.fingerprints().is_empty();
        let sealed = if kind == Kind::Webhook && has_key {
            secrets::seal_with_path(&keyring, owner, current, &mut keys)
        } else {
            secrets::seal(&keyring, owner, current, &mut keys, Paths::OfChats)
        };
        sealed.map_err(ResourceError::Conflict)?;
        if let Err(reason) = secrets::open(&keyring, owner, &keys) {
            context.skip(kind, name, format!("{}: {reason}", label(kind, name)));
        }
        if let Some(wanted) = settings::of_mut(spec) {
            *wanted = keys;
        }
        Ok(())
    }

    fn redact(&self, resource: &mut Resource) -> Vec<u8> {
        let keys = resource.spec.as_mut().and_then(settings::of_mut);
        keys.map(|it| std::mem::take(&mut it.sealed).into())
            .unwrap_or_default()
    }

    fn in_files(&self) -> Vec<(Resource, String)> {
        self.declared.all(self.kind)
    }

    fn prefixes(&self, resource: &Resource) -> Vec<String> {
        let (name, json) = (&resource.name, keys_of(resource).map_or("", |it| &it.json));
        match self.kind {
            Kind::Upstream => vec![name.clone()],
            Kind::ReplicationRule => {
                let in_file = self.rules.iter().find(|it| it.name == *name).cloned();
                let rule = in_file.or_else(|| settings::rule(name, json).ok());
                rule.as_ref().map(claimed_by).unwrap_or_default()
            }
            // One team's filter must not reserve names against the others.
            _ if project_of(self.kind, name).is_some() => Vec::new(),
            _ => {
                crate::project::prefixes::named_in(&serde_json::from_str(json).unwrap_or_default())
            }
        }
    }
}
