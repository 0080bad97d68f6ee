//! A restore that an operator requested, as opposed to the one at each start of a node without a
//! data directory. It is previewed first, and it makes push rules wait.

use roadstead_cluster::boxed;
use std::io;
use std::path::Path;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use roadstead_base::integrity::bootstrap;
use roadstead_cluster::{OpenError, Replay};
use roadstead_config::NodeConfig;
use roadstead_maintenance::archive;
use roadstead_maintenance::archive::{Catalog, Position, Rebuilt, Recovery, Span};
use roadstead_maintenance::store_move::settings::{open_for_restore, open_main};
use roadstead_maintenance::verify::{Event, Report};
use roadstead_proto::rpc::admin::{BackupHead, BackupPiece};
use roadstead_replication::workers::resume;
use roadstead_storage::{BlobStore, Marker};
use tokio::sync::mpsc;

use crate::later::Later;
use crate::limits::TAKEOVER_ATTEMPTS;
use crate::preview::Preview;
use crate::recovery::{Owner, RecoveryError};
use crate::scratch::Scratch;
use crate::{BlobCheck, Carried, Destination, Plan, RestoreError, install, read_marker, recovery};

/// The phase in which a restore watches the store for signs of running nodes.
pub const WAITING: &str = "for running nodes";

/// The options of a restore.
pub struct Request<'a> {
    pub config: &'a NodeConfig,
    pub takes_over: bool,
    pub is_rehearsal: bool,
    pub is_dry_run: bool,
    /// Whether credentials, block lists, verdicts and in-use sources go back too.
    pub rewinds_all: bool,
    pub events: &'a mpsc::Sender<Event>,
    /// Receives the bytes of the archive processed, and their total.
    pub progress: &'a (dyn Fn(u64, u64) + Sync),
}

/// The result of a restore or a dry run.
#[derive(Debug)]
pub struct Outcome {
    pub head: BackupHead,
    pub preview: Preview,
    /// The new incarnation; `None` after a dry run.
    pub incarnation: Option<u64>,
    /// The push rules that wait for `replication resume`.
    pub held_rules: Vec<String>,
}

/// The store, and the local directories that a restore uses.
struct Session<'a> {
    request: &'a Request<'a>,
    store: Arc<dyn BlobStore>,
    marker: Marker,
    scratch: Scratch,
    /// `None` in a dry run.
    destination: Option<Destination>,
}

/// Lists the restore points in the store.
#[boxed]
pub async fn list(config: &NodeConfig) -> Result<Vec<Span>, RecoveryError> {
    let store = open_main(config).await?;
    let marker = read_marker(store.as_ref()).await?;
    let catalog = Catalog::load(store.as_ref(), marker.cluster_id).await?;
    Ok(catalog.spans(store.as_ref()).await?)
}

/// Restores a backup. If the archive is newer, `confirm` decides whether to continue; the result
/// is `None` if it declines.
pub async fn from_backup(
    request: &Request<'_>,
    head: &BackupHead,
    pieces: impl Stream<Item = io::Result<BackupPiece>> + Send + Unpin,
    confirm: impl FnOnce(&Preview) -> bool,
) -> Result<Option<Outcome>, RestoreError> {
    let session = Session::open(request).await?;
    if session.marker.cluster_id.to_string() != head.cluster_id {
        return Err(RestoreError::StoreOfAnother {
            found: session.marker.cluster_id,
            own: head.cluster_id.clone(),
        });
    }
    let directory = session.scratch.path().join("backup");
    let local = |error| local_error(&directory, error);
    let replay = Replay::open(&directory, pieces, session.feature_level_max()).await;
    let state = Rebuilt {
        has_unreadable: false,
        replay: replay.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => OpenError::Backup(error.to_string()).into(),
            _ => local(error),
        })?,
        position: Position {
            incarnation: head.incarnation,
            index: head.index,
            unix_ms: head.taken_at_unix_ms,
        },
        warnings: Vec::new(),
    };
    let preview = session.preview(&state, true).await?;
    if !request.is_dry_run && preview.newer.is_some() && !confirm(&preview) {
        return Ok(None);
    }
    let mut outcome = session.install(state, preview, request.takes_over).await?;
    outcome.head = head.clone();
    session.finish().await?;
    Ok(Some(outcome))
}

