//! Quotas, immutability and the rules of the pull gate.

use chrono::{DateTime, Datelike, SecondsFormat};
use roadstead_config::policy_document::{block, prune};
use roadstead_config::resources::show_size;
use roadstead_proto::rpc::resources::Kind;
use serde_json::{Value, json};

use super::patterns::{Selection, within};
use super::{Document, INVALID, Planner, Topic, to_yaml};
use crate::api::Project;
use crate::settings::ProjectSettings;

/// An entry of Harbor's allowlist may have no end, but one here needs a date.
const NO_END: &str = "9999-12-31";

const NOTARY: &str = "These projects require Docker Content Trust, whose signatures are not copied and cannot be checked here. Their rules DENY EVERY PULL until you sign the images with cosign and replace keys/PROJECT.pub, or remove the rule from rules/projects.yaml. Clients must unset DOCKER_CONTENT_TRUST.";

const PREVIEW_HEADER: &str =
    "# If you edit immutability or retention in rules/, repeat the edit here.\n";

const RETENTION_HEADER: &str =
    "# Apply this file after rules/, and again whenever you apply rules/.\n";

/// Metadata that the plan translates, or that has no effect by itself.
const KNOWN: [&str; 8] = [
    "public",
    "enable_content_trust",
    "enable_content_trust_cosign",
    "prevent_vul",
    "severity",
    "reuse_sys_cve_allowlist",
    "retention_id",
    "proxy_cache_filter_kind",
];

/// Checks a project's policy.
pub(super) fn check(project: &str, policy: &Value) -> Result<(), String> {
    Document::new(Kind::Project, project, json!({ "policy": policy })).map(drop)
}

/// Writes a project's rules with its retention as a comment, so that one document has every edit.
fn rules_yaml(name: &str, fields: &Value, retention: &[Value]) -> String {
    let mut yaml = to_yaml(Kind::Project, name, fields.clone());
    let mut addition = json!({ "policy": { "retention": retention } });
    prune(&mut addition);
    // The policy is the last key of a document, so the comment continues it.
    let has_policy = yaml.contains("\npolicy:\n");
    for line in block(&addition, 0).lines().skip(usize::from(has_policy)) {
        yaml.extend(["# ", line, "\n"]);
    }
    yaml
}

