//! Turns a request into the changes of one command, checked against one revision of the store.

pub(crate) mod context;
pub(crate) mod difference;
pub(crate) mod disabled;
pub(crate) mod inheritance;
pub(crate) mod operation;
pub(crate) mod removal;

use std::collections::BTreeMap;

use prost::Message;
use roadstead_auth::Principal;
use roadstead_base::net::admin_api::REQUEST_BYTES_MAX;
use roadstead_cluster::metadata::limits::{RESOURCE_BYTES_MAX, RESOURCE_CHANGES_MAX};
use roadstead_cluster::resources::{KINDS, Snapshot, kind_name, kind_of, project_of};
use roadstead_config::resources::{ONLY_RETENTION, validate};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{
    Change, DeleteResourceRequest, Document, Entry, Kind, Part, Resource, ResourceResult,
    ResourceResults, RobotSecret,
};
use roadstead_registry::audit::field;

use self::context::label;
use self::operation::{Operation, allows};
use crate::accounts::{imported, resets, robots};
use crate::delegation::ownership;
use crate::limits::{DOCUMENTS_MAX, RESOURCES_MAX};
use crate::{Context, ResourceError, Resources, accounts};

#[derive(Default)]
pub(crate) struct Request {
    pub(crate) documents: Vec<Document>,
    pub(crate) deletion: Option<DeleteResourceRequest>,
    pub(crate) prunes: bool,
    pub(crate) prune_kinds: Vec<Kind>,
    pub(crate) is_dry_run: bool,
    /// A new secret for the robot in `documents`.
    pub(crate) secret: Option<RobotSecret>,
    /// Whether `secret` is the robot's current one, with a new expiry time.
    pub(crate) is_renewal: bool,
    /// Whether the user in `documents` changes their own password.
    pub(crate) is_own_password: bool,
    /// Whether a reset of a password leaves the user's personal tokens valid.
    pub(crate) keeps_tokens: bool,
    pub(crate) prunes_teams: bool,
    /// Whether the caller addresses one resource by name, instead of applying files.
    pub(crate) is_direct: bool,
    /// If not empty, the caller has at most the rights of an owner of these projects.
    pub(crate) as_team: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) changes: Vec<Change>,
    pub(crate) results: ResourceResults,
    /// The users whose sessions and personal tokens end with the changes.
    pub(crate) resets: Vec<String>,
}

pub(crate) fn make(
    resources: &Resources,
    principal: &Principal,
    snapshot: &Snapshot,
    request: &Request,
) -> Result<Plan, ResourceError> {
    let documents = index(&request.documents)?;
    let context = Context::new(resources, principal, snapshot, request, documents);
    accounts::check_password_count(&context)?;
    let mut plan = Plan::default();
    for kind in KINDS {
        for resource in context.pending(*kind) {
            let document = context.documents[&(*kind, resource.name.as_str())];
            let planned = plan.put(&context, resource.clone(), document.version);
            planned.map_err(|error| error.at(&place(document)))?;
        }
    }
    // The warnings about documents must not displace those about deletions.
    plan.results.warnings = context.take_warnings();
    removal::plan(&context, &mut plan)?;
    robots::check_counts(&context, &plan)?;
    imported::check_logins(&context, &plan)?;
    plan.check_size(snapshot)?;
    plan.resets = Vec::from_iter(context.resets.take());
    plan.results.is_as_team = !request.as_team.is_empty();
    plan.results.warnings.extend(context.take_warnings());
    let is_partial = plan.results.results.iter().any(|result| result.is_partial);
    if request.is_direct && is_partial && plan.changes.is_empty() {
        let reasons = plan.results.warnings.join(". ");
        return Err(ResourceError::Conflict(format!(
            "nothing was changed: {reasons}"
        )));
    }
    Ok(plan)
}

/// Names a document in error messages.
pub(crate) fn place(document: &Document) -> String {
    let resource = document.resource.as_ref();
    let kind = kind_name(resource.map_or(Kind::Unspecified, kind_of));
    let name = resource.map_or("", |it| &it.name);
    let place = match document.origin.as_str() {
        "" => format!("{kind} {name}"),
        origin => format!("{origin}: {kind} {name}"),
    };
    field(place).replace(char::is_control, " ")
}

