//! The order of tags for `keep.last`.

use std::collections::{HashMap, HashSet};

use roadstead_proto::rpc::state::Tag;

use crate::image::graph::{Graph, Tagged};

/// Returns when a tag was pushed to its first registry, in Unix milliseconds, or `None` if that is
/// unknown.
///
/// Below feature level 3, a replica's time may be that of its arrival here or at an earlier site,
/// and the row does not record which.
pub fn push_time(tag: &Tag) -> Option<u64> {
    let own = (!tag.is_replica).then_some(tag.updated_at_unix_ms);
    tag.origin_unix_ms.or(own).filter(|time| *time > 0)
}

/// Drops from `tags` the `count` newest, any that tie with one of those, and all whose push time is
/// unknown. Sorts the rest, oldest first.
pub(super) fn drop_newest(tags: &mut Vec<Tagged>, count: usize) {
    // Cluster time orders the tags that were pushed here, even if the wall clock has stepped.
    let local_ms = |tag: &Tagged| tag.arrived_at_ms.filter(|_| tag.is_local);
    tags.sort_by_key(|tag| (local_ms(tag), tag.push_time));
    let (mut latest, mut ranked) = (u64::MAX, Vec::new());
    for tag in tags.drain(..).rev() {
        let mut time = tag.push_time;
        if tag.is_local {
            latest = latest.min(time.unwrap_or(0));
            time = Some(latest);
        }
        if time.is_some() || count == 0 {
            ranked.push((time, local_ms(&tag), tag));
        }
    }
    ranked.reverse();
    ranked.sort_by_key(|(time, local_ms, _)| (*time, *local_ms));
    if let Some(&(kept, kept_ms, _)) = ranked.get(ranked.len().saturating_sub(count)) {
        // Two sites would break a tie between a local tag and a copy in opposite ways.
        ranked.retain(|&(time, local_ms, _)| {
            time < kept || time == kept && local_ms.is_some() && local_ms < kept_ms
        });
    }
    tags.extend(ranked.into_iter().map(|(.., tag)| tag));
}

/// Like [`drop_newest`], but counts images. An image is as new as its newest tag.
pub(super) fn drop_newest_images(tags: &mut Vec<Tagged>, count: usize, graph: &Graph) {
    drop_newest(tags, 0);
    // A tag of unknown push time keeps its image.
    let undated = tags.iter().filter(|tag| tag.push_time.is_none());
    let mut seen = HashSet::<&str>::from_iter(undated.map(|tag| graph.digest(tag)));
    let mut newest = Vec::from_iter(
        tags.iter()
            .rev()
            .filter(|tag| seen.insert(graph.digest(tag)))
            .cloned(),
    );
    drop_newest(&mut newest, count);
    let expired = HashSet::<&str>::from_iter(newest.iter().map(|tag| graph.digest(tag)));
    tags.retain(|tag| expired.contains(graph.digest(tag)));
}

/// Returns the tags, each with the times of the newest tag of its image.
pub(super) fn dated_by_image(tags: &[Tagged], graph: &Graph) -> Vec<Tagged> {
    let mut tags = tags.to_vec();
    drop_newest(&mut tags, 0);
    let newest = HashMap::<_, _>::from_iter(tags.iter().map(|tag| (graph.digest(tag), tag)));
    let redate = |tag: &Tagged| {
        let mut dated = newest[graph.digest(tag)].clone();
        dated.name.clone_from(&tag.name);
        dated
    };
    tags.iter().map(redate).collect()
}
