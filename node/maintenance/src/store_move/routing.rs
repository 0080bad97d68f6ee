//! Sends each call of a [`Pair`] to the stores that have, or must get, its key.
//!
//! An object's row and the phase are read in one view. Callers have passed a read barrier to learn
//! the key, so that view is at least as new as their own. The exception is the row of an upload that
//! this node has just proposed, which a write waits for.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt, future};
use roadstead_base::error::with_causes;
use roadstead_cluster::garbage;
use roadstead_cluster::metadata::upkeep::store_move::Location;
use roadstead_storage::{
    BlobReader, BlobStore, BlobWriter, Checkpoint, Error, Marker, ObjectInfo, ObjectKey, Result,
    path,
};
use url::Url;

use super::handover::is_archived;
use super::label::{Side, unavailable};
use super::pair::{Mode, Pair};

const SOURCE: &[Side] = &[Side::Source];
const TARGET: &[Side] = &[Side::Target];

/// Where a key is.
struct Route {
    /// The stores to read, in order.
    sides: &'static [Side],
    /// Whether a move is copying. The marker check then covers only the source.
    is_spread: bool,
    is_returning: bool,
    /// Whether the key is that of an upload, and this node has no row for it.
    is_unknown: bool,
}

impl Pair {
    fn route(&self, key: &ObjectKey) -> Result<Route> {
        let found = self.query(|view| {
            let object = garbage::object(view, key.as_str())?;
            Ok((self.mode_in(view)?, object))
        })?;
        let (mode, object) = match found {
            Some(found) => found,
            None => (self.mode()?, None),
        };
        let is_unknown = object.is_none() && key.is_of_upload();
        let single = |sides| Route {
            sides,
            is_spread: false,
            is_returning: false,
            is_unknown,
        };
        let current = match mode {
            Mode::Main => return Ok(single(SOURCE)),
            Mode::Moved(_) => return Ok(single(TARGET)),
            Mode::Spread(current) => current,
        };
        let sides: &[Side] = match object.map(|object| Location::of(&object, &current)) {
            Some(Location::Source) => SOURCE,
            None if !is_unknown => SOURCE,
            Some(Location::Target) => TARGET,
            _ if current.is_returning || self.is_target_failing() => &[Side::Source, Side::Target],
            _ => &[Side::Target, Side::Source],
        };
        Ok(Route {
            sides,
            is_spread: true,
            is_returning: current.is_returning,
            is_unknown,
        })
    }

    /// Returns the store that has the marker and Distribution's files.
    fn home(&self) -> Result<&Arc<dyn BlobStore>> {
        Ok(self.side(match self.mode()? {
            Mode::Moved(_) => Side::Target,
            Mode::Main | Mode::Spread(_) => Side::Source,
        }))
    }

    /// Returns whether every store in use has a property.
    fn all(&self, has: impl Fn(&dyn BlobStore) -> bool) -> bool {
        let has = |side| has(self.side(side).as_ref());
        match self.mode() {
            Ok(Mode::Main) => has(Side::Source),
            Ok(Mode::Moved(_)) => has(Side::Target),
            Ok(Mode::Spread(_)) | Err(_) => has(Side::Source) && has(Side::Target),
        }
    }

    /// Returns the store in which a key is written.
    async fn writable(&self, key: &ObjectKey) -> Result<&Arc<dyn BlobStore>> {
        if is_archived(key.as_str()) {
            return self.archive().await;
        }
        let mut route = self.route(key)?;
        if route.is_unknown {
            self.catch_up().await?;
            route = self.route(key)?;
        }
        if route.is_spread && route.sides[0] == Side::Target {
            self.check_target().await?;
        }
        Ok(self.side(route.sides[0]))
    }

