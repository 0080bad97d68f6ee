//! Names the settings that a restore takes back, and those of them that widen access.
//!
//! `roadstead_cluster::metadata::review` reads these sentences in order to withhold what they name.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_auth::accounts::robots::show_grant;
use roadstead_cluster::metadata::limits::{ACCOUNTS_MAX, ROBOTS_MAX};
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View, accounts};
use roadstead_cluster::resources::{KINDS, Snapshot, kind_name, kind_of, robot_entry};
use roadstead_cluster::{in_use, policy, read, unix_ms};
use roadstead_config::resources::{fields, role_name, settings, visibility_name};
use roadstead_proto::rpc::policy::{Policy, SignatureRule};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Member, Project, Resource, Visibility};
use roadstead_proto::rpc::state::{Credential, InUseSource};
use roadstead_registry::audit;
use serde_json::Value;

use crate::plan::difference;

/// The differences between the latest state and a restored one.
#[derive(Debug, Default)]
pub struct Reversal {
    /// Everything that goes back.
    pub reverted: Vec<String>,
    /// What gives access that the latest state did not.
    pub widened: Vec<String>,
    /// What puts running workloads at risk.
    pub warnings: Vec<String>,
}

/// Returns all resources of a state, including robots.
fn resources(view: &dyn View) -> Result<BTreeMap<(Kind, String), Resource>, Fault> {
    let snapshot = Snapshot::default().updated(view)?;
    let stored = KINDS
        .iter()
        .flat_map(|kind| snapshot.all(*kind))
        .filter_map(|it| it.resource.clone());
    let robots = read::robots(view, None, ROBOTS_MAX as usize)?.items;
    let robots = robots
        .iter()
        .filter_map(|(name, row)| robot_entry(name, row).resource);
    Ok(stored
        .chain(robots)
        .map(|it| ((kind_of(&it), it.name.clone()), it))
        .collect())
}

/// Returns the fields of a resource, and separately its secrets.
fn split(resource: &Resource) -> (Value, Vec<u8>) {
    let mut resource = resource.clone();
    let secrets = match &mut resource.spec {
        Some(Spec::User(user)) => std::mem::take(&mut user.password_hash).into_bytes(),
        spec => spec
            .as_ref()
            .and_then(settings::of)
            .map(|it| it.sealed.to_vec())
            .unwrap_or_default(),
    };
    (fields(&resource), secrets)
}

fn members(resource: Option<&Resource>) -> impl Iterator<Item = &Member> {
    match resource.and_then(|it| it.spec.as_ref()) {
        Some(Spec::Project(project)) => project.members.iter(),
        _ => [].iter(),
    }
}

impl Reversal {
    pub fn between(latest: &dyn View, restored: &dyn View) -> Result<Self, Fault> {
        let (mut this, before, after) = (Self::default(), resources(latest)?, resources(restored)?);
        for key in BTreeSet::from_iter(before.keys().chain(after.keys())) {
            let (before, after) = (before.get(key), after.get(key));
            if before != after {
                this.resource(&format!("{} {}", kind_name(key.0), key.1), before, after);
            }
        }
        let removed = BTreeSet::from_iter(before.into_keys().filter(|it| !after.contains_key(it)));
        this.nested_projects(latest, restored)?;
        let document = |view| Ok::<_, Fault>(policy::current(view)?.policy.unwrap_or_default());
        let (before, after) = (document(latest)?, document(restored)?);
        if before != after {
            let changes = roadstead_policy::changes::describe(&before, &after);
            this.reverted
                .push(audit::details(format!("the global policy:{changes}")));
            this.policy("the global policy", &before, &after);
        }
        this.sources(latest, restored)?;
        for (name, source) in in_use::sources(latest)? {
            let identity = &source.identity;
            let key = match identity.strip_prefix("robot+") {
                Some(robot) => (Kind::Robot, robot.to_owned()),
                None => (Kind::User, identity.clone()),
            };
            if removed.contains(&key) {
                this.warnings.push(format!(
                    "in-use source {name} cannot report until you create {identity} again"
                ));
            }
            this.lost_images(latest, restored, &name, &source)?;
        }
        this.credentials(latest, restored)?;
        Ok(this)
    }

