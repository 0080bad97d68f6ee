//! An in-memory copy of the store, so that requests are authorized without decoding rows.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Entry, Kind, Project, Resource};

use super::kind_of;
use crate::metadata::limits::RESOURCE_JOURNAL_LENGTH;
use crate::metadata::policies::usage::prefixes_of;
use crate::metadata::recovery::review::Withheld;
use crate::metadata::state::keys::resources as keys;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};

type Entries = BTreeMap<Arc<str>, Arc<Entry>>;

/// All resources except robots, at one revision.
#[derive(Clone, Default)]
pub struct Snapshot {
    revision: u64,
    kinds: BTreeMap<Kind, Arc<Entries>>,
    withheld: Option<Arc<Withheld>>,
    /// These resources without what is withheld.
    narrowed: Option<Arc<Self>>,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Snapshot({})", self.revision)
    }
}

impl Snapshot {
    /// Returns the snapshot of `view`. Reads only what changed, unless this one is far behind.
    pub fn updated<V: View + ?Sized>(&self, view: &V) -> Result<Self, Fault> {
        let revision = super::revision(view)?;
        let behind = revision.checked_sub(self.revision);
        let mut updated = Self {
            revision,
            ..Self::default()
        };
        if behind.is_none_or(|behind| behind > RESOURCE_JOURNAL_LENGTH) {
            for_each(view, &keys::entries(), Vec::new(), |_, entry| {
                updated.insert(entry);
                Ok(())
            })?;
            return Ok(updated);
        }
        updated.kinds.clone_from(&self.kinds);
        for missed in self.revision + 1..=revision {
            for changed in view.row(&keys::journal(missed))?.unwrap_or_default().names {
                match view.row(&keys::entry(changed.kind(), &changed.name))? {
                    Some(entry) => updated.insert(entry),
                    None => drop(updated.edit(changed.kind()).remove(changed.name.as_str())),
                }
            }
        }
        Ok(updated)
    }

    /// Adds what the review of a restore withholds.
    pub(crate) fn withholding(self, withheld: Option<Arc<Withheld>>) -> Self {
        let Some(withheld) = withheld else {
            return self;
        };
        let mut narrowed = self.clone();
        for (kind, name) in withheld.resources() {
            let mut entry = self.get(kind, name).map(|entry| Entry::clone(entry));
            let resource = entry.as_mut().and_then(|entry| entry.resource.as_mut());
            if let Some(spec) = resource.and_then(|resource| resource.spec.as_mut()) {
                withheld.narrow(name, spec);
            }
            entry.into_iter().for_each(|entry| narrowed.insert(entry));
        }
        let nested = withheld.nested_projects().iter();
        for name in nested.filter(|name| self.project(name).is_none()) {
            let private = Resource {
                name: name.clone(),
                spec: Some(Spec::Project(Project::default())),
            };
            narrowed.insert(Entry {
                resource: Some(private),
                // It must not extend the history that members of the outer project see.
                created_after_event: u64::MAX,
                ..Entry::default()
            });
        }
        Self {
            withheld: Some(withheld),
            narrowed: Some(Arc::new(narrowed)),
            ..self
        }
    }

    /// Returns what the pending review of a restore withholds.
    pub fn withheld(&self) -> Option<&Arc<Withheld>> {
        self.withheld.as_ref()
    }

    /// Returns the resources that decide access, which lack what is withheld.
    pub fn in_effect(&self) -> &Self {
        self.narrowed.as_deref().unwrap_or(self)
    }

    fn edit(&mut self, kind: Kind) -> &mut Entries {
        Arc::make_mut(self.kinds.entry(kind).or_default())
    }

    fn insert(&mut self, entry: Entry) {
        let kind = entry.resource.as_ref().map_or(Kind::Unspecified, kind_of);
        self.edit(kind).insert(entry.name().into(), Arc::new(entry));
    }

    /// Returns the revision of the store.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the number of resources.
    pub fn count(&self) -> usize {
        self.kinds.values().map(|entries| entries.len()).sum()
    }

    /// Returns true if the resources of a kind are the same in both snapshots. It may return false
    /// even then.
    pub fn has_same(&self, kind: Kind, other: &Self) -> bool {
        let address = |it: &Self| it.kinds.get(&kind).map(Arc::as_ptr);
        address(self) == address(other)
    }

    /// Returns one resource.
    pub fn get(&self, kind: Kind, name: &str) -> Option<&Arc<Entry>> {
        self.kinds.get(&kind)?.get(name)
    }

    /// Returns the resources of a kind, ordered by name.
    pub fn all(&self, kind: Kind) -> impl Iterator<Item = &Arc<Entry>> {
        self.after(kind, "")
    }

    /// Returns the resources of a kind whose names sort after `last`.
    pub fn after<'a>(
        &'a self,
        kind: Kind,
        last: &str,
    ) -> impl Iterator<Item = &'a Arc<Entry>> + use<'a> {
        let bounds = (Bound::Excluded(last), Bound::Unbounded);
        let range = self.kinds.get(&kind).map(|it| it.range::<str, _>(bounds));
        range.into_iter().flatten().map(|(_, entry)| entry)
    }

    /// Returns the project with this name.
    pub fn project(&self, name: &str) -> Option<&Project> {
        project(self.get(Kind::Project, name)?)
    }

    /// Returns all projects, ordered by name.
    pub fn projects(&self) -> impl Iterator<Item = (&Arc<Entry>, &Project)> {
        let entries = self.all(Kind::Project);
        entries.filter_map(|entry| Some((entry, project(entry)?)))
    }

    /// Returns the projects that contain a repository, innermost first.
    pub fn projects_of<'a>(
        &'a self,
        repository: &str,
    ) -> impl Iterator<Item = (&'a Arc<Entry>, &'a Project)> {
        let entries = prefixes_of(repository).filter_map(|name| self.get(Kind::Project, name));
        entries.filter_map(|entry| Some((entry, project(entry)?)))
    }
}

fn project(entry: &Entry) -> Option<&Project> {
    match entry.spec()? {
        Spec::Project(project) => Some(project),
        _ => None,
    }
}