    /// Tries each store that has the key. The key is missing only if all of them confirm that.
    async fn find<'a, T, F>(
        &'a self,
        key: &ObjectKey,
        request: impl Fn(&'a Arc<dyn BlobStore>) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        if is_archived(key.as_str()) {
            return request(self.archive().await?).await;
        }
        let route = self.route(key)?;
        let mut failure: Option<Error> = None;
        for &side in route.sides {
            let mut error = match request(self.side(side)).await {
                Ok(found) => return Ok(found),
                Err(error) => error,
            };
            if route.is_spread && side == Side::Target && !error.is_transient() {
                error = self.check_target().await.err().unwrap_or(error);
            }
            failure = match failure {
                Some(Error::NotFound { .. }) | None => Some(error),
                Some(_) if error.is_transient() => Some(error),
                earlier => earlier,
            };
        }
        Err(failure.expect("a route has at least one store"))
    }

    /// Removes each key from the stores that are known to have it. The sweep finds other copies.
    async fn remove(&self, keys: &[ObjectKey], is_finished_too: bool) -> Result<Vec<Result<()>>> {
        let remove = |store: &Arc<dyn BlobStore>, keys: Vec<ObjectKey>| {
            let store = Arc::clone(store);
            async move {
                if is_finished_too {
                    store.delete(&keys).await
                } else {
                    store.discard_unfinished(&keys).await
                }
            }
        };
        if keys.iter().any(|key| is_archived(key.as_str())) {
            return Ok(remove(self.archive().await?, keys.to_vec()).await);
        }
        let routes = keys.iter().map(|key| self.route(key));
        let routes = routes.collect::<Result<Vec<_>>>()?;
        let mut results: Vec<Result<()>> = keys.iter().map(|_| Ok(())).collect();
        for side in [Side::Source, Side::Target] {
            // An aborted move leaves its copies behind, so that a failed store does not stop GC.
            let selected: Vec<usize> = (0..keys.len())
                .filter(|&at| match &routes[at] {
                    route if route.is_returning => route.sides[0] == side,
                    route => route.sides.contains(&side),
                })
                .collect();
            if selected.is_empty() {
                continue;
            }
            let needs_check = side == Side::Target && routes.iter().any(|it| it.is_spread);
            let removed = match needs_check {
                true => self.check_target().await,
                false => Ok(()),
            };
            let batch: Vec<_> = selected.iter().map(|&at| keys[at].clone()).collect();
            let removed = match removed {
                Ok(()) => remove(self.side(side), batch).await,
                Err(error) => each_fails(&batch, &error),
            };
            for (at, result) in selected.into_iter().zip(removed) {
                if result.is_err() {
                    results[at] = result;
                }
            }
        }
        Ok(results)
    }

    /// Returns whether an entry of the new store is more than a copy, or a copy in progress.
    fn is_listed_from_target(&self, entry: &ObjectInfo) -> bool {
        self.route(&entry.key).is_ok_and(|route| {
            let is_copied = route.sides.len() > 1;
            route.is_unknown || route.sides == TARGET || (is_copied && entry.unfinished)
        })
    }
}

fn each_fails(keys: &[ObjectKey], error: &Error) -> Vec<Result<()>> {
    let failed = |key| Err(unavailable(&format!("delete {key}"), with_causes(error)));
    keys.iter().map(failed).collect()
}

fn failing<'a, T: Send + 'a>(error: Error) -> BoxStream<'a, Result<T>> {
    stream::iter([Err(error)]).boxed()
}