    /// A credential that the latest state lacks has escaped any revocation of its user there.
    fn credentials(&mut self, latest: &dyn View, restored: &dyn View) -> Result<(), Fault> {
        for (user, account) in accounts::list(latest, "", ACCOUNTS_MAX as usize)?.items {
            let kept = accounts::get(restored, &user)?.unwrap_or_default().tokens;
            let lost = account
                .tokens
                .iter()
                .filter(|token| kept.iter().all(|it| it.id != token.id));
            self.reverted
                .extend(lost.map(|it| format!("personal token {} of {user} is removed", it.id)));
        }
        for (user, account) in accounts::list(restored, "", ACCOUNTS_MAX as usize)?.items {
            let current = accounts::get(latest, &user)?.unwrap_or_default();
            let returns = |credential: &Credential| {
                let mut known = current.tokens.iter().chain(&current.sessions);
                credential.expires_at_unix_ms > unix_ms()
                    && known.all(|other| other.id != credential.id)
            };
            for token in account.tokens.iter().filter(|token| returns(token)) {
                self.widened
                    .push(format!("personal token {} of {user} comes back", token.id));
            }
            if account.sessions.iter().any(returns) {
                self.widened.push(format!("sessions of {user} come back"));
            }
        }
        Ok(())
    }

    fn resource(&mut self, label: &str, before: Option<&Resource>, after: Option<&Resource>) {
        let rebound = members(after).filter(|old| {
            members(before).any(|it| it.user == old.user && it.robot_unix_ms != old.robot_unix_ms)
        });
        let rebound = rebound.map(|it| {
            format!("member {} is an earlier robot of that name; to admit the present one, remove the member and add it again", it.user)
        });
        self.reverted
            .push(match (before.map(split), after.map(split)) {
                (Some(before), Some(after)) => {
                    let mut parts =
                        Vec::from_iter((before.1 != after.1).then(|| "earlier secret".to_owned()));
                    difference::compare("", &before.0, &after.0, &mut parts);
                    parts.extend(rebound);
                    if parts.is_empty() {
                        parts.push("earlier version".to_owned());
                    }
                    audit::details(format!("{label}: {}", audit::hide_paths(&parts.join("; "))))
                }
                (None, _) => format!("{label} comes back"),
                (_, None) => format!("{label} is removed"),
            });
        let mut widen = |what: String| self.widened.push(format!("{label}: {what}"));
        match (
            before.and_then(|it| it.spec.as_ref()),
            after.and_then(|it| it.spec.as_ref()),
        ) {
            (Some(Spec::Project(before)), Some(Spec::Project(after))) => {
                self.project(label, before, after)
            }
            (Some(Spec::Project(before)), None) => self.project(label, before, &Project::default()),
            (None, Some(Spec::Project(after))) => self.project(label, &Project::default(), after),
            (None, Some(Spec::User(user))) if !user.is_disabled => widen("can log in".to_owned()),
            (Some(Spec::User(before)), Some(Spec::User(after)))
                if before.is_disabled && !after.is_disabled =>
            {
                widen("can log in".to_owned());
            }
            (before, Some(Spec::Group(group))) => {
                let is_new = |member: &&String| !matches!(before, Some(Spec::Group(it)) if it.members.contains(member));
                group
                    .members
                    .iter()
                    .filter(is_new)
                    .for_each(|it| widen(format!("member {it}")));
            }
            (before, Some(Spec::Robot(robot))) => {
                if !robot.is_disabled && matches!(before, Some(Spec::Robot(it)) if it.is_disabled) {
                    widen("can log in".to_owned());
                }
                for grant in &robot.grants {
                    let mut added = grant.clone();
                    if let Some(Spec::Robot(before)) = before {
                        let known = before
                            .grants
                            .iter()
                            .filter(|it| it.repository == grant.repository);
                        let known = Vec::from_iter(known.flat_map(|it| &it.actions));
                        added.actions.retain(|action| !known.contains(&action));
                    }
                    if !added.actions.is_empty() {
                        widen(format!("grant {}", show_grant(&added)));
                    }
                }
            }
            (_, Some(Spec::Webhook(_) | Spec::Upstream(_) | Spec::ReplicationRule(_))) => {
                widen("exchanges data under its earlier settings and secrets".to_owned());
            }
            _ => {}
        }
    }

    fn project(&mut self, label: &str, before: &Project, after: &Project) {
        if after.visibility > before.visibility {
            let latest = match before.visibility() {
                Visibility::Private => String::new(),
                latest => format!(" instead of {}", visibility_name(latest)),
            };
            self.widened.push(format!(
                "{label}: visibility {}{latest}",
                visibility_name(after.visibility())
            ));
        }
        for member in &after.members {
            let covers = |it: &&Member| {
                (&it.user, &it.group) == (&member.user, &member.group)
                    && (it.repositories.is_empty() || it.repositories == member.repositories)
            };
            let latest = before.members.iter().filter(covers).map(Member::role).max();
            if latest < Some(member.role()) {
                let latest = latest.map(|role| format!(" instead of {}", role_name(role)));
                let kind = if member.user.is_empty() {
                    "group"
                } else {
                    "member"
                };
                self.widened.push(format!(
                    "{label}: {kind} {}{} as {}{}",
                    member.user,
                    member.group,
                    role_name(member.role()),
                    latest.unwrap_or_default()
                ));
            }
        }
        let policy = |it: &Project| it.policy.clone().unwrap_or_default();
        self.policy(label, &policy(before), &policy(after));
    }

