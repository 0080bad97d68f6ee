//! The webhooks, upstreams or replication rules that are in effect: those of the configuration file,
//! and then the resources of their kind.
//!
//! Every access compares the set with this node's state, so a change is in effect as soon as the
//! node has applied it. An item that has not changed keeps its connections and its counters.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use roadstead_cluster::resources::{kind_name, project_of};
use roadstead_cluster::{Metadata, Opaque};
use roadstead_config::resources::settings;
use roadstead_config::resources::settings::Declared;
use roadstead_config::{Login, NodeConfig, Remote};
use roadstead_proto::rpc::resources::{Entry, Kind};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use crate::conditions::catalog::RESOURCE_INACTIVE;
use crate::conditions::{Found, THIS_NODE, review};
use crate::runtime::mutex::lock;
use crate::runtime::polling::next_poll;
use crate::runtime::task::spawn;
use crate::secrets::{Keyring, Keys, Owner};
use crate::{conditions, secrets};

/// How often the workers are compared with the set while the metadata changes.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(100);

/// The same while it does not, because the keys may change too.
const IDLE_SUPERVISION_INTERVAL: Duration = Duration::from_secs(1);

/// Where the resources come from.
#[derive(Debug, Clone)]
pub struct Source {
    metadata: Metadata,
    keyring: Keyring,
    declared: Declared,
}

impl Source {
    /// Returns `None` if resources must have no effect in this process.
    pub fn new(config: &NodeConfig, metadata: &Metadata, keyring: &Keyring) -> Option<Self> {
        (!config.resources.is_isolated).then(|| Self {
            metadata: metadata.clone(),
            keyring: keyring.clone(),
            declared: config.resources.declared.clone(),
        })
    }
}

/// One version of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    kind: Kind,
    name: String,
    pub number: u64,
}

impl Version {
    /// Whether this node's state still has it. A worker checks this after it has read events, so
    /// that none from after a change is handled with the settings from before.
    pub fn is_current(&self, metadata: &Metadata) -> bool {
        metadata.resources().is_ok_and(|resources| {
            let entry = resources.get(self.kind, &self.name);
            entry.is_some_and(|it| it.version == self.number)
        })
    }
}

/// A resource from which an item is built.
pub struct Opened<'a> {
    pub name: &'a str,
    pub version: Version,
    /// The keys. They include the secrets, unless the resource is locked.
    pub json: String,
    /// Why nothing may be sent to the destination, such as secrets that cannot be decrypted.
    pub locked: Option<String>,
}

impl Opened<'_> {
    /// Keeps the client of a locked resource from sending requests.
    pub fn lock(&self, remote: &mut Remote) {
        if let Some(reason) = &self.locked {
            remote.login = Login::Locked(reason.clone());
        }
    }
}

/// Builds an item. Returns `None` if the resource is disabled.
type Build<T> = dyn Fn(Opened<'_>) -> Result<Option<T>, String> + Send + Sync;

/// The items at one time, with those of the file first.
pub(crate) type Items<T> = Arc<[Arc<T>]>;

struct Set<T> {
    /// The revision of the resources, and the keys, that the set was built from.
    basis: Option<(u64, Arc<Keys>)>,
    /// Whether the review of a restore was pending then.
    had_review: bool,
    items: Items<T>,
    /// The version and the item of each resource.
    built: BTreeMap<String, (u64, Option<Arc<T>>)>,
    /// Why each resource that is locked or invalid does not work.
    problems: BTreeMap<String, String>,
}

struct Shared<T> {
    source: Option<Source>,
    kind: Kind,
    files: Vec<Arc<T>>,
    build: Box<Build<T>>,
    set: ArcSwap<Set<T>>,
    /// Lets one reader rebuild the set for all.
    rebuilding: Mutex<()>,
}

/// A set that follows the resources of one kind.
pub struct Live<T>(Opaque<Shared<T>>);

impl<T> Clone for Live<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> fmt::Debug for Live<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Live").field(&self.0.kind).finish()
    }
}

