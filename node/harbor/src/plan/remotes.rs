//! Proxy caches and replication rules.

use std::collections::BTreeSet;

use roadstead_cluster::resources::kind_name;
use roadstead_config::{RULES_MAX, UPSTREAMS_MAX};
use roadstead_proto::rpc::resources::Kind;
use roadstead_proto::wildcard;
use serde_json::{Value, json};
use url::Url;

use super::retention::eviction_days;
use super::{Planner, Topic, patterns, slug};
use crate::claims::project_mark;
use crate::findings::ONLY_COPIES;
use crate::settings::{ProjectSettings, Registry, Replication};

/// The lowest bandwidth of a rule.
const BANDWIDTH_KIB_MIN: i64 = 64;

/// Why something cannot be translated.
type Reason = &'static str;

/// Returns the address of a registry's Distribution API.
fn address(registry: &Registry) -> Result<Url, Reason> {
    let text = match registry.kind.as_str() {
        "docker-hub" => "https://registry-1.docker.io",
        "aws-ecr" | "tencent-tcr" | "ali-acr" | "volcengine-cr" => {
            return Err("Harbor logs in to its registry with the cloud provider's API");
        }
        _ => registry.url.as_str(),
    };
    let url = Url::parse(text)
        .ok()
        .filter(|it| !it.authority().contains('@'));
    url.ok_or("its registry has no usable address")
}

impl<'a> Planner<'a> {
    fn registry(&self, id: i64) -> Result<(&'a Registry, Url), Reason> {
        let registry = self
            .source
            .registries
            .get(&id)
            .ok_or("its registry is unknown")?;
        Ok((registry, address(registry)?))
    }

    fn has_room(&self, kind: Kind, max: usize) -> bool {
        self.inputs.here.all(kind).count() + self.plan.counts.get(&kind).unwrap_or(&0) < max
    }

    fn connection(&mut self, registry: &Registry, subject: &str) {
        if !registry.credential.access_key.is_empty() {
            let advice = "These connect without credentials, because Harbor does not reveal passwords. Add `username` and `password` in access/upstreams.yaml or rules/replication.yaml.";
            self.note(
                Topic::Action,
                advice,
                format!("{subject}: username {}", registry.credential.access_key),
            );
        }
        if registry.insecure || !registry.ca_certificate.is_empty() {
            let advice = "Certificates are always verified here. If a private CA issued them, put its PEM text in `ca`.";
            self.note(Topic::Difference, advice, subject);
        }
    }

    /// Like [`Self::connection`], for an upstream or a rule that exists here.
    fn stored_connection(&mut self, kind: Kind, name: &str, url: &Url, registry: &Registry) {
        let username = &registry.credential.access_key;
        if !username.is_empty() {
            let subject = format!(
                "{} {name}: username {username}",
                kind_name(kind).to_lowercase()
            );
            self.check_credentials(kind, name, url, &subject);
        }
    }

    /// Adds the upstream of a proxy cache. Without one, the project must be left out: its members
    /// could push to names that clients take for the remote registry's.
    pub(super) fn upstream(&mut self, settings: &ProjectSettings) -> bool {
        let (project, name) = (&settings.project, &settings.project.name);
        let subject = format!("proxy cache {name}");
        let is_stored = self.inputs.here.get(Kind::Upstream, name).is_some();
        let upstream = self.source.registries.get(&project.registry_id);
        let outlives_upstream = project.switch("proxy_cache_local_on_not_found") == Some(true);
        if outlives_upstream || upstream.is_some_and(Registry::is_unhealthy) {
            self.note(Topic::Action, ONLY_COPIES, &subject);
        }
        let filter = project.metadata.get("proxy_cache_filter_pattern");
        let remote = if filter.is_some_and(|it| !it.is_empty()) {
            Err("it filters the repositories that it serves")
        } else if !is_stored && !self.has_room(Kind::Upstream, UPSTREAMS_MAX) {
            Err("there are too many upstreams")
        } else {
            self.registry(project.registry_id)
        };
        let (registry, url) = match remote {
            Ok(remote) => remote,
            Err(_) if is_stored => return true,
            Err(reason) => {
                let advice = "These proxy caches are left out with their members and robots. For each, write an Upstream, and a Project with the description that is shown. Then plan again.";
                let reason = format!("{reason}; description: {}", project_mark(project));
                self.note(Topic::LeftOut, advice, format!("{subject}: {reason}"));
                return false;
            }
        };
        if !self.is_new(Kind::Upstream, name, &url, &subject) {
            self.stored_connection(Kind::Upstream, name, &url, registry);
            return true;
        }
        let days = eviction_days(&settings.retention);
        let ttl = days.map_or("0".to_owned(), |days| format!("{}h", days * 24));
        let fields = json!({ "remoteurl": url.as_str(), "ttl": ttl });
        let Some(document) = self.document(Kind::Upstream, name, fields, &subject) else {
            return false;
        };
        self.plan.add(&document);
        self.connection(registry, &subject);
        if days.is_none() {
            let advice = "These caches evict nothing by age, because Harbor's retention for them is not a single time since the last pull. Set `ttl` in access/upstreams.yaml.";
            self.note(Topic::Difference, advice, subject);
        }
        true
    }