/// Validates the documents, and refuses two for one resource.
fn index(documents: &[Document]) -> Result<BTreeMap<(Kind, &str), &Document>, ResourceError> {
    if documents.len() > DOCUMENTS_MAX {
        return Err(ResourceError::Invalid(format!(
            "at most {DOCUMENTS_MAX} resources can be applied together"
        )));
    }
    let mut index = BTreeMap::new();
    for document in documents {
        let invalid = |reason| ResourceError::Invalid(reason).at(&place(document));
        let resource = document.resource.as_ref();
        let resource = resource.ok_or_else(|| invalid("the document is empty".to_owned()))?;
        validate(resource).map_err(invalid)?;
        if matches!(&resource.spec, Some(Spec::Project(project)) if project.only == ONLY_RETENTION)
        {
            let reason = "`only: retention` needs `roadstead apply`; use `only: rules` here";
            return Err(invalid(reason.to_owned()));
        }
        if let Some(first) = index.insert((kind_of(resource), resource.name.as_str()), document) {
            return Err(invalid(format!(
                "it is defined twice; see {}",
                place(first)
            )));
        }
    }
    Ok(index)
}

impl Plan {
    fn put(
        &mut self,
        context: &Context<'_>,
        mut wanted: Resource,
        expected: Option<u64>,
    ) -> Result<(), ResourceError> {
        let kind = kind_of(&wanted);
        let current = context.stored(kind, &wanted.name)?;
        authorize(context, kind, &wanted.name, expected)?;
        if let Some(key) = context.in_files.get(&(kind, wanted.name.clone())) {
            return Err(ResourceError::Conflict(format!(
                "`{key}` in the node's configuration also defines it; remove it from one of the two"
            )));
        }
        check_version(current, expected)?;
        let current = current.and_then(|it| it.resource.as_ref());
        let name = wanted.name.clone();
        if current.is_none()
            && let Some(reason) = objection_to_creation(context, &wanted)?
        {
            if context.is_edit(kind, &name) {
                return Err(ResourceError::Conflict(reason));
            }
            self.skip_creation(context, kind, name, reason);
            return Ok(());
        }
        prepare(context, current, &mut wanted)?;
        if wanted.encoded_len() > RESOURCE_BYTES_MAX {
            let message = format!("it is larger than {RESOURCE_BYTES_MAX} bytes");
            return Err(ResourceError::Invalid(message));
        }
        self.add(context, kind, &name, Some(wanted))
    }

    fn skip_creation(&mut self, context: &Context<'_>, kind: Kind, name: String, reason: String) {
        context.skip(kind, &name, reason);
        self.results.results.push(ResourceResult {
            kind: kind.into(),
            name,
            is_partial: true,
            ..ResourceResult::default()
        });
    }

    /// Adds the change from the stored resource to `wanted`, which is `None` for a deletion.
    pub(crate) fn add(
        &mut self,
        context: &Context<'_>,
        kind: Kind,
        name: &str,
        wanted: Option<Resource>,
    ) -> Result<(), ResourceError> {
        let entry = context.stored(kind, name)?;
        let current = entry.and_then(|it| it.resource.as_ref());
        let handler = context.resources.handler(kind)?;
        let (kept, next) = (
            entry.map_or(0, |it| it.version),
            context.snapshot.revision() + 1,
        );
        let is_same = current == wanted.as_ref() && !disabled::is_confirmed(context, kind, name);
        let (mut effect, version) = match (current, &wanted) {
            (_, None) => (Effect::Deleted, 0),
            (None, Some(_)) => (Effect::Created, next),
            (Some(_), Some(_)) if is_same => (Effect::Unchanged, kept),
            (Some(_), Some(_)) => (Effect::Updated, next),
        };
        let mut change = Change {
            kind: kind.into(),
            name: name.to_owned(),
            summary: difference::describe(handler, current, wanted.as_ref())
                + &resets::describe(context, kind, name)?,
            requires_empty: (kind, effect) == (Kind::Project, Effect::Created)
                && !context.is_admin(),
            keeps_cursor: context.in_files.contains_key(&(kind, name.to_owned())),
            resource: wanted,
            ..Change::default()
        };
        if kind == Kind::Robot {
            let previous = context.robots()?.get(name).map(|(_, id)| id.clone());
            change.previous_credential_id = previous.unwrap_or_default();
            robots::add_secret(context, effect, &mut change)?;
            let is_imported = change.secret.is_some() && context.request.secret.is_none();
            if is_imported && effect == Effect::Unchanged {
                effect = Effect::Updated;
            }
        }
        self.results.results.push(ResourceResult {
            kind: kind.into(),
            name: name.to_owned(),
            effect: effect.into(),
            is_partial: context.is_partial(kind, name),
            summary: change.summary.clone(),
            version: if context.request.is_dry_run {
                kept
            } else {
                version
            },
            is_binding: false,
        });
        if effect != Effect::Unchanged || change.secret.is_some() {
            self.changes.push(change);
        }
        Ok(())
    }

