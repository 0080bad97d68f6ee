//! Reports the changes of access that a read-only leader accepts but cannot archive.
//!
//! It searches the log after the end of the archive, so the warning outlasts a restart or an
//! election.

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use roadstead_base::conditions;
use roadstead_base::conditions::catalog::ARCHIVE_DISABLED;
use roadstead_base::conditions::{CLUSTER, Found};
use roadstead_base::error::Source;
use roadstead_base::runtime::leader::LeaderWorker;
use roadstead_cluster::Metadata;
use roadstead_proto::rpc::metadata::change_account::Change;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::raft::Entry;
use roadstead_proto::rpc::raft::entry::Payload;
use roadstead_proto::rpc::sites::change_pair;
use roadstead_storage::BlobStore;
use uuid::Uuid;

use super::limits::{FLUSH_INTERVAL, SEGMENT_BYTES, SEGMENT_ENTRIES_MAX, UNARCHIVED_WARNING_TIME};
use super::{Catalog, Error};

const CAUSE: &str = "the leader is read-only, so changes to credentials, resources or the policy \
    are not archived, and a restore from the store would undo them";

const REMEDY: &str = "run `roadstead cluster backup` after each such change; this warning ends \
    when the leader is writable again";

/// Runs instead of the archiver on a read-only node.
pub struct UnarchivedChanges {
    metadata: Metadata,
    store: Arc<dyn BlobStore>,
    search: Search,
}

#[derive(Clone, Copy)]
enum Search {
    NotStarted,
    NoArchive,
    /// Continues after this entry.
    After(u64),
    Found,
}

impl UnarchivedChanges {
    pub fn new(metadata: Metadata, store: Arc<dyn BlobStore>) -> Self {
        Self {
            metadata,
            store,
            search: Search::NotStarted,
        }
    }

    async fn start(&self) -> Result<Search, Error> {
        let settings = self.metadata.settings().await?;
        let cluster = Uuid::try_parse(&settings.cluster_id).unwrap_or_default();
        let catalog = Catalog::load(self.store.as_ref(), cluster).await?;
        Ok(match catalog.end(self.store.as_ref()).await? {
            Some((timeline, end)) if timeline.incarnation == settings.incarnation => {
                Search::After(end)
            }
            Some(_) => Search::After(0),
            None => Search::NoArchive,
        })
    }

    async fn search_after(&self, index: u64) -> Result<Search, Error> {
        let metadata = &self.metadata;
        let index = index.max(metadata.status().purged_index);
        if index >= metadata.applied_index()? {
            return Ok(Search::After(index));
        }
        let encoded = metadata
            .applied_entries(index + 1, SEGMENT_ENTRIES_MAX, SEGMENT_BYTES)
            .await?;
        let last = index + encoded.len() as u64;
        let mut entries = encoded.into_iter().flat_map(Entry::decode);
        if entries.any(|entry| may_withdraw_access(&entry)) {
            return Ok(Search::Found);
        }
        Ok(Search::After(last))
    }
}

impl LeaderWorker for UnarchivedChanges {
    const NAME: &'static str = "check for unarchived changes";

    fn elected(&mut self) {
        self.search = Search::NotStarted;
    }

    async fn step(&mut self) -> Result<Duration, Source> {
        if let Search::NotStarted = self.search {
            self.search = Box::pin(self.start()).await?;
        }
        if let Search::After(index) = self.search {
            self.search = self.search_after(index).await?;
        }
        if let Search::Found = self.search {
            let mut found = Found::default();
            found.add(&ARCHIVE_DISABLED, CLUSTER, CAUSE).remedy = REMEDY.to_owned();
            let board = self.metadata.board();
            conditions::raise_for(board, Self::NAME, found, UNARCHIVED_WARNING_TIME);
        }
        Ok(FLUSH_INTERVAL)
    }
}

/// Signing out does not count, because it is part of the ordinary use of a read-only registry.
fn may_withdraw_access(entry: &Entry) -> bool {
    let Some(Payload::Command(command)) = &entry.payload else {
        return false;
    };
    match &command.action {
        Some(Action::ChangeAccount(account)) => match &account.change {
            Some(Change::RevokeToken(_) | Change::RevokeAll(_) | Change::Delete(_)) => true,
            Some(Change::RecordCheck(check)) => check.standing.iter().any(|it| it.is_refused),
            _ => false,
        },
        Some(Action::ChangePair(command)) => {
            matches!(&command.change, Some(change_pair::Change::Receive(news)) if !news.changes.is_empty())
        }
        Some(
            Action::RevokeRobot(_)
            | Action::RotateRobot(_)
            | Action::ChangeResources(_)
            | Action::SetPolicy(_),
        ) => true,
        _ => false,
    }
}
