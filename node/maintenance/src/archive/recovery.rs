//! Rebuilds the state at a point in time from a base and the segments after it.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use roadstead_base::integrity::divergence;
use roadstead_cluster::{Replay, read};
use roadstead_proto::rpc::admin::{BackupHead, BackupPiece};
use roadstead_proto::rpc::metadata::Command;
use roadstead_proto::rpc::raft::Entry;
use roadstead_proto::rpc::raft::entry::Payload;
use roadstead_storage::{BlobStore, Marker};
use uuid::Uuid;

use super::catalog::{Catalog, Chain};
use super::layout::{Base, Segment, Timeline};
use super::limits::SEGMENTS_PREFETCHED;
use super::wall_clock::WallClock;
use super::{Error, Position, base, base_times, segment};

const CLOCK_SET_BACK: &str = "A leader's clock was set back, so this state may be earlier or later \
    than the requested time. Check the listed changes, and select another time if they are wrong.";

/// A request to read the archive. It changes nothing in the store.
pub struct Recovery<'a> {
    pub store: &'a dyn BlobStore,
    pub marker: Marker,
    /// The time to restore to; `None` for the latest state.
    pub at_unix_ms: Option<u64>,
    /// Must exist until the result has been consumed.
    pub scratch: &'a Path,
    pub feature_level_max: u64,
    /// Receives the bytes processed and their total.
    pub progress: &'a (dyn Fn(u64, u64) + Sync),
}

/// A state of the metadata that can be read or installed.
pub struct Rebuilt {
    pub replay: Replay,
    pub position: Position,
    /// Damage that other objects of the archive made up for, and doubt about the requested time.
    pub warnings: Vec<String>,
    /// Whether some of that damage may pass, so that another attempt could reach a later state.
    pub has_unreadable: bool,
}

impl Rebuilt {
    /// The state as a backup: its header and the remaining pieces.
    pub async fn into_backup(self) -> io::Result<(BackupHead, BoxStream<'static, BackupPiece>)> {
        // Even an empty amendment raises the feature level of an older state.
        self.replay.amend(|_| Ok(()))?;
        let mut pieces = self.replay.into_backup()?.boxed();
        let mut head = base::header(&mut pieces).await?;
        head.taken_at_unix_ms = self.position.unix_ms;
        Ok((head, pieces))
    }
}

/// The rebuilt state, as a backup.
pub struct Recovered {
    pub timeline: Timeline,
    pub head: BackupHead,
    pub pieces: BoxStream<'static, BackupPiece>,
    pub warnings: Vec<String>,
}

/// A replay in progress.
struct State {
    replay: Replay,
    /// The time of the base or of the latest applied entry.
    unix_ms: u64,
    clock: WallClock,
    /// The entries before this index precede the requested time, whatever their own times are.
    corrected_at: u64,
    damage: Vec<Error>,
}

impl State {
    fn new(replay: Replay, base: &Base, damage: Vec<Error>) -> io::Result<Self> {
        let now_ms = replay.read(|view| read::now_ms(view))?;
        Ok(Self {
            replay,
            unix_ms: base.unix_ms,
            clock: WallClock::new(base.unix_ms, now_ms),
            corrected_at: 0,
            damage,
        })
    }

    fn finish(self, timeline: Timeline) -> Rebuilt {
        Rebuilt {
            position: Position {
                incarnation: timeline.incarnation,
                index: self.replay.index(),
                unix_ms: self.unix_ms,
            },
            replay: self.replay,
            warnings: describe(&self.damage),
            has_unreadable: has_unreadable(&self.damage),
        }
    }
}

/// Why a replay ended.
enum End {
    RequestedTime,
    Timeline,
    Break(String),
}