    fn check_size(&self, snapshot: &Snapshot) -> Result<(), ResourceError> {
        let bytes: usize = self.changes.iter().map(Message::encoded_len).sum();
        if bytes > REQUEST_BYTES_MAX || self.changes.len() > RESOURCE_CHANGES_MAX {
            return Err(ResourceError::Invalid(format!(
                "one request can change at most {RESOURCE_CHANGES_MAX} resources, of {REQUEST_BYTES_MAX} \
                 bytes together; split it"
            )));
        }
        let count = |effect| {
            let results = self.results.results.iter();
            results
                .filter(|it| it.effect() == effect && it.kind() != Kind::Robot)
                .count()
        };
        if snapshot.count() + count(Effect::Created) > RESOURCES_MAX + count(Effect::Deleted) {
            return Err(ResourceError::Conflict(format!(
                "the limit of {RESOURCES_MAX} resources is reached; delete unused ones"
            )));
        }
        Ok(())
    }
}

/// Returns why a document must not create its resource, which someone has probably deleted.
fn objection_to_creation(
    context: &Context<'_>,
    wanted: &Resource,
) -> Result<Option<String>, ResourceError> {
    match kind_of(wanted) {
        Kind::Group => inheritance::objection_to_group(context, &wanted.name),
        _ => Ok(ownership::objection_to_creation(context, wanted)),
    }
}

/// Turns a document into the resource to store. That is `current` if the other party keeps it.
fn prepare(
    context: &Context<'_>,
    current: Option<&Resource>,
    wanted: &mut Resource,
) -> Result<(), ResourceError> {
    let (kind, name) = (kind_of(wanted), wanted.name.clone());
    let is_for_team = ownership::mark_of(wanted) == Part::Team;
    let mark = ownership::next_mark(context, current, wanted);
    disabled::keep(context, current, wanted);
    let must_disable = is_for_team && context.is_admin() && disabled::is_disabled(wanted);
    let is_withheld = current.is_some_and(|current| ownership::is_withheld(context, current));
    let handler = context.resources.handler(kind)?;
    let prepared = handler.prepare(context, current, wanted);
    ownership::set_mark(wanted, mark);
    let Some(current) = current.filter(|current| prepared.is_err() || *current != &*wanted) else {
        if is_withheld && context.omits(kind, &name, "part") {
            context.warn(format!(
                "{}; `--prune` keeps it, unless an administrator applies it with `part: team`",
                ownership::withheld(kind, &name)
            ));
        }
        return prepared;
    };
    let reason = if is_withheld {
        ownership::withheld(kind, &name)
    } else if is_for_team && ownership::is_outdated_export(context, current, wanted) {
        format!(
            "{} is the team's, which has other settings for it; to replace them, use `--as-team`",
            label(kind, &name)
        )
    } else {
        return prepared;
    };
    if context.is_edit(kind, &name) {
        return Err(ResourceError::Forbidden(reason));
    }
    context.skip(kind, &name, reason);
    wanted.clone_from(current);
    if must_disable && !disabled::is_disabled(current) {
        disabled::set(wanted);
    }
    Ok(())
}

/// Checks the role that creating or replacing a resource needs.
fn authorize(
    context: &Context<'_>,
    kind: Kind,
    name: &str,
    expected: Option<u64>,
) -> Result<(), ResourceError> {
    let (principal, project) = (context.principal, project_of(kind, name));
    let is_missing = project.is_some_and(|it| context.snapshot.project(it).is_none());
    let is_hidden = !allows(principal, Operation::ViewProject, project);
    if kind == Kind::Project && (is_missing || is_hidden || expected == Some(0)) {
        context.require(Operation::CreateProject, None)?;
        if is_missing {
            return Ok(());
        }
        return Err(match is_hidden {
            true => crate::project::in_use(),
            false => ResourceError::Exists("it already exists".to_owned()),
        });
    }
    // Whoever may create the project becomes its owner.
    if is_missing && project.is_some_and(|it| context.knows(Kind::Project, it)) {
        return Ok(());
    }
    context.require(Operation::to_change(kind), project)?;
    match project.filter(|_| is_missing) {
        Some(project) => Err(ResourceError::not_found(Kind::Project, project)),
        None => Ok(()),
    }
}

pub(crate) fn check_version(
    current: Option<&Entry>,
    expected: Option<u64>,
) -> Result<(), ResourceError> {
    match (current.map(|it| it.version), expected) {
        (_, None) | (None, Some(0)) => Ok(()),
        (Some(_), Some(0)) => Err(ResourceError::Exists("it already exists".to_owned())),
        (Some(version), Some(expected)) if version == expected => Ok(()),
        (Some(version), Some(expected)) => Err(ResourceError::Stale(format!(
            "it has changed since version {expected} and is now at version {version}; read it again"
        ))),
        (None, Some(expected)) => Err(ResourceError::Stale(format!(
            "it was deleted after version {expected}"
        ))),
    }
}
