//! Corrects the times of bases that were written while the leader's clock was wrong.
//!
//! A restore selects its base by time. The offset between a command's wall-clock time and its
//! cluster time falls only when a clock is set back, so a sample of the log reveals a jump. The
//! clock at the end of a timeline counts as right.

use futures::{StreamExt, stream};
use roadstead_cluster::unix_ms;
use roadstead_proto::rpc::raft::entry::Payload;
use roadstead_storage::BlobStore;

use super::catalog::Chain;
use super::layout::{Base, Segment};
use super::limits::{CLOCK_SAMPLES, CLOCK_STEP_MS_MIN, SEGMENTS_PREFETCHED};
use super::{Error, segment};

/// The times of a command.
#[derive(Clone, Copy, Debug)]
struct Stamp {
    index: u64,
    cluster_ms: i128,
    offset_ms: i128,
}

/// Returns `bases` with the times by which a restore to `at_unix_ms` selects one. For the latest
/// state, it reads the log only if a base is dated in the future.
pub(super) async fn corrected(
    store: &dyn BlobStore,
    bases: &[Base],
    at_unix_ms: Option<u64>,
) -> Result<Vec<Base>, Error> {
    let now_ms = unix_ms();
    let mut bases = bases.to_vec();
    if at_unix_ms.is_none() && bases.iter().all(|base| base.unix_ms <= now_ms) {
        return Ok(bases);
    }
    let timelines: Vec<_> = bases
        .chunk_by_mut(|a, b| a.timeline == b.timeline)
        .collect();
    let mut previous_end_ms = 0;
    for timeline in timelines {
        let stamps = Box::pin(sample(store, timeline)).await?;
        for (position, base) in timeline.iter_mut().enumerate() {
            let time = if position == 0 {
                time_of_first(base, &stamps, previous_end_ms, at_unix_ms.unwrap_or(now_ms))
            } else if base.unix_ms > now_ms {
                time_if_ahead(base, &stamps)
            } else {
                // If it was ahead, an earlier base leads to the same state.
                time_if_behind(base, &stamps)
            };
            base.unix_ms = time
                .and_then(|time| u64::try_from(time).ok())
                .unwrap_or(base.unix_ms);
        }
        if let Some(last) = stamps.last() {
            previous_end_ms = last.cluster_ms + last.offset_ms;
        }
    }
    Ok(bases)
}

/// Returns how many of the first `bases` are at least `age_ms` old in cluster time, which no system
/// clock affects. A restore sets that time back, so the durations of the timelines are added up.
pub(super) async fn count_older(
    store: &dyn BlobStore,
    bases: &[Base],
    now_ms: u64,
    age_ms: u64,
) -> Result<usize, Error> {
    let timelines: Vec<_> = bases.chunk_by(|a, b| a.timeline == b.timeline).collect();
    let (mut count, mut elapsed_ms, mut clock_ms) = (bases.len(), 0, i128::from(now_ms));
    for timeline in timelines.into_iter().rev() {
        let stamps = Box::pin(sample(store, timeline)).await?;
        let last_ms = stamps.last().map_or(0, |stamp| stamp.cluster_ms);
        // Only the newest timeline lasts until now.
        let mut later_ms = last_ms.max(std::mem::take(&mut clock_ms));
        for base in timeline.iter().rev() {
            let next = stamps.iter().find(|stamp| stamp.index >= base.index);
            if let Some(stamp) = next.or(stamps.last()) {
                elapsed_ms += later_ms - stamp.cluster_ms;
                later_ms = stamp.cluster_ms;
            }
            if elapsed_ms >= i128::from(age_ms) {
                return Ok(count);
            }
            count -= 1;
        }
    }
    Ok(0)
}

/// Returns whether a clock was set back to `at_unix_ms` or earlier. The log cannot always show
/// which clock was right, and so which state that time means.
pub(super) async fn was_set_back(
    store: &dyn BlobStore,
    bases: &[Base],
    at_unix_ms: u64,
) -> Result<bool, Error> {
    let timelines: Vec<_> = bases.chunk_by(|a, b| a.timeline == b.timeline).collect();
    let mut previous_end_ms = 0;
    for timeline in timelines {
        let stamps = Box::pin(sample(store, timeline)).await?;
        let is_step = |from_ms: i128, to_ms: i128| {
            to_ms + CLOCK_STEP_MS_MIN <= from_ms && to_ms <= i128::from(at_unix_ms)
        };
        let has_step = stamps.windows(2).any(|pair| {
            let cluster_ms = pair[0].cluster_ms;
            is_step(
                cluster_ms + pair[0].offset_ms,
                cluster_ms + pair[1].offset_ms,
            )
        });
        if has_step || is_step(previous_end_ms, i128::from(timeline[0].unix_ms)) {
            return Ok(true);
        }
        if let Some(last) = stamps.last() {
            previous_end_ms = last.cluster_ms + last.offset_ms;
        }
    }
    Ok(false)
}

