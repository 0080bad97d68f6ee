//! Decides whether a site accepts an export, and what that changes. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use roadstead_base::format::time;
use roadstead_base::net::admin_api::REQUEST_BYTES_MAX;
use roadstead_cluster::metadata::limits::RESOURCE_CHANGES_MAX;
use roadstead_cluster::milliseconds;
use roadstead_cluster::resources::{kind_of, project_of, robot_entry};
use roadstead_config::resources::validate;
use roadstead_config::{ROBOT_PREFIX, policy_document};
use roadstead_policy::{blocks, changes};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{
    AccountsExport, AppliedExport, ApplyAccountsRequest, Change, ChangeResources, CopyAccounts,
    Creation, Entry, Kind, Project, Resource, ResourceResult, ResourceResults, RobotSecret,
    TransferBasis,
};
use roadstead_proto::rpc::state::Robot;

use crate::ResourceError;
use crate::accounts::Users;
use crate::limits::EXPORT_CLOCK_SKEW;
use crate::plan::context::label;
use crate::plan::{difference, removal};

/// A timer must not change a site because its source was rebuilt or restored, or its two addresses
/// were swapped.
const NEW_ORIGIN: &str = "this is the first export from that registry, or the first since its restore; \
    review it with --dry-run, and then apply it once with --new-origin";

/// The site that applies an export.
#[derive(Default)]
pub(super) struct Site {
    /// What it would export itself.
    pub(super) accounts: AccountsExport,
    pub(super) last_applied: AppliedExport,
    pub(super) revision: u64,
    pub(super) policy_revision: u64,
    pub(super) webhooks: Vec<String>,
    /// The nested projects that have repositories of their own.
    pub(super) occupied: BTreeSet<String>,
    /// The keys of what the configuration defines.
    pub(super) in_files: BTreeMap<(Kind, String), String>,
    pub(super) has_access_rules: bool,
    pub(super) has_policy_file: bool,
    pub(super) is_paired: bool,
    pub(super) now_unix_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) command: CopyAccounts,
    pub(super) results: ResourceResults,
}

type Entries<'a> = BTreeMap<(Kind, &'a str), &'a Entry>;

pub(super) fn make(site: &Site, request: &ApplyAccountsRequest) -> Result<Plan, ResourceError> {
    let export = request.export.as_ref().filter(|it| !it.origin.is_empty());
    let export = export.ok_or_else(|| ResourceError::Invalid("the export is empty".to_owned()))?;
    if let Some(reason) = objection(site, export) {
        return Err(ResourceError::Conflict(reason));
    }
    let own = &site.accounts;
    let mut wanted = with_kept(own, export.clone(), &request.keep)?;
    let mut plan = Plan::default();
    plan.results.warnings = keep_hiding_projects(site, &mut wanted);
    plan.command.resources = Some(ChangeResources {
        revision: site.revision,
        changes: Vec::new(),
    });
    plan.policy(site, &wanted)?;
    plan.entries(site, &wanted)?;
    plan.robots(own, &wanted)?;
    plan.subjects(own, &wanted);

    let known = BTreeSet::from_iter(own.deleted.iter().map(Message::encode_to_vec));
    plan.command.deleted = wanted.deleted;
    plan.command
        .deleted
        .retain(|it| !known.contains(&it.encode_to_vec()));
    let known = BTreeSet::from_iter(&own.withdrawn);
    plan.command.withdrawn = wanted.withdrawn;
    plan.command.withdrawn.retain(|it| !known.contains(it));
    plan.command.revocations = wanted.revocations;
    (plan.command.revocations).retain(|user, time| own.revocations.get(user) < Some(time));

    if export.origin != site.last_applied.origin && !request.new_origin {
        if !request.dry_run {
            return Err(ResourceError::Conflict(NEW_ORIGIN.to_owned()));
        }
        plan.results.warnings.push(NEW_ORIGIN.to_owned());
    }
    if plan.command.encoded_len() > REQUEST_BYTES_MAX || plan.changes().len() > RESOURCE_CHANGES_MAX
    {
        return Err(ResourceError::Invalid(format!(
            "one export can change at most {RESOURCE_CHANGES_MAX} resources, of {REQUEST_BYTES_MAX} bytes together"
        )));
    }
    Ok(plan)
}

