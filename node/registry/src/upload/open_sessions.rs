//! The table of upload sessions on this node.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::Actor;
use roadstead_base::runtime::Arbiters;
use roadstead_base::runtime::mailbox::Mailbox;
use roadstead_base::runtime::mutex::lock;
use roadstead_proto::{RepositoryName, UploadId};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::Upload;
use super::session::{LastUse, Release, UploadSession};
use crate::limits::UPLOAD_MAILBOX;

/// The address of a session's actor.
#[derive(Clone)]
pub(super) struct Session {
    pub(super) repository: RepositoryName,
    pub(super) mailbox: Mailbox<UploadSession>,
    /// Distinguishes successive sessions of one upload.
    number: u64,
    last_use: LastUse,
}

/// The open sessions of this node. Clones share the table. It uses a lock because an actor would
/// add two thread switches to every upload request.
#[derive(Clone)]
pub(super) struct OpenSessions {
    table: Arc<Mutex<Table>>,
    arbiters: Arbiters,
}

#[derive(Default)]
struct Table {
    sessions: HashMap<UploadId, (Session, OwnedSemaphorePermit)>,
    opened: u64,
}

impl OpenSessions {
    pub(super) fn new(arbiters: Arbiters) -> Self {
        let table = Arc::default();
        Self { table, arbiters }
    }

    /// Starts a session, which holds `permit` until it stops.
    pub(super) fn open(&self, upload: Upload, permit: OwnedSemaphorePermit) -> Session {
        let (id, repository) = (upload.id(), upload.repository().clone());
        let mut table = lock(&self.table);
        table.opened += 1;
        let (number, last_use, sessions) = (table.opened, LastUse::new(), self.clone());
        let on_stop = Box::new(move || sessions.close(id, number));
        let actor = UploadSession::new(upload, last_use.clone(), on_stop);
        let address = UploadSession::start_in_arbiter(self.arbiters.pick(), |_context| actor);
        let session = Session {
            repository,
            mailbox: Mailbox::new(address, UPLOAD_MAILBOX),
            number,
            last_use,
        };
        table.sessions.insert(id, (session.clone(), permit));
        session
    }

    /// Ends a session whose upload this node no longer owns. Does not wait for it, because it may
    /// still be receiving a request that its client has abandoned.
    pub(super) fn discard(&self, id: UploadId, session: &Session) {
        self.close(id, session.number);
        session.mailbox.tell(Release);
    }

    fn close(&self, id: UploadId, number: u64) {
        let sessions = &mut lock(&self.table).sessions;
        if sessions.get(&id).is_some_and(|(it, _)| it.number == number) {
            sessions.remove(&id);
        }
    }

    pub(super) fn find(&self, id: UploadId) -> Option<Session> {
        let table = lock(&self.table);
        let (session, _) = table.sessions.get(&id)?;
        session.mailbox.is_open().then(|| session.clone())
    }

    /// Returns the least recently used session, and how long it has been idle.
    pub(super) fn longest_idle(&self) -> Option<(Duration, Session)> {
        let (table, now) = (lock(&self.table), Instant::now());
        let sessions = table.sessions.values().map(|(session, _)| session);
        let session = sessions.max_by_key(|session| session.last_use.idle(now))?;
        Some((session.last_use.idle(now), session.clone()))
    }

    pub(super) fn all(&self) -> Vec<Session> {
        let table = lock(&self.table);
        table.sessions.values().map(|(it, _)| it.clone()).collect()
    }
}