#[async_trait::async_trait]
impl BlobStore for Pair {
    fn name(&self) -> &'static str {
        self.home().unwrap_or(self.side(Side::Source)).name()
    }

    fn is_local(&self) -> bool {
        self.all(|store| store.is_local())
    }

    fn keeps_versions(&self) -> bool {
        !self.all(|store| !store.keeps_versions())
    }

    fn serves_suffix_ranges(&self) -> bool {
        self.all(|store| store.serves_suffix_ranges())
    }

    async fn create(&self, key: &ObjectKey) -> Result<Box<dyn BlobWriter>> {
        self.writable(key).await?.create(key).await
    }

    async fn resume(&self, key: &ObjectKey, at: &Checkpoint) -> Result<Box<dyn BlobWriter>> {
        self.writable(key).await?.resume(key, at).await
    }

    async fn take_over(
        &self,
        from: &ObjectKey,
        at: &Checkpoint,
        to: &ObjectKey,
    ) -> Result<Box<dyn BlobWriter>> {
        self.writable(to).await?.take_over(from, at, to).await
    }

    async fn read(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<BlobReader> {
        self.find(key, |store| store.read(key, range.clone())).await
    }

    async fn size(&self, key: &ObjectKey) -> Result<u64> {
        self.find(key, |store| store.size(key)).await
    }

    async fn put(&self, key: &ObjectKey, bytes: Bytes) -> Result<()> {
        {
            // The handover must not miss a segment that is about to be acknowledged.
            let _writing = self.handed_over.read().await;
            if !matches!(self.mode()?, Mode::Moved(_)) {
                return self.side(Side::Source).put(key, bytes).await;
            }
        }
        self.archive().await?.put(key, bytes).await
    }

    async fn delete(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let removed = self.remove(keys, true).await;
        removed.unwrap_or_else(|error| each_fails(keys, &error))
    }

    async fn discard_unfinished(&self, keys: &[ObjectKey]) -> Vec<Result<()>> {
        let removed = self.remove(keys, false).await;
        removed.unwrap_or_else(|error| each_fails(keys, &error))
    }

    fn list(&self, prefix: &str) -> BoxStream<'_, Result<ObjectInfo>> {
        if is_archived(prefix) {
            let prefix = prefix.to_owned();
            let listing = async move { self.archive().await.map(|store| store.list(&prefix)) };
            return stream::once(listing).try_flatten().boxed();
        }
        match self.mode() {
            Ok(Mode::Spread(current))
                if !current.is_returning && prefix.starts_with(path::OBJECTS_PREFIX) =>
            {
                let added = self.side(Side::Target).list(prefix);
                let added = added.try_filter(|it| future::ready(self.is_listed_from_target(it)));
                self.side(Side::Source).list(prefix).chain(added).boxed()
            }
            _ => self.home().map_or_else(failing, |home| home.list(prefix)),
        }
    }

    fn list_directories(&self, parent: &ObjectKey) -> BoxStream<'_, Result<String>> {
        self.home()
            .map_or_else(failing, |home| home.list_directories(parent))
    }

    async fn redirect_url(&self, key: &ObjectKey, valid_for: Duration) -> Result<Option<Url>> {
        self.redirect_url_for(key, valid_for, None).await
    }

    async fn redirect_url_for(
        &self,
        key: &ObjectKey,
        valid_for: Duration,
        client: Option<IpAddr>,
    ) -> Result<Option<Url>> {
        let route = self.route(key)?;
        // A client would take the store's "not found" for the registry's.
        let is_doubtful = route.sides[0] == Side::Target && self.is_target_failing();
        if route.is_spread && (route.is_unknown || is_doubtful) {
            return Ok(None);
        }
        let store = self.side(route.sides[0]);
        store.redirect_url_for(key, valid_for, client).await
    }

    async fn read_marker(&self) -> Result<Option<Marker>> {
        match self.home()?.read_marker().await {
            // The store was retired, by a command that this node may not have applied yet.
            Err(Error::Unsuitable { .. }) => {
                self.catch_up().await?;
                self.home()?.read_marker().await
            }
            found => found,
        }
    }

    async fn write_marker(&self, marker: &Marker) -> Result<()> {
        // The source goes last, because a restore that was interrupted reads its marker again.
        if let Mode::Spread(_) = self.mode()? {
            self.side(Side::Target).write_marker(marker).await?;
        }
        self.home()?.write_marker(marker).await
    }

    async fn check(&self) -> Result<()> {
        self.home()?.check().await
    }
}
