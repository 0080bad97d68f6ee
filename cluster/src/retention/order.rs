//! The order of tags for `keep.last`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use roadstead_proto::rpc::state::Tag;

use super::ranking::Ranking;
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
fn drop_newest_images(tags: &mut Vec<Tagged>, count: usize, graph: &Graph) {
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

/// The tags of a group, each with its version if that decides the order.
type Group = Vec<(Option<[u64; 3]>, Tagged)>;

/// Returns the selected tags that get no slot of `last`.
pub(super) fn beyond_last(ranking: &Ranking<'_>, tags: Vec<Tagged>, graph: &Graph) -> Vec<Tagged> {
    let mut series = BTreeMap::<usize, BTreeMap<String, Group>>::new();
    for tag in tags {
        // An attachment is part of its image, and takes no slot of its own.
        if !(ranking.counts_images && graph.is_referrer(&tag))
            && let Some(place) = ranking.place(&tag.name)
        {
            let groups = series.entry(place.series).or_default();
            groups
                .entry(place.group)
                .or_default()
                .push((place.version, tag));
        }
    }
    let mut beyond = Vec::new();
    for groups in series.into_values() {
        let groups = Vec::from_iter(groups.into_values());
        let displaced = displaced(ranking, &groups);
        for mut group in groups {
            let is_displaced = group.iter().any(|(_, tag)| displaced.contains(&tag.name));
            let last = if is_displaced { 0 } else { ranking.last };
            if ranking.orders_by_version {
                let versions = BTreeSet::from_iter(group.iter().map(|it| it.0));
                let highest_beyond = versions.into_iter().nth_back(last).flatten();
                group.retain(|it| it.0 <= highest_beyond);
            }
            let mut tags = Vec::from_iter(group.into_iter().map(|it| it.1));
            match (ranking.orders_by_version, ranking.counts_images) {
                (true, _) => {}
                (false, true) => drop_newest_images(&mut tags, last, graph),
                (false, false) if is_displaced => tags.retain(|it| it.push_time.is_some()),
                (false, false) => drop_newest(&mut tags, last),
            }
            beyond.extend(tags);
        }
    }
    beyond
}

/// Returns one tag of each group that `groups` leaves no slots. A group ranks like its first tag,
/// and one that ties with a kept group is kept too.
fn displaced(ranking: &Ranking<'_>, groups: &[Group]) -> HashSet<String> {
    if ranking.groups == 0 {
        return HashSet::new();
    } else if ranking.orders_by_version {
        let leaders = groups
            .iter()
            .flat_map(|group| group.iter().max_by_key(|it| it.0));
        let mut leaders = Vec::from_iter(leaders);
        leaders.sort_by_key(|it| it.0);
        let lowest_kept = leaders[leaders.len().saturating_sub(ranking.groups)].0;
        leaders.retain(|it| it.0 < lowest_kept);
        return leaders.iter().map(|it| it.1.name.clone()).collect();
    }
    let newest = |group: &Group| {
        let mut tags = Vec::from_iter(group.iter().map(|it| it.1.clone()));
        drop_newest(&mut tags, 0);
        tags.pop()
    };
    let mut leaders = Vec::from_iter(groups.iter().filter_map(newest));
    drop_newest(&mut leaders, ranking.groups);
    leaders.into_iter().map(|tag| tag.name).collect()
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
