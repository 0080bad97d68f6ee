//! Runs one fetch per key, in a task that outlives the requests that wait for it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::SpawnBoxed;
use roadstead_cluster::RequestContext;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::CacheError;
use crate::limits::FLIGHTS_MAX;

/// A fetch in progress, whose state is a `T`.
#[derive(Clone)]
pub(crate) struct Flight<T> {
    pub(crate) started: Instant,
    state: watch::Receiver<T>,
}

impl<T: Clone> Flight<T> {
    pub(crate) fn current(&self) -> T {
        self.state.borrow().clone()
    }

    pub(crate) async fn wait_for(
        &mut self,
        condition: impl FnMut(&T) -> bool,
    ) -> Result<T, CacheError> {
        match self.state.wait_for(condition).await {
            Ok(state) => Ok(state.clone()),
            Err(_) => Err(RegistryError::Draining.into()),
        }
    }
}

impl<T: Clone> Flight<Option<Result<T, CacheError>>> {
    pub(crate) async fn result(mut self) -> Result<T, CacheError> {
        self.wait_for(Option::is_some)
            .await?
            .ok_or(RegistryError::Draining)?
    }
}

pub(crate) struct Flights<T> {
    flights: Arc<Mutex<HashMap<String, Flight<T>>>>,
    slots: Arc<Semaphore>,
    runtime: Handle,
    context: RequestContext,
}

impl<T: Clone + Default + Send + Sync + 'static> Flights<T> {
    pub(crate) fn new(concurrency: usize, runtime: &Handle, context: &RequestContext) -> Self {
        Self {
            flights: Arc::default(),
            slots: Arc::new(Semaphore::new(concurrency)),
            runtime: runtime.clone(),
            context: context.clone(),
        }
    }

    /// Joins the fetch of `key`, or starts `fetch`, which may publish progress and returns the
    /// final state.
    pub(crate) fn join<F>(
        &self,
        key: String,
        fetch: impl FnOnce(watch::Sender<T>) -> F,
    ) -> Result<Flight<T>, CacheError>
    where
        F: Future<Output = T> + Send + 'static,
    {
        let mut flights = lock(&self.flights);
        if let Some(flight) = flights.get(&key) {
            return Ok(flight.clone());
        } else if flights.len() >= FLIGHTS_MAX {
            return Err(RegistryError::TooMany("upstream fetches").into());
        }
        let (sender, state) = watch::channel(T::default());
        let flight = Flight {
            started: Instant::now(),
            state,
        };
        flights.insert(key.clone(), flight.clone());
        drop(flights);
        let fetch = Box::pin(fetch(sender.clone()));
        let (flights, slots) = (Arc::clone(&self.flights), Arc::clone(&self.slots));
        self.runtime
            .spawn_boxed(self.context.clone().scope(async move {
                let _slot = slots.acquire().await;
                let last = fetch.await;
                // First, so that a client's next request cannot join a finished fetch.
                lock(&flights).remove(&key);
                sender.send_replace(last);
            }));
        Ok(flight)
    }
}
