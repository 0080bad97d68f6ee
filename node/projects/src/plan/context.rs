//! What a request is planned against: the caller, the documents and one revision of the store.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roadstead_auth::Principal;
use roadstead_cluster::metadata::limits::ROBOTS_MAX;
use roadstead_cluster::read;
use roadstead_cluster::resources::{Snapshot, kind_name, kind_of, robot_entry};
use roadstead_config::Rules;
use roadstead_proto::rpc::resources::{Document, Entry, Kind, Resource};

use super::Request;
use super::operation::{Operation, allows, require};
use crate::limits::WARNINGS_MAX;
use crate::{ResourceError, Resources};

/// Names a resource in a sentence.
pub(crate) fn label(kind: Kind, name: &str) -> String {
    format!("{} {name}", kind_name(kind).to_lowercase())
}

/// What a request is planned against.
pub struct Context<'a> {
    pub(crate) principal: &'a Principal,
    /// The resources before the request.
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) resources: &'a Resources,
    pub(crate) request: &'a Request,
    pub(crate) documents: BTreeMap<(Kind, &'a str), &'a Document>,
    /// The keys of what the configuration defines.
    pub(crate) in_files: BTreeMap<(Kind, String), String>,
    /// The users whose passwords are reset.
    pub(crate) resets: RefCell<BTreeSet<String>>,
    robots: OnceCell<Robots>,
    /// The resources whose documents are not carried out in full.
    partial: RefCell<BTreeSet<(Kind, String)>>,
    warnings: RefCell<Vec<String>>,
    omitted_warnings: Cell<usize>,
}

/// Each robot with the ID of its credential, by name.
pub(crate) type Robots = BTreeMap<String, (Arc<Entry>, String)>;