    pub(super) fn replications(&mut self) {
        let source = self.source;
        for policy in &source.replications {
            let subject = format!("replication rule {:.64}", policy.name);
            if !policy.enabled {
                let advice = "These are switched off in Harbor, and are not imported.";
                self.note(Topic::Difference, advice, subject);
            } else if let Err(reason) = self.replication(policy, &subject) {
                let advice = "These replication rules would copy or overwrite more than in Harbor, or under other names. Write them by hand.";
                self.note(Topic::LeftOut, advice, format!("{subject}: {reason}"));
            }
        }
        let ends = source
            .replications
            .iter()
            .flat_map(|it| [it.src_registry.id, it.dest_registry.id]);
        let used = BTreeSet::from_iter(
            ends.chain(source.projects.iter().map(|it| it.project.registry_id)),
        );
        for registry in source
            .registries
            .values()
            .filter(|it| !used.contains(&it.id))
        {
            let advice = "No proxy cache or replication rule uses these registries.";
            self.note(
                Topic::LeftOut,
                advice,
                format!("registry {}", registry.name),
            );
        }
    }

    fn replication(&mut self, policy: &Replication, subject: &str) -> Result<(), Reason> {
        let is_pull = policy.src_registry.id > 0;
        let remote = if is_pull {
            &policy.src_registry
        } else {
            &policy.dest_registry
        };
        let (registry, url) = self.registry(remote.id)?;
        if !policy.overwrites {
            return Err("it does not overwrite tags");
        }
        let mut fields = self.selection(policy, is_pull)?;
        let has_wildcard = fields["repositories"].to_string().contains(['*', '?']);
        let name = slug(&policy.name, policy.id);
        if !self.is_new(Kind::ReplicationRule, &name, &url, subject) {
            self.stored_connection(Kind::ReplicationRule, &name, &url, registry);
            return Ok(());
        }
        if !self.has_room(Kind::ReplicationRule, RULES_MAX) {
            return Err("there are too many rules");
        }
        fields["direction"] = if is_pull { "pull" } else { "push" }.into();
        fields["url"] = url.as_str().into();
        fields["manual"] = true.into();
        if policy.speed > 0 {
            fields["bandwidth"] = format!("{}KiB", policy.speed.max(BANDWIDTH_KIB_MIN)).into();
        }
        let Some(document) = self.document(Kind::ReplicationRule, &name, fields, subject) else {
            return Ok(());
        };
        self.plan.add(&document);
        self.connection(registry, subject);
        if is_pull && has_wildcard && registry.kind != "docker-registry" {
            let advice = "Harbor finds the repositories of these pull rules through the other registry's own API. Here a wildcard needs `/v2/_catalog`, which Docker Hub lacks and Harbor shows only to administrators. Name each repository in rules/replication.yaml, unless `roadstead upstream test NAME` passes.";
            self.note(Topic::Action, advice, format!("replication rule {name}"));
        }
        let advice = "Replication is switched off, and passes on no deletion. After the rules, set `delete` if you want it, and run `roadstead replication run NAME --dry-run`. Then remove `manual`, and set `interval` if you want it.";
        let trigger = policy.trigger["type"].as_str().unwrap_or("manual");
        let schedule = policy.trigger["trigger_settings"]["cron"]
            .as_str()
            .unwrap_or_default();
        let deletes = if policy.replicate_deletion {
            ", with deletions"
        } else {
            ""
        };
        let trigger = format!("{trigger} {schedule}");
        self.note(
            Topic::Difference,
            advice,
            format!(
                "replication rule {name}: in Harbor {}{deletes}",
                trigger.trim_end()
            ),
        );
        Ok(())
    }