impl Recovery<'_> {
    /// As [`Self::rebuild`], for a caller that only installs the state.
    #[boxed]
    pub async fn run(&self) -> Result<Recovered, Error> {
        let (timeline, state) = self.rebuild().await?;
        let warnings = state.warnings.clone();
        let (head, pieces) = state.into_backup().await?;
        Ok(Recovered {
            timeline,
            head,
            pieces,
            warnings,
        })
    }

    /// The requested state and its timeline. Fails if changes before that time are lost.
    #[boxed]
    pub async fn rebuild(&self) -> Result<(Timeline, Rebuilt), Error> {
        // Before the catalog, because a heartbeat is archived before it appears in the store.
        let heartbeat = divergence::last_heartbeat(self.store, &self.marker).await?;
        let mut catalog = Catalog::load(self.store, self.marker.cluster_id).await?;
        let is_doubtful = match self.at_unix_ms {
            Some(at) => Box::pin(base_times::was_set_back(self.store, &catalog.bases, at)).await?,
            None => false,
        };
        catalog.bases = base_times::corrected(self.store, &catalog.bases, self.at_unix_ms).await?;
        let (chain, mut state) = self.load_base(&catalog.bases).await?;
        let timeline = chain.base.timeline;
        let loss = match self.replay(&chain, &mut state).await? {
            End::RequestedTime => None,
            End::Timeline => self
                .later_changes(&catalog, timeline, &state, heartbeat)?
                .map(str::to_owned),
            End::Break(reason) => Some(reason),
        };
        if let Some(reason) = loss
            && self.includes(state.unix_ms + 1)
        {
            let mut reasons = describe(&state.damage);
            reasons.push(reason);
            if has_unreadable(&state.damage) {
                reasons.push("if part of the store is down, try again when it is back".to_owned());
            }
            return Err(Error::Incomplete {
                reason: reasons.join("; "),
                index: state.replay.index(),
                unix_ms: state.unix_ms,
            });
        }
        let mut rebuilt = state.finish(timeline);
        if is_doubtful {
            rebuilt.warnings.push(CLOCK_SET_BACK.to_owned());
        }
        Ok((timeline, rebuilt))
    }

    /// The last restorable state, even if later changes are lost.
    #[boxed]
    pub async fn last_state(&self, catalog: &Catalog) -> Result<Rebuilt, Error> {
        let bases = base_times::corrected(self.store, &catalog.bases, None).await?;
        self.last_state_of(&bases).await
    }

    /// The last restorable state of one incarnation.
    #[boxed]
    pub async fn last_state_in(
        &self,
        catalog: &Catalog,
        incarnation: u64,
    ) -> Result<Rebuilt, Error> {
        let bases = Vec::from_iter(
            catalog
                .bases
                .iter()
                .filter(|it| it.timeline.incarnation == incarnation)
                .cloned(),
        );
        self.last_state_of(&bases).await
    }

    /// The last state that can be restored from one of `bases`.
    pub(super) async fn last_state_of(&self, bases: &[Base]) -> Result<Rebuilt, Error> {
        let (chain, mut state) = self.load_base(bases).await?;
        self.replay(&chain, &mut state).await?;
        Ok(state.finish(chain.base.timeline))
    }

    fn includes(&self, unix_ms: u64) -> bool {
        self.at_unix_ms.is_none_or(|at| unix_ms <= at)
    }

    /// Loads the last intact base at or before the requested time.
    async fn load_base(&self, bases: &[Base]) -> Result<(Chain, State), Error> {
        let mut damage = Vec::new();
        for base in bases.iter().rev() {
            if !self.includes(base.unix_ms) {
                continue;
            }
            let chain = Chain::load(self.store, base.clone()).await?;
            let total = total_bytes(&chain);
            let directory = self.scratch.join(Uuid::new_v4().to_string());
            let progress = |bytes| (self.progress)(bytes, total);
            match base::read(
                self.store,
                base,
                &directory,
                self.feature_level_max,
                progress,
            )
            .await
            {
                Ok(replay) => return Ok((chain, State::new(replay, base, damage)?)),
                Err(error @ (Error::Damaged(_) | Error::Unreadable(_))) => damage.push(error),
                Err(error) => return Err(error),
            }
        }
        Err(match bases.first() {
            None => Error::Empty,
            Some(first) if damage.is_empty() => Error::TooEarly(first.unix_ms),
            Some(_) if has_unreadable(&damage) => Error::Unreadable(format!(
                "the metadata archive has no readable snapshot: {}; if the store cannot recover \
                 one, restore a backup file",
                describe(&damage).join("; ")
            )),
            Some(_) => Error::Damaged(format!(
                "the metadata archive has no restorable point: {}; restore a backup file",
                describe(&damage).join("; ")
            )),
        })
    }

    async fn replay(&self, chain: &Chain, state: &mut State) -> Result<End, Error> {
        let (mut done, total) = (chain.base.size, total_bytes(chain));
        let mut downloads = stream::iter(0..chain.segments.len())
            .map(|at| async move { (at, segment::read(self.store, &chain.segments[at]).await) })
            .buffered(SEGMENTS_PREFETCHED)
            .boxed();
        let mut recent = BTreeMap::new();
        while let Some((at, entries)) = downloads.next().await {
            let (segment, next) = (&chain.segments[at], state.replay.index() + 1);
            if segment.first > next {
                return Ok(missing(next, segment.first - 1));
            }
            let entries = match entries {
                Ok(entries) => entries,
                // This leaves a gap, unless another segment has the same entries.
                Err(error @ (Error::Damaged(_) | Error::Unreadable(_))) => {
                    state.damage.push(error);
                    continue;
                }
                Err(error) => return Err(error),
            };
            if !agrees(&mut recent, segment, &entries, chain.segments.get(at + 1)) {
                return Ok(End::Break(format!(
                    "{} contradicts another segment, so two copies of the metadata were running",
                    segment.key
                )));
            }
            let mut batch = Vec::new();
            for (index, entry) in (segment.first..).zip(entries) {
                if index < next {
                    continue;
                }
                if let Some(Payload::Command(command)) = &entry.payload
                    && !self.admits(chain, state, index, command).await?
                {
                    state.replay.apply(batch).await?;
                    return Ok(End::RequestedTime);
                }
                batch.push(entry);
            }
            state.replay.apply(batch).await?;
            done += segment.size;
            (self.progress)(done, total);
        }
        let (index, end) = (state.replay.index(), chain.end());
        Ok(if index < end {
            missing(index + 1, end)
        } else {
            End::Timeline
        })
    }

    /// Returns whether the command at `index` precedes the requested time, and records its time.
    async fn admits(
        &self,
        chain: &Chain,
        state: &mut State,
        index: u64,
        command: &Command,
    ) -> Result<bool, Error> {
        let is_corrected = state.clock.observe(command);
        if self.includes(command.unix_ms) {
            let earliest_ms = if is_corrected {
                chain.base.unix_ms
            } else {
                state.unix_ms
            };
            state.unix_ms = command.unix_ms.max(earliest_ms);
            return Ok(true);
        }
        if index >= state.corrected_at {
            let found = Box::pin(self.correction_after(chain, index, state.clock)).await?;
            state.corrected_at = found.unwrap_or_default();
        }
        Ok(index < state.corrected_at)
    }

    /// Finds the first entry after `last` at which `clock` was corrected to the requested time or
    /// earlier.
    async fn correction_after(
        &self,
        chain: &Chain,
        mut last: u64,
        mut clock: WallClock,
    ) -> Result<Option<u64>, Error> {
        for segment in &chain.segments {
            if !self.at_unix_ms.is_some_and(|at| clock.may_return_to(at)) {
                break;
            }
            if segment.last <= last {
                continue;
            }
            let entries = match segment::read(self.store, segment).await {
                // The replay reports it, if it gets this far.
                Err(Error::Damaged(_) | Error::Unreadable(_)) => continue,
                entries => entries?,
            };
            for (index, entry) in (segment.first..).zip(entries) {
                if let Some(Payload::Command(command)) = &entry.payload
                    && index > last
                    && clock.observe(command)
                    && self.includes(command.unix_ms)
                {
                    return Ok(Some(index));
                }
            }
            last = segment.last;
        }
        Ok(None)
    }

    /// Evidence that the metadata changed between the end of `timeline` and the requested time.
    fn later_changes(
        &self,
        catalog: &Catalog,
        timeline: Timeline,
        state: &State,
        heartbeat: u64,
    ) -> Result<Option<&'static str>, Error> {
        const UNARCHIVED: &str = "the registry kept running without archiving (an older release \
            was the leader, or the archive was disabled or failing)";
        let reached = (timeline, state.replay.index());
        let next = catalog
            .bases
            .iter()
            .find(|base| (base.timeline, base.index) > reached);
        Ok(match next {
            Some(base) if self.includes(base.unix_ms) => Some("later changes depend on it"),
            // Between two incarnations, the registry was down.
            Some(base) => (base.timeline.marker() == timeline.marker()).then_some(UNARCHIVED),
            None if catalog.newest != Some(timeline) => Some("the latest snapshot is missing"),
            None if timeline.marker() != self.marker => (heartbeat > 0).then_some(UNARCHIVED),
            None => (heartbeat > state.replay.settings()?.heartbeat).then_some(UNARCHIVED),
        })
    }
}

fn describe(damage: &[Error]) -> Vec<String> {
    damage.iter().map(Error::to_string).collect()
}

fn has_unreadable(damage: &[Error]) -> bool {
    damage
        .iter()
        .any(|error| matches!(error, Error::Unreadable(_)))
}

fn missing(first: u64, last: u64) -> End {
    End::Break(format!("log entries {first} to {last} are missing"))
}

fn total_bytes(chain: &Chain) -> u64 {
    chain.base.size
        + chain
            .segments
            .iter()
            .map(|segment| segment.size)
            .sum::<u64>()
}

/// Checks that a segment is identical to earlier ones where they overlap. `recent` keeps the
/// entries that `following` or a later segment may repeat.
fn agrees(
    recent: &mut BTreeMap<u64, Entry>,
    segment: &Segment,
    entries: &[Entry],
    following: Option<&Segment>,
) -> bool {
    let keep_from = following.map_or(u64::MAX, |following| following.first);
    for (index, entry) in (segment.first..).zip(entries) {
        if recent.get(&index).is_some_and(|known| known != entry) {
            return false;
        }
        if index >= keep_from {
            recent.insert(index, entry.clone());
        }
    }
    *recent = recent.split_off(&keep_from);
    true
}