/// Plans the transfer from the primary of a pair, which the basis orders instead of the clock.
pub(super) fn follow(
    mut site: Site,
    mut export: AccountsExport,
    basis: TransferBasis,
) -> Result<Plan, ResourceError> {
    site.is_paired = false;
    site.now_unix_ms = site.now_unix_ms.max(site.last_applied.exported_at_unix_ms);
    export.exported_at_unix_ms = site.now_unix_ms;
    // This site's own blocks have reached the primary, which may have lifted them since.
    let policy = site.accounts.policy.iter();
    site.last_applied.blocked_images = policy.flat_map(blocks::images).cloned().collect();
    // The pair carries these in its own way.
    export.subjects.clone_from(&site.accounts.subjects);
    export.revocations.clear();
    let request = ApplyAccountsRequest {
        export: Some(export),
        new_origin: true,
        ..ApplyAccountsRequest::default()
    };
    let mut plan = make(&site, &request)?;
    plan.command.basis = Some(basis);
    plan.command.export.get_or_insert_default().interval_ms = 0;
    Ok(plan)
}

fn objection(site: &Site, export: &AccountsExport) -> Option<String> {
    let exported = export.exported_at_unix_ms;
    let last = site.last_applied.exported_at_unix_ms;
    Some(if site.is_paired {
        "this site is paired, and its pair carries the accounts; stop the timer that applies exports"
            .to_owned()
    } else if export.origin == site.accounts.origin {
        "the export is from this registry; apply it at the other site".to_owned()
    } else if exported < last {
        format!(
            "the export of {} is older than the last one that this registry applied, of {}; export the accounts again",
            time(exported),
            time(last)
        )
    } else if exported > site.now_unix_ms + milliseconds(EXPORT_CLOCK_SKEW) {
        format!(
            "the export is dated {}, which is in the future; synchronize the clocks of both sites",
            time(exported)
        )
    } else if export.feature_level > site.accounts.feature_level {
        format!(
            "the export needs feature level {}; upgrade this registry, and raise its level",
            export.feature_level
        )
    } else if !site.has_access_rules && !export.entries.is_empty() {
        "projects, users and groups require an `access` section in the configuration".to_owned()
    } else {
        return None;
    })
}

fn index(export: &AccountsExport) -> Entries<'_> {
    let kind = |entry: &Entry| entry.resource.as_ref().map_or(Kind::Unspecified, kind_of);
    export
        .entries
        .iter()
        .map(|entry| ((kind(entry), entry.name()), entry))
        .collect()
}

/// Puts the site's own accounts of these names in place of the export's.
fn with_kept(
    own: &AccountsExport,
    mut export: AccountsExport,
    names: &[String],
) -> Result<AccountsExport, ResourceError> {
    let entries = index(own);
    for name in names {
        let robot = name.strip_prefix(ROBOT_PREFIX);
        if let Some((name, row)) = robot.and_then(|it| own.robots.get_key_value(it)) {
            export.robots.insert(name.clone(), row.clone());
        } else if let Some(subject) = own.subjects.get(name) {
            export.subjects.insert(name.clone(), subject.clone());
        } else if let Some(&entry) = entries.get(&(Kind::User, name.as_str())) {
            // The last entry of a name is the one that counts.
            export.entries.push(entry.clone());
        } else {
            return Err(ResourceError::NotFound(format!(
                "cannot keep {name:.256}, because this registry stores no such account; write a local \
                 user's name, `{ROBOT_PREFIX}NAME` or `oidc:NAME`"
            )));
        }
    }
    Ok(export)
}

/// Keeps each project whose deletion would show this site's images to more clients, with nothing but
/// its visibility. Refusing the export would also refuse what it withdraws. Returns the warnings.
fn keep_hiding_projects(site: &Site, export: &mut AccountsExport) -> Vec<String> {
    let visibility = |entry: &Entry| match entry.spec() {
        Some(Spec::Project(project)) => Some((entry.name().to_owned(), project.visibility)),
        _ => None,
    };
    let mut wanted = BTreeMap::from_iter(export.entries.iter().filter_map(visibility));
    let mut warnings = Vec::new();
    // In this order, a project comes before those that are nested in it.
    for entry in index(&site.accounts).into_values() {
        let Some((name, own)) = visibility(entry) else {
            continue;
        };
        let outer = removal::outer_names(&name).find_map(|outer| wanted.get(outer));
        let is_shown = outer.is_some_and(|outer| *outer > own) && !wanted.contains_key(&name);
        if !is_shown || !site.occupied.contains(&name) {
            continue;
        }
        warnings.push(format!(
            "project {name} stays without members, because its images would take the visibility of \
             the project around it; delete its repositories at this site"
        ));
        let spec = Some(Spec::Project(Project {
            visibility: own,
            ..Project::default()
        }));
        wanted.insert(name.clone(), own);
        export.entries.push(Entry {
            resource: Some(Resource { name, spec }),
            ..entry.clone()
        });
    }
    warnings
}