impl Planner<'_> {
    /// Adds a project's document for the last stage, and the files that switch on its retention.
    pub(super) fn rules(&mut self, settings: &ProjectSettings) {
        let (project, name) = (&settings.project, &settings.project.name);
        let mut policy = json!({
            "immutability": self.immutability(settings),
            "vulnerabilities": [self.vulnerabilities(project)],
            "signatures": [self.signatures(project)],
        });
        if let Err(reason) = check(name, &policy) {
            let advice = "These policies are too large. The plan has no allowlist for them, and makes all of their tags immutable if any was. Write smaller rules.";
            self.note(Topic::Action, advice, format!("project {name}: {reason}"));
            if policy["immutability"][0].is_object() {
                policy["immutability"] =
                    json!([{ "repositories": [format!("{name}/**")], "tags": ["*"] }]);
            }
            if let Some(rule) = policy["vulnerabilities"][0].as_object_mut() {
                rule.remove("allow");
            }
        }
        let mut retention = self.retention(settings);
        if !retention.is_empty() {
            let mut whole = policy.clone();
            whole["retention"] = json!(retention);
            if let Err(reason) = check(name, &whole) {
                self.note(
                    Topic::LeftOut,
                    INVALID,
                    format!("the retention of project {name}: {reason}"),
                );
                retention.clear();
            }
        }
        // The checks needed the key itself. The operator replaces it more easily in a file.
        if policy["signatures"][0].is_object() {
            let path = format!("keys/{name}.pub");
            policy["signatures"][0]["cosign"]["keys"] = json!([format!("../{path}")]);
            self.plan
                .files
                .insert(path, self.inputs.placeholder_key.to_owned());
        }
        let fields = json!({ "only": "rules", "quota": self.quota(project), "policy": policy });
        self.plan
            .append("rules/projects", &rules_yaml(name, &fields, &retention));
        if !retention.is_empty() {
            self.retention_files(name, &fields, &retention);
        }
        self.other_metadata(project);
    }

    fn retention_files(&mut self, name: &str, fields: &Value, retention: &[Value]) {
        let mut preview =
            json!({ "immutability": fields["policy"]["immutability"], "retention": retention });
        prune(&mut preview);
        let preview = format!("{PREVIEW_HEADER}{}", block(&preview, 0));
        self.plan
            .files
            .insert(format!("preview/{name}.yaml"), preview);
        let fields = json!({ "only": "retention", "policy": { "retention": retention } });
        let document = format!("{RETENTION_HEADER}{}", to_yaml(Kind::Project, name, fields));
        self.plan
            .files
            .insert(format!("retention/{name}.yaml"), document);
    }

    fn quota(&mut self, project: &Project) -> Option<String> {
        let bytes = u64::try_from(*self.source.quotas.get(&project.id)?).ok()?;
        if *self.source.setting("quota_per_project_enable") == false {
            let advice = "These are switched off in Harbor, and are not imported.";
            self.note(
                Topic::Difference,
                advice,
                format!("the quota of project {}", project.name),
            );
            return None;
        }
        if project.is_proxy_cache() {
            let advice = "These proxy caches have no quota here, because a full one would fail pulls that Harbor serves. To limit all caches, set `proxy.maxsize`, which evicts instead.";
            let subject = format!("project {}: {}", project.name, show_size(bytes));
            self.note(Topic::Difference, advice, subject);
            return None;
        }
        Some(show_size(bytes))
    }

    /// A selector that cannot be expressed becomes one for everything, which protects more.
    fn immutability(&mut self, settings: &ProjectSettings) -> Vec<Value> {
        let (name, mut rules) = (&settings.project.name, Vec::new());
        for rule in &settings.immutability {
            let subject = format!("immutability rule {} of project {name}", rule.id);
            if rule.disabled {
                let advice = "These are switched off in Harbor, and are not imported.";
                self.note(Topic::Difference, advice, subject);
                continue;
            }
            if settings.project.is_proxy_cache() {
                let advice = "These are left out, because Harbor's proxy caches follow their upstreams in spite of them.";
                self.note(Topic::Difference, advice, subject);
                continue;
            }
            // Harbor reads only the first selector of each kind.
            let repositories = rule.repository_selectors().get(..1).unwrap_or_default();
            let tags = rule.tag_selectors.get(..1).unwrap_or_default();
            let (repositories, tags) = (
                Selection::of_repositories(repositories),
                Selection::of_tags(tags),
            );
            if !matches!(repositories, Selection::Only(_)) || tags == Selection::Unknown {
                let advice = "These rules have a selector without an equivalent, so here they cover all repositories or all tags of the project. Narrow them in rules/projects.yaml and preview/, or pushes that move such a tag fail.";
                self.note(Topic::Action, advice, &subject);
            }
            let repositories = match repositories {
                Selection::Only(patterns) => within(name, &patterns),
                _ => vec![format!("{name}/**")],
            };
            let (tags, except) = match tags {
                Selection::Only(patterns) => (patterns, Vec::new()),
                Selection::Except(patterns) => (vec!["*".to_owned()], patterns),
                Selection::Unknown => (vec!["*".to_owned()], Vec::new()),
            };
            if repositories.is_empty() || tags.is_empty() {
                self.note(
                    Topic::Difference,
                    "These rules can match nothing, and are not imported.",
                    subject,
                );
            } else {
                rules.push(json!({ "repositories": repositories, "tags": tags, "except": except }));
            }
        }
        rules
    }

    fn vulnerabilities(&mut self, project: &Project) -> Option<Value> {
        project.switch("prevent_vul").filter(|it| *it)?;
        let (name, subject) = (&project.name, format!("project {}", project.name));
        let advice = "These projects deny vulnerable and unscanned images. Set up scanning, and let it finish before you apply the rules. A proxy cache starts empty, so each first pull waits for its scan. Unlike Harbor, the rules also deny WebAssembly and Singularity images, which cannot be scanned: `roadstead apply --dry-run` lists them, and their repositories need `unscanned: allow`.";
        self.note(Topic::Action, advice, &subject);
        let severity = project.metadata.get("severity").map(|it| it.to_lowercase());
        let severity =
            severity.filter(|it| matches!(it.as_str(), "low" | "medium" | "high" | "critical"));
        // Harbor's `none` denies every finding.
        let deny = severity.unwrap_or_else(|| "unknown".to_owned());
        let rule = |allow: &[Value]| json!({ "repositories": [format!("{name}/**")], "deny": deny, "allow": allow });
        let list = match project.switch("reuse_sys_cve_allowlist") {
            Some(false) => &project.cve_allowlist,
            _ => &self.source.allowlist,
        };
        if list.expires_at.is_some_and(|it| it <= self.inputs.now_unix) {
            if !list.items.is_empty() {
                self.note(
                    Topic::Difference,
                    "These allowlists have expired, and are not imported.",
                    subject,
                );
            }
            return Some(rule(&[]));
        }
        let end = list
            .expires_at
            .and_then(|it| DateTime::from_timestamp(it, 0));
        let end = end.filter(|it| it.year() < 9999);
        let until = end.map_or(NO_END.to_owned(), |it| {
            it.to_rfc3339_opts(SecondsFormat::Secs, true)
        });
        let entries = list.items.iter();
        let mut allow =
            Vec::from_iter(entries.map(|it| json!({ "id": it.cve_id, "until": until })));
        let is_valid =
            |allow: &[Value]| check(name, &json!({ "vulnerabilities": [rule(allow)] })).is_ok();
        // Harbor compares IDs exactly, so one with a space around it allows nothing.
        let is_exact = |entry: &Value| entry["id"].as_str().is_some_and(|it| it == it.trim());
        if !allow.iter().all(is_exact) || !is_valid(&allow) {
            allow.retain(|entry| {
                let is_kept = is_exact(entry) && is_valid(std::slice::from_ref(entry));
                if !is_kept {
                    self.note(
                        Topic::LeftOut,
                        INVALID,
                        format!("{subject}: allowlist entry {}", entry["id"]),
                    );
                }
                is_kept
            });
        }
        Some(rule(&allow))
    }

    /// Harbor requires any signature, and has no keys. Without a rule, unsigned images would be served.
    fn signatures(&mut self, project: &Project) -> Option<Value> {
        let switches = [
            ("enable_content_trust_cosign", "cosign"),
            ("enable_content_trust", "notation"),
        ];
        let mut rule = None;
        for (_, tool) in switches
            .iter()
            .filter(|it| project.switch(it.0) == Some(true))
        {
            let advice = "These projects require signatures, and Harbor does not know the signers. Their rules DENY EVERY PULL until you replace keys/PROJECT.pub with your cosign public key, or name other signers in rules/projects.yaml.";
            let (advice, tool) = match *tool {
                "notation" if self.source.has_notary => (NOTARY, "Notary v1"),
                tool => (advice, tool),
            };
            self.note(
                Topic::Action,
                advice,
                format!("project {}: {tool}", project.name),
            );
            rule = Some(json!({
                "repositories": [format!("{}/**", project.name)],
                "cosign": { "keys": [self.inputs.placeholder_key] },
            }));
        }
        rule
    }

    fn other_metadata(&mut self, project: &Project) {
        for (key, value) in &project.metadata {
            if !KNOWN.contains(&key.as_str())
                && !matches!(value.as_str(), "" | "false" | "0" | "-1")
            {
                let advice = "These settings of projects are left out. Scanning is set up for the whole registry.";
                self.note(
                    Topic::LeftOut,
                    advice,
                    format!("project {}: {key}: {value}", project.name),
                );
            }
        }
    }
}