impl<'a> Context<'a> {
    pub(crate) fn new(
        resources: &'a Resources,
        principal: &'a Principal,
        snapshot: &'a Snapshot,
        request: &'a Request,
        documents: BTreeMap<(Kind, &'a str), &'a Document>,
    ) -> Self {
        let in_files = resources.handlers.values().flat_map(|it| it.in_files());
        let in_files = in_files.map(|(resource, key)| ((kind_of(&resource), resource.name), key));
        Self {
            principal,
            snapshot,
            resources,
            request,
            documents,
            in_files: in_files.collect(),
            resets: RefCell::default(),
            robots: OnceCell::new(),
            partial: RefCell::default(),
            warnings: RefCell::default(),
            omitted_warnings: Cell::default(),
        }
    }

    /// Returns whether `--as-team` leaves the caller this right.
    fn is_within_team(&self, operation: Operation, project: Option<&str>) -> bool {
        let teams = &self.request.as_team;
        teams.is_empty()
            || operation.is_open_to_owners()
                && project.is_some_and(|name| teams.iter().any(|team| team == name))
    }

    /// Returns whether the caller may perform an operation in this request.
    pub(crate) fn allows(&self, operation: Operation, project: Option<&str>) -> bool {
        allows(self.principal, operation, project) && self.is_within_team(operation, project)
    }

    /// Like [`Self::allows`], with the reason.
    pub(crate) fn require(
        &self,
        operation: Operation,
        project: Option<&str>,
    ) -> Result<(), ResourceError> {
        require(self.principal, operation, project)?;
        if self.is_within_team(operation, project) {
            return Ok(());
        }
        Err(ResourceError::Forbidden(format!(
            "{} needs more than the rights of an owner of {:.256}, to which `--as-team` limits you",
            operation.description(),
            self.request.as_team.join(", ")
        )))
    }

    /// Returns whether the caller acts for the platform.
    pub(crate) fn is_admin(&self) -> bool {
        self.allows(Operation::Reassign, None)
    }

    /// Returns whether a document is known to have a top-level key.
    pub(crate) fn states(&self, kind: Kind, name: &str, key: &str) -> bool {
        let document = self.documents.get(&(kind, name));
        document.is_some_and(|document| document.keys.iter().any(|it| it == key))
    }

    /// Returns whether a document is known not to have a key. Some clients send every field.
    pub(crate) fn lacks(&self, kind: Kind, name: &str, key: &str) -> bool {
        let document = self.documents.get(&(kind, name));
        document.is_some_and(|document| !document.keys.is_empty()) && !self.states(kind, name, key)
    }

    /// Returns whether a document says nothing about a key. An edit does, by leaving it out.
    pub(crate) fn omits(&self, kind: Kind, name: &str, key: &str) -> bool {
        self.lacks(kind, name, key) && !self.is_edit(kind, name)
    }

    /// Reports that something in a document is not carried out.
    pub(crate) fn skip(&self, kind: Kind, name: &str, reason: String) {
        self.partial.borrow_mut().insert((kind, name.to_owned()));
        self.warn(reason);
    }

    pub(crate) fn is_partial(&self, kind: Kind, name: &str) -> bool {
        self.partial.borrow().contains(&(kind, name.to_owned()))
    }

    /// Returns the warnings since the last call. The last one counts those that exceeded the limit.
    pub(crate) fn take_warnings(&self) -> Vec<String> {
        let mut warnings = self.warnings.take();
        let omitted = self.omitted_warnings.take();
        if omitted > 0 {
            warnings.push(format!("further warnings that are not shown: {omitted}"));
        }
        warnings
    }

    /// Returns the resources of a kind that the request contains.
    pub(crate) fn pending(&self, kind: Kind) -> impl Iterator<Item = &Resource> {
        let documents = self.documents.range((kind, "")..);
        let documents = documents.take_while(move |((other, _), _)| *other == kind);
        documents.filter_map(|(_, document)| document.resource.as_ref())
    }

    /// Returns whether a document names the version that it edits, as forms do. Its author has then seen
    /// all that it replaces.
    pub(crate) fn is_edit(&self, kind: Kind, name: &str) -> bool {
        self.documents
            .get(&(kind, name))
            .is_some_and(|it| it.version.is_some())
    }

    /// Adds a remark to the response.
    pub(crate) fn warn(&self, warning: String) {
        let mut warnings = self.warnings.borrow_mut();
        if warnings.len() < WARNINGS_MAX {
            warnings.push(warning);
        } else {
            self.omitted_warnings.set(self.omitted_warnings.get() + 1);
        }
    }

    /// Returns the access rules, without which every user would have full access.
    pub(crate) fn rules(&self) -> Result<Arc<Rules>, ResourceError> {
        let rules = self
            .resources
            .authenticator
            .as_ref()
            .and_then(|it| it.rules());
        rules.ok_or_else(|| {
            ResourceError::Conflict(
                "projects, users and groups require an `access` section in the configuration"
                    .to_owned(),
            )
        })
    }

    /// Returns whether the store, the request or the configuration has a resource.
    pub(crate) fn knows(&self, kind: Kind, name: &str) -> bool {
        self.snapshot.get(kind, name).is_some()
            || self.documents.contains_key(&(kind, name))
            || self.in_files.contains_key(&(kind, name.to_owned()))
    }

    pub(crate) fn robots(&self) -> Result<&Robots, ResourceError> {
        if let Some(robots) = self.robots.get() {
            return Ok(robots);
        }
        let metadata = &self.resources.metadata;
        let rows = metadata.read_local(|view| read::robots(view, None, ROBOTS_MAX as usize))?;
        let robots = rows.items.into_iter().map(|(name, row)| {
            let entry = Arc::new(robot_entry(&name, &row));
            (name, (entry, row.credential_id))
        });
        Ok(self.robots.get_or_init(|| robots.collect()))
    }

    /// Returns a stored resource of any kind, including robots.
    pub(crate) fn stored(&self, kind: Kind, name: &str) -> Result<Option<&Entry>, ResourceError> {
        let entry = match kind {
            Kind::Robot => self.robots()?.get(name).map(|(entry, _)| entry),
            _ => self.snapshot.get(kind, name),
        };
        Ok(entry.map(Arc::as_ref))
    }

    pub(crate) fn all_stored(&self, kind: Kind) -> Result<Vec<&Entry>, ResourceError> {
        Ok(match kind {
            Kind::Robot => self.robots()?.values().map(|it| it.0.as_ref()).collect(),
            _ => self.snapshot.all(kind).map(Arc::as_ref).collect(),
        })
    }
}