/// Returns each key with its value before and after.
fn pairs<'a, K: Ord, T>(
    before: &'a BTreeMap<K, T>,
    after: &'a BTreeMap<K, T>,
) -> impl Iterator<Item = (&'a K, Option<&'a T>, Option<&'a T>)> {
    let keys = BTreeSet::from_iter(before.keys().chain(after.keys()));
    keys.into_iter()
        .map(|key| (key, before.get(key), after.get(key)))
}

fn effect<T: PartialEq>(before: Option<T>, after: Option<T>) -> Effect {
    match (before, after) {
        (before, after) if before == after => Effect::Unchanged,
        (None, _) => Effect::Created,
        (_, None) => Effect::Deleted,
        _ => Effect::Updated,
    }
}

fn is_orphan(entries: &Entries<'_>, kind: Kind, name: &str) -> bool {
    project_of(kind, name).is_some_and(|project| !entries.contains_key(&(Kind::Project, project)))
}

/// Describes a change, with the remarks that apply.
fn summary(
    before: Option<&Resource>,
    after: Option<&Resource>,
    remarks: &[(bool, &str)],
) -> String {
    // Only users have a secret in their resource.
    let described = difference::describe(&Users(None), before, after);
    let remarks = remarks.iter().filter(|it| it.0).map(|it| it.1);
    let parts = [described.as_str()].into_iter().chain(remarks);
    Vec::from_iter(parts.filter(|it| !it.is_empty())).join("; ")
}

const REPLACED: &str = "replaced by another of the same name";

impl Plan {
    fn changes(&mut self) -> &mut Vec<Change> {
        &mut self.command.resources.get_or_insert_default().changes
    }

    fn add(&mut self, effect: Effect, change: Change) {
        self.results.results.push(ResourceResult {
            kind: change.kind,
            name: change.name.clone(),
            effect: effect.into(),
            summary: change.summary.clone(),
            ..ResourceResult::default()
        });
        if effect != Effect::Unchanged {
            self.changes().push(change);
        }
    }

    fn policy(&mut self, site: &Site, export: &AccountsExport) -> Result<(), ResourceError> {
        let current = site.accounts.policy.clone().unwrap_or_default();
        let exported = export.policy.clone().unwrap_or_default();
        let blocked_images = Vec::from_iter(blocks::images(&exported).cloned());
        let mut own = current.clone();
        for image in site
            .last_applied
            .blocked_images
            .iter()
            .chain(&blocked_images)
        {
            blocks::take(&mut own, image);
        }
        let mut wanted = exported;
        self.results
            .warnings
            .extend(blocks::keep(&own, &mut wanted));
        let mut is_partial = false;
        if site.has_policy_file {
            let mut of_file = blocks::without(&current);
            is_partial = of_file != blocks::without(&wanted);
            blocks::keep(&wanted, &mut of_file);
            wanted = of_file;
        }
        if is_partial {
            let warning = "`policy.file` differs from the other site's policy, and stays in force; copy the file too";
            self.results.warnings.push(warning.to_owned());
        }
        let [before, after] =
            [&current, &wanted].map(|it| Some(it).filter(|it| it.encoded_len() > 0));
        self.results.results.push(ResourceResult {
            name: "global".to_owned(),
            effect: effect(before, after).into(),
            summary: changes::describe(&current, &wanted).trim().to_owned(),
            is_partial,
            ..ResourceResult::default()
        });
        if wanted != current {
            policy_document::validate(&wanted).map_err(ResourceError::Invalid)?;
            self.command.policy = Some(wanted);
        }
        self.command.policy_revision = site.policy_revision;
        let last = &site.last_applied;
        let is_routine = last.origin == export.origin;
        self.command.export = Some(AppliedExport {
            interval_ms: match export.exported_at_unix_ms - last.exported_at_unix_ms {
                _ if !is_routine => 0,
                0 => last.interval_ms,
                interval_ms => interval_ms,
            },
            origin: export.origin.clone(),
            exported_at_unix_ms: export.exported_at_unix_ms,
            blocked_images,
        });
        Ok(())
    }