    /// Returns the keys that select repositories and tags, and rename them.
    fn selection(&self, policy: &Replication, is_pull: bool) -> Result<Value, Reason> {
        const PATTERN: Reason = "it has a pattern without an equivalent";
        let (mut fields, mut names, mut seen) = (json!({}), vec!["**".to_owned()], BTreeSet::new());
        for filter in &policy.filters {
            let excludes = filter.decoration == "excludes";
            match (filter.kind.as_str(), filter.value.as_str()) {
                _ if !seen.insert(&filter.kind) => return Err("it has two filters of one kind"),
                ("name", Some(pattern)) => {
                    names = patterns::repositories(pattern).ok_or(PATTERN)?
                }
                ("tag", Some("")) | ("resource", Some("" | "artifact")) => {}
                ("tag", Some(pattern)) => {
                    let tags = patterns::tags(pattern)
                        .filter(|it| !it.is_empty())
                        .ok_or(PATTERN)?;
                    if excludes {
                        fields["exclude"] = json!({ "tags": tags });
                    } else {
                        fields["tags"] = json!(tags);
                    }
                }
                _ => return Err("it filters by label or by type of artifact"),
            }
        }
        let namespace = policy.dest_namespace.trim_matches('/');
        let target = namespace.split('/').next().unwrap_or_default();
        if !is_pull || namespace.is_empty() {
            names = names.iter().flat_map(|it| self.in_projects(it)).collect();
        } else if !self.own_projects().any(|it| it == target) {
            names.clear();
        }
        if names.is_empty() {
            return Err("it covers no imported project");
        }
        if !namespace.is_empty() {
            let count = policy.dest_namespace_replace_count.unwrap_or(-1);
            let prefix =
                replaced(&names, count).ok_or("it flattens names that have different prefixes")?;
            fields["sourceprefix"] = json!(Some(prefix).filter(|it| !it.is_empty()));
            fields["targetprefix"] = namespace.into();
        }
        fields["repositories"] = json!(names);
        Ok(fields)
    }

    /// Returns the imported projects that are not caches.
    fn own_projects(&self) -> impl Iterator<Item = &'a str> {
        let own = self
            .projects
            .iter()
            .filter(|(_, it)| !it.project.is_proxy_cache());
        own.map(|(name, _)| *name)
    }

    /// Narrows a pattern for full names to the imported projects. Harbor had no other repositories.
    fn in_projects(&self, pattern: &str) -> Vec<String> {
        let (first, rest) = match pattern.split_once('/') {
            _ if pattern.split('/').next() == Some("**") => ("*", pattern),
            Some(parts) => parts,
            None => return Vec::new(),
        };
        let projects = self
            .own_projects()
            .filter(|it| wildcard::matches(first, it));
        projects
            .map(|project| format!("{project}/{rest}"))
            .collect()
    }
}

/// Returns the prefix that Harbor's flattening removes, if it is the same for every name.
fn replaced(patterns: &[String], count: i64) -> Option<String> {
    let prefixes = patterns.iter().map(|pattern| {
        let components = Vec::from_iter(pattern.split('/'));
        let (last, parents) = components.split_last()?;
        let removed = match usize::try_from(count) {
            Ok(count) => parents.get(..count)?,
            Err(_) if *last == "**" => return None,
            Err(_) => parents,
        };
        Some(removed.join("/")).filter(|it| !it.contains(['*', '?']))
    });
    let mut prefixes = prefixes.collect::<Option<BTreeSet<_>>>()?;
    prefixes.pop_first().filter(|_| prefixes.is_empty())
}
