//! The two kinds of order among concurrent steps.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::Shared;
use roadstead_base::runtime::mutex::lock;
use tokio::sync::OwnedMutexGuard;

/// One lock for each name.
#[derive(Default)]
pub(crate) struct Turns(Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl Turns {
    pub(crate) async fn take(&self, name: String) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = lock(&self.0);
            if turns.len() == turns.capacity() {
                turns.retain(|_, it| it.strong_count() > 0);
            }
            let known = turns.entry(name).or_default();
            let turn = known.upgrade().unwrap_or_default();
            *known = Arc::downgrade(&turn);
            turn
        };
        turn.lock_owned().await
    }
}

/// A place in a queue, which is left by dropping it.
#[derive(Default)]
pub(crate) struct Place {
    ahead: Option<Shared<oneshot::Receiver<()>>>,
    _behind: Option<oneshot::Sender<()>>,
}

impl Place {
    /// Returns a function that hands out consecutive places.
    pub(crate) fn queue() -> impl FnMut() -> Self {
        let mut last = None;
        move || {
            let (sender, receiver) = oneshot::channel();
            Self {
                ahead: last.replace(receiver.shared()),
                _behind: Some(sender),
            }
        }
    }

    /// Waits until the place ahead has been left. Do so before leaving this one.
    pub(crate) async fn wait(&self) {
        if let Some(ahead) = self.ahead.clone() {
            let _ = ahead.await;
        }
    }
}
