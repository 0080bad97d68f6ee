//! Presents the replicated users as an htpasswd file, so that their passwords are checked alike.

use std::sync::{Arc, Mutex};

use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::Metadata;
use roadstead_cluster::resources::Snapshot;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Entry, Kind};

use super::htpasswd::Htpasswd;
use super::passwords::Source;
use crate::accounts::secret::version;

/// Starts the stamp of a replicated user's password.
pub(crate) const STAMP_PREFIX: &str = "local:";

pub(crate) struct LocalUsers {
    metadata: Metadata,
    current: Mutex<(Arc<Snapshot>, Arc<Source>)>,
}

impl LocalUsers {
    pub(crate) fn new(metadata: Metadata) -> Self {
        let resources = Arc::<Snapshot>::default();
        let source = source(&resources);
        Self {
            metadata,
            current: Mutex::new((resources, source)),
        }
    }

    /// Returns the users in this node's state, or none if it is unreadable.
    pub(crate) fn get(&self) -> Arc<Source> {
        let mut current = lock(&self.current);
        let resources = self.metadata.resources().unwrap_or_default();
        if !resources.has_same(Kind::User, &current.0) {
            current.1 = source(&resources);
        }
        current.0 = resources;
        Arc::clone(&current.1)
    }

    /// Changes with the user's password, and when the user is deleted and created again.
    pub(crate) fn stamp(&self, name: &str) -> Option<String> {
        let resources = self.metadata.resources().ok()?;
        let entry = resources.get(Kind::User, name)?;
        let identity = format!("{} {}", entry.created_after_event, hash(entry)?);
        Some(format!("{STAMP_PREFIX}{}", version(identity.as_bytes())))
    }
}

/// The password hash of a user who may log in.
fn hash(entry: &Entry) -> Option<&str> {
    match entry.spec()? {
        Spec::User(user) if !user.is_disabled => Some(&user.password_hash),
        _ => None,
    }
}

fn source(resources: &Snapshot) -> Arc<Source> {
    let users = resources.all(Kind::User);
    let file = Htpasswd::of(users.filter_map(|entry| Some((entry.name(), hash(entry)?))));
    Arc::new(Source::new(Arc::new(file), None, 0))
}