/// Reads the segments around the `bases` of a timeline, its last ones, and some in between.
async fn sample(store: &dyn BlobStore, bases: &[Base]) -> Result<Vec<Stamp>, Error> {
    let segments = Chain::load(store, bases[0].clone()).await?.segments;
    let stride = segments.len().div_ceil(CLOCK_SAMPLES);
    let mut chosen = Vec::new();
    for (position, segment) in segments.iter().enumerate() {
        let near = segment.first.saturating_sub(1)..=segment.last;
        let is_at_base = bases.iter().any(|base| near.contains(&base.index));
        if is_at_base || position.is_multiple_of(stride) || position + 2 >= segments.len() {
            chosen.push(stamps_in(store, segment));
        }
    }
    let mut downloads = stream::iter(chosen).buffered(SEGMENTS_PREFETCHED).boxed();
    let mut stamps = Vec::new();
    while let Some(found) = downloads.next().await {
        stamps.extend(found?);
    }
    stamps.sort_by_key(|stamp: &Stamp| stamp.index);
    Ok(stamps)
}

async fn stamps_in(store: &dyn BlobStore, segment: &Segment) -> Result<Vec<Stamp>, Error> {
    let entries = match segment::read(store, segment).await {
        // The replay reports it, if it needs this segment.
        Err(Error::Damaged(_) | Error::Unreadable(_)) => Vec::new(),
        entries => entries?,
    };
    let mut stamps = Vec::new();
    for (index, entry) in (segment.first..).zip(entries) {
        if let Some(Payload::Command(command)) = &entry.payload {
            let cluster_ms = i128::from(command.now_ms);
            let offset_ms = i128::from(command.unix_ms) - cluster_ms;
            stamps.push(Stamp {
                index,
                cluster_ms,
                offset_ms,
            });
        }
    }
    Ok(stamps)
}

/// Corrects the first base of a timeline, which must follow the end of the previous timeline.
fn time_of_first(
    base: &Base,
    stamps: &[Stamp],
    previous_end_ms: i128,
    at_unix_ms: u64,
) -> Option<i128> {
    if base.unix_ms > at_unix_ms {
        return time_if_ahead(base, stamps).filter(|time| *time > previous_end_ms);
    }
    if i128::from(base.unix_ms) + CLOCK_STEP_MS_MIN > previous_end_ms {
        return None;
    }
    let start_ms = stamps.first()?.cluster_ms;
    let mut times = stamps.iter().map(|stamp| start_ms + stamp.offset_ms);
    times.find(|time| *time > previous_end_ms)
}

/// Returns the time of the command after `base`, if the clock was later set back and stayed there.
fn time_if_ahead(base: &Base, stamps: &[Stamp]) -> Option<i128> {
    let later = &stamps[stamps.partition_point(|stamp| stamp.index <= base.index)..];
    let cluster_ms = later.first()?.cluster_ms;
    let is_earlier = |time: &i128| time + CLOCK_STEP_MS_MIN <= i128::from(base.unix_ms);
    let mut times = later.iter().map(|stamp| cluster_ms + stamp.offset_ms);
    let by_last_clock = times.next_back().filter(is_earlier)?;
    Some(times.find(is_earlier).unwrap_or(by_last_clock))
}

/// Returns the time of the last command in `base`, if the clock had been set back and returned.
fn time_if_behind(base: &Base, stamps: &[Stamp]) -> Option<i128> {
    let earlier = &stamps[..stamps.partition_point(|stamp| stamp.index <= base.index)];
    let offset_max_ms = stamps.last()?.offset_ms + CLOCK_STEP_MS_MIN;
    let offsets = earlier.iter().map(|stamp| stamp.offset_ms);
    let offset_ms = offsets.filter(|offset| *offset < offset_max_ms).max()?;
    let time = earlier.last()?.cluster_ms + offset_ms;
    (time >= i128::from(base.unix_ms) + CLOCK_STEP_MS_MIN).then_some(time)
}