    fn entries(&mut self, site: &Site, export: &AccountsExport) -> Result<(), ResourceError> {
        let (own, wanted) = (index(&site.accounts), index(export));
        for (&(kind, name), before, after) in pairs(&own, &wanted) {
            let invalid = |reason| ResourceError::Invalid(reason).at(&label(kind, name));
            if !matches!(kind, Kind::User | Kind::Group | Kind::Project) {
                return Err(invalid("an export cannot have this kind".to_owned()));
            }
            let [old, new] = [before, after].map(|entry| entry.and_then(|it| it.resource.as_ref()));
            let is_replaced = before
                .zip(after)
                .is_some_and(|(old, new)| old.created_at_unix_ms != new.created_at_unix_ms);
            let effect = if is_replaced {
                Effect::Updated
            } else {
                effect(old, new)
            };
            if let Some(entry) = after.filter(|_| effect != Effect::Unchanged) {
                new.map(validate).transpose().map_err(invalid)?;
                self.command.creations.push(Creation {
                    kind: kind.into(),
                    name: name.to_owned(),
                    created_at_unix_ms: entry.created_at_unix_ms,
                    created_by: entry.created_by.clone(),
                    is_self_created: entry.is_self_created,
                });
            }
            if let Some(key) = new.and(site.in_files.get(&(kind, name.to_owned()))) {
                self.results.warnings.push(format!(
                    "`{key}` at this site also defines {}, and applies instead; remove it there",
                    label(kind, name)
                ));
            }
            let change = Change {
                kind: kind.into(),
                name: name.to_owned(),
                resource: new.cloned(),
                summary: summary(old, new, &[(is_replaced, REPLACED)]),
                ..Change::default()
            };
            self.add(effect, change);
        }
        for name in site
            .webhooks
            .iter()
            .filter(|it| is_orphan(&wanted, Kind::Webhook, it))
        {
            let change = Change {
                kind: Kind::Webhook.into(),
                name: name.clone(),
                keeps_cursor: site.in_files.contains_key(&(Kind::Webhook, name.clone())),
                ..Change::default()
            };
            self.add(Effect::Deleted, change);
        }
        Ok(())
    }

    fn robots(
        &mut self,
        own: &AccountsExport,
        export: &AccountsExport,
    ) -> Result<(), ResourceError> {
        let entries = index(export);
        let mut logins = BTreeSet::new();
        for (name, before, after) in pairs(&own.robots, &export.robots) {
            let after = after.filter(|_| !is_orphan(&entries, Kind::Robot, name));
            if let Some(login) = after
                .map(|it| it.login.as_str())
                .filter(|it| !it.is_empty())
                && (!logins.insert(login) || entries.contains_key(&(Kind::User, login)))
            {
                return Err(ResourceError::Conflict(format!(
                    "robot {name}: another account already logs in as {login}"
                )));
            }
            let [old, new] = [before, after].map(|row| robot_entry(name, row?).resource);
            let differs = |test: fn(&Robot, &Robot) -> bool| {
                before.zip(after).is_some_and(|(old, new)| test(old, new))
            };
            let remarks = [
                (
                    differs(|old, new| old.created_at_unix_ms != new.created_at_unix_ms),
                    REPLACED,
                ),
                (
                    differs(|old, new| old.secret_hash != new.secret_hash),
                    "secret: changed",
                ),
                (
                    differs(|old, new| old.expires_at_unix_ms != new.expires_at_unix_ms),
                    "expiry: changed",
                ),
            ];
            let change = Change {
                kind: Kind::Robot.into(),
                name: name.clone(),
                summary: summary(old.as_ref(), new.as_ref(), &remarks),
                resource: new,
                previous_credential_id: before
                    .map(|it| it.credential_id.clone())
                    .unwrap_or_default(),
                secret: after.map(|row| RobotSecret {
                    secret_hash: row.secret_hash.clone(),
                    credential_id: row.credential_id.clone(),
                    ..RobotSecret::default()
                }),
                ..Change::default()
            };
            self.add(effect(before, after), change);
            if let Some(row) = after.filter(|_| before != after) {
                self.command.robots.insert(name.clone(), row.clone());
            }
        }
        Ok(())
    }

    fn subjects(&mut self, own: &AccountsExport, export: &AccountsExport) {
        for (name, before, after) in pairs(&own.subjects, &export.subjects) {
            let effect = effect(before, after);
            self.results.results.push(ResourceResult {
                name: name.clone(),
                effect: effect.into(),
                summary: summary(None, None, &[(effect == Effect::Updated, REPLACED)]),
                is_binding: true,
                ..ResourceResult::default()
            });
            if before != after {
                self.command
                    .subjects
                    .insert(name.clone(), after.cloned().unwrap_or_default());
            }
        }
    }
}