impl<T: Send + Sync + 'static> Live<T> {
    pub fn new(
        source: Option<Source>,
        kind: Kind,
        files: Vec<Arc<T>>,
        build: impl Fn(Opened<'_>) -> Result<Option<T>, String> + Send + Sync + 'static,
    ) -> Self {
        Self(Opaque::new(Shared {
            set: ArcSwap::from_pointee(Set {
                basis: None,
                had_review: false,
                items: files.clone().into(),
                built: BTreeMap::new(),
                problems: BTreeMap::new(),
            }),
            source,
            kind,
            files,
            build: Box::new(build),
            rebuilding: Mutex::new(()),
        }))
    }

    /// A set that is always empty.
    pub fn empty() -> Self {
        Self::new(None, Kind::Unspecified, Vec::new(), |_| Ok(None))
    }

    /// Returns the items according to this node's state. They are current if the caller has passed
    /// a read barrier.
    pub fn get(&self) -> Items<T> {
        let shared = &*self.0;
        if let Some(source) = &shared.source
            && shared.is_outdated(source)
        {
            let _rebuilding = lock(&shared.rebuilding);
            if shared.is_outdated(source) {
                shared.rebuild(source);
            }
        }
        Arc::clone(&shared.set.load().items)
    }

    /// Runs one task for each item while it is in the set. The task of a former version has ended
    /// before that of the next one starts.
    pub async fn supervise<F>(self, work: impl Fn(Arc<T>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut running: Vec<(Arc<T>, JoinHandle<()>)> = Vec::new();
        let mut known: Items<T> = Arc::new([]);
        loop {
            let earliest = Instant::now() + SUPERVISION_INTERVAL;
            let applied = self.0.source.as_ref().map(|it| it.metadata.next_applied());
            let items = self.get();
            if !Arc::ptr_eq(&items, &known) {
                let is_wanted = |item: &Arc<T>| items.iter().any(|it| Arc::ptr_eq(it, item));
                let retired = Vec::from_iter(running.extract_if(.., |(item, _)| !is_wanted(item)));
                for (_, task) in retired {
                    task.abort();
                    // The only error is the cancellation.
                    let _ = task.await;
                }
                for item in items.iter() {
                    if !running.iter().any(|(it, _)| Arc::ptr_eq(it, item)) {
                        running.push((Arc::clone(item), spawn(work(Arc::clone(item)))));
                    }
                }
                known = items;
            }
            // Without a source, the set never changes.
            let Some(applied) = applied else { return };
            tokio::select! {
                () = applied => sleep_until(earliest).await,
                () = next_poll(IDLE_SUPERVISION_INTERVAL) => {}
            }
        }
    }
}

impl<T> Shared<T> {
    /// If the state is unreadable, the node is stopping and the set stays as it is.
    fn is_outdated(&self, source: &Source) -> bool {
        let Ok(resources) = source.metadata.resources() else {
            return false;
        };
        let set = self.set.load();
        set.basis.as_ref().is_none_or(|(revision, keys)| {
            *revision != resources.revision()
                || set.had_review != resources.withheld().is_some()
                || !Arc::ptr_eq(keys, &source.keyring.get())
        })
    }

    fn rebuild(&self, source: &Source) {
        let Ok(resources) = source.metadata.resources() else {
            return;
        };
        let (former, keys) = (self.set.load(), source.keyring.get());
        let withheld = resources.withheld();
        let is_reusable = former.had_review == withheld.is_some()
            && former
                .basis
                .as_ref()
                .is_some_and(|it| Arc::ptr_eq(&it.1, &keys));
        let (mut built, kind) = (BTreeMap::new(), kind_name(self.kind));
        let (mut problems, mut found) = (BTreeMap::new(), Found::default());
        for entry in resources.all(self.kind) {
            let (name, known) = (entry.name(), former.built.get(entry.name()));
            let is_withheld = withheld.is_some_and(|it| it.has_exchange(self.kind, name));
            let (item, problem) = match known.filter(|it| is_reusable && it.0 == entry.version) {
                Some((_, item)) => (item.clone(), former.problems.get(name).cloned()),
                None => self
                    .item(source, &keys, entry, is_withheld)
                    .unwrap_or_else(|error| {
                        tracing::error!(kind, name, error, "resource has no effect");
                        (None, Some(error))
                    }),
            };
            if let Some(problem) = problem {
                let cause = format!("{kind} `{name}` has no effect: {problem}");
                let condition = found.add(&RESOURCE_INACTIVE, THIS_NODE, cause);
                condition.key = format!("{kind} {name}");
                condition.project = project_of(self.kind, name).unwrap_or_default().to_owned();
                problems.insert(name.to_owned(), problem);
            }
            built.insert(name.to_owned(), (entry.version, item));
        }
        let added = built.values().filter_map(|(_, item)| item.as_ref());
        self.set.store(Arc::new(Set {
            basis: Some((resources.revision(), keys)),
            had_review: withheld.is_some(),
            items: self.files.iter().chain(added).cloned().collect(),
            built,
            problems,
        }));
        conditions::raise(source.metadata.board(), kind, found);
    }

    /// Returns the item, unless the resource is disabled, and why it is locked.
    fn item(
        &self,
        source: &Source,
        keys: &Keys,
        entry: &Entry,
        is_withheld: bool,
    ) -> Result<(Option<Arc<T>>, Option<String>), String> {
        let (kind, name) = (self.kind, entry.name());
        let declared = source.declared.all(kind);
        if let Some((_, key)) = declared.iter().find(|(it, _)| it.name == name) {
            return Err(format!(
                "{key} in the configuration has the same name, and applies; remove one of them"
            ));
        }
        let stored = entry
            .spec()
            .and_then(settings::of)
            .ok_or("it has no keys")?;
        let opened = secrets::open(keys, Owner { kind, name }, stored);
        if let Err(error) = &opened {
            tracing::error!(kind = kind_name(kind), name, error, "resource is locked");
        }
        let locked = opened.as_ref().err().cloned();
        let locked = locked.or_else(|| is_withheld.then(|| format!("it {}", review::reason())));
        let item = (self.build)(Opened {
            name,
            version: Version {
                kind,
                name: name.to_owned(),
                number: entry.version,
            },
            locked: locked.clone(),
            json: opened.unwrap_or_else(|_| stored.json.clone()),
        });
        Ok(item?.map_or((None, None), |item| (Some(Arc::new(item)), locked)))
    }
}