/// Restores the archived state at a time, or the latest one.
#[boxed]
pub async fn from_archive(
    request: &Request<'_>,
    at_unix_ms: Option<u64>,
    allows_missing: bool,
) -> Result<Outcome, RecoveryError> {
    let mut session = Session::open(request).await?;
    let mut takes_over = request.takes_over;
    if !takes_over && !request.is_dry_run {
        let waiting = Event::Progress(WAITING, Report::default());
        let _ = request.events.send(waiting).await;
        match recovery::find_owner(session.store.as_ref(), session.marker).await? {
            Owner::Running => return Err(RestoreError::StillAlive.into()),
            Owner::Gone => takes_over = true,
            Owner::NeverServed | Owner::Unknown => {}
        }
    }
    for _ in 0..TAKEOVER_ATTEMPTS {
        let (timeline, state) = Box::pin(session.recovery(at_unix_ms).rebuild()).await?;
        let end = (timeline, state.position.index);
        let preview = session.preview(&state, at_unix_ms.is_some()).await?;
        let lost = preview.blobs.lost_since;
        if at_unix_ms.is_some() && lost > 0 && !allows_missing && !request.is_dry_run {
            return Err(RecoveryError::MissingBlobs(lost));
        }
        let outcome = session.install(state, preview, takes_over).await?;
        let (Some(incarnation), Some(destination)) = (outcome.incarnation, &session.destination)
        else {
            return Ok(outcome);
        };
        let store = session.store.as_ref();
        if at_unix_ms.is_some()
            || recovery::keep_if_latest(store, end, &destination.datadir).await?
        {
            session.finish().await?;
            return Ok(outcome);
        }
        (session.marker.incarnation, takes_over) = (incarnation, true);
    }
    Err(RestoreError::Overtaken.into())
}

impl<'a> Session<'a> {
    async fn open(request: &'a Request<'a>) -> Result<Self, RestoreError> {
        let destination = (!request.is_dry_run).then(|| Destination::of(request.config));
        let destination = destination.transpose()?;
        let store = open_for_restore(request.config, request.is_rehearsal).await?;
        let marker = read_marker(store.as_ref()).await?;
        let parent = destination.as_ref().and_then(|it| it.datadir.parent());
        let parent = parent.map_or_else(std::env::temp_dir, Path::to_owned);
        // Not left to `Scratch`, because the new directories must be durable.
        let scratch =
            roadstead_cluster::create_directory(&parent).and_then(|()| Scratch::new(&parent));
        Ok(Self {
            request,
            store,
            marker,
            scratch: scratch.map_err(|error| local_error(&parent, error))?,
            destination,
        })
    }

    fn feature_level_max(&self) -> u64 {
        let group = self.request.config.cluster.group.as_ref();
        bootstrap::feature_level(group.and_then(|group| group.feature_level))
    }

    fn recovery(&self, at_unix_ms: Option<u64>) -> Recovery<'_> {
        Recovery {
            store: self.store.as_ref(),
            marker: self.marker,
            at_unix_ms,
            scratch: self.scratch.path(),
            feature_level_max: self.feature_level_max(),
            progress: self.request.progress,
        }
    }

    async fn preview(&self, state: &Rebuilt, may_be_older: bool) -> Result<Preview, RestoreError> {
        let later = match may_be_older {
            true => Later::load(state, &self.recovery(None)).await,
            false => Ok(Later::default()),
        };
        let preview = Preview::of(
            state,
            self.store.as_ref(),
            later.map_err(RestoreError::ArchiveWithheld)?,
            self.request.rewinds_all,
            self.request.events,
        );
        let preview = Box::pin(preview).await;
        preview.map_err(|error| local_error(self.scratch.path(), error))
    }

    /// Creates the data directory and replaces the marker, unless this is a dry run.
    async fn install(
        &self,
        state: Rebuilt,
        preview: Preview,
        takes_over: bool,
    ) -> Result<Outcome, RestoreError> {
        let local = |error| local_error(self.scratch.path(), error);
        let config = self.request.config;
        let held_rules = state
            .replay
            .read(|view| resume::rules_to_hold(view, &config.replication))
            .map_err(local)?;
        let arguments = format!(
            "to={} carried={} widened={} rehearsal={}",
            archive::timestamp(state.position.unix_ms),
            preview.carried.len(),
            preview.reversal.widened.len(),
            self.request.is_rehearsal
        );
        state
            .replay
            .amend(|amendment| amendment.record_restore(arguments, self.request.rewinds_all))
            .map_err(local)?;
        let (head, pieces) = state.into_backup().await.map_err(local)?;
        let mut incarnation = None;
        if let Some(destination) = &self.destination {
            let plan = Plan {
                config,
                datadir: &destination.datadir,
                store: &self.store,
                marker: self.marker,
                takes_over,
                writes_marker: true,
                blobs: match preview.blobs.missing {
                    0 => BlobCheck::Skip,
                    _ => BlobCheck::Mark,
                },
                carried: Carried {
                    is_rehearsal: self.request.is_rehearsal,
                    is_paused: preview.is_paused,
                    requires_login: preview.has_gained_login,
                    held_rules: &held_rules,
                },
                events: self.request.events,
            };
            incarnation = Some(Box::pin(install(&plan, &head, pieces.map(Ok))).await?);
        }
        Ok(Outcome {
            head,
            preview,
            incarnation,
            held_rules,
        })
    }

    async fn finish(self) -> Result<(), RestoreError> {
        drop(self.scratch);
        match self.destination {
            Some(destination) => destination.finish(self.request.config, self.store).await,
            None => Ok(()),
        }
    }
}

fn local_error(path: &Path, source: io::Error) -> RestoreError {
    match source.kind() {
        // The metadata itself is the problem, for example its feature level.
        io::ErrorKind::Other => RestoreError::Folder(OpenError::Folder {
            path: path.to_owned(),
            hint: "nothing was restored",
            source,
        }),
        _ => RestoreError::System {
            path: path.to_owned(),
            source,
        },
    }
}