    /// The repositories of a project that is removed take the visibility of the one around it.
    fn nested_projects(&mut self, latest: &dyn View, restored: &dyn View) -> Result<(), Fault> {
        let after = Snapshot::default().updated(restored)?;
        for (entry, before) in Snapshot::default().updated(latest)?.projects() {
            let name = entry.name();
            let visibility = after
                .projects_of(name)
                .next()
                .map_or(Visibility::Private, |(_, it)| it.visibility());
            if after.project(name).is_none() && visibility > before.visibility() {
                self.widened.push(format!(
                    "the repositories of project {name}: visibility {}",
                    visibility_name(visibility)
                ));
            }
        }
        Ok(())
    }

    fn policy(&mut self, label: &str, before: &Policy, after: &Policy) {
        let trusted = BTreeSet::from_iter(before.signatures.iter().flat_map(signers));
        let mut found = Vec::from_iter(
            after
                .signatures
                .iter()
                .flat_map(signers)
                .filter(|it| !trusted.contains(it)),
        );
        let mut lost = |section: &str, repositories: &[String]| {
            found.push(format!(
                "the latest `{section}` rule for {} no longer applies",
                repositories.join(", ")
            ))
        };
        missing(&before.signatures, &after.signatures)
            .filter(|it| !it.audit)
            .for_each(|it| lost("signatures", &it.repositories));
        missing(&before.vulnerabilities, &after.vulnerabilities)
            .filter(|it| !it.audit)
            .for_each(|it| lost("vulnerabilities", &it.repositories));
        missing(&before.minimum_age, &after.minimum_age)
            .filter(|it| !it.audit)
            .for_each(|it| lost("minimumage", &it.repositories));
        missing(&before.immutability, &after.immutability)
            .for_each(|it| lost("immutability", &it.repositories));
        let unblocked = before.blocklist.iter().filter(|rule| {
            !rule.audit && after.blocklist.iter().all(|it| it.digest != rule.digest)
        });
        found.extend(unblocked.map(|it| format!("no longer blocks {}", it.digest)));
        self.widened
            .extend(found.iter().map(|it| format!("{label}: {it}")));
    }

    fn sources(&mut self, latest: &dyn View, restored: &dyn View) -> Result<(), Fault> {
        for (name, _) in in_use::sources(latest)? {
            if in_use::source(restored, &name)?.is_none() {
                self.reverted
                    .push(format!("in-use source {name} is removed"));
            }
        }
        for (name, source) in in_use::sources(restored)? {
            if in_use::source(latest, &name)?.is_none() {
                self.reverted
                    .push(format!("in-use source {name} comes back"));
                if !source.identity.is_empty() {
                    self.widened.push(format!(
                        "in-use source {name}: {} can report",
                        source.identity
                    ));
                }
            }
        }
        Ok(())
    }

    fn lost_images(
        &mut self,
        latest: &dyn View,
        restored: &dyn View,
        name: &str,
        source: &InUseSource,
    ) -> Result<(), Fault> {
        let mut digests = Vec::new();
        in_use::for_each_image(latest, name, |digest, _| digests.push(digest))?;
        for digest in digests {
            for key in latest.keys(&keys::holders_of_manifest(&digest), &[], usize::MAX)? {
                let repository = keys::last_part(&key);
                if in_use::covers(source, &repository)
                    && read::manifest(restored, &repository, &digest)?.is_none()
                {
                    self.warnings.push(format!(
                        "{repository}@{digest} is in use by {name}, but this state lacks it; \
                         push it again, or restore a later state"
                    ));
                }
            }
        }
        Ok(())
    }
}

fn missing<'a, T: PartialEq>(before: &'a [T], after: &'a [T]) -> impl Iterator<Item = &'a T> {
    before.iter().filter(|it| !after.contains(it))
}

/// Names the signers that a rule trusts. A key is named by the end of its PEM text.
fn signers(rule: &SignatureRule) -> Vec<String> {
    let key = |pem: &String| {
        let text = String::from_iter(pem.lines().filter(|it| !it.starts_with("-----")));
        format!(
            "signing key ...{}",
            &text[text.floor_char_boundary(text.len().saturating_sub(24))..]
        )
    };
    let keys = rule
        .cosign_keys
        .iter()
        .chain(&rule.notation_trust_store)
        .map(key);
    let subjects = rule
        .cosign_identities
        .iter()
        .map(|it| &it.subject)
        .chain(&rule.notation_identities);
    let all = keys.chain(subjects.map(|it| format!("signer {it}")));
    all.map(|it| format!("{it} for {}", rule.repositories.join(", ")))
        .collect()
}
