//! Which tags compete for the slots of `last`, by `order`, `per` and `groups`.

use std::collections::{HashMap, HashSet};

use roadstead_proto::rpc::policy::{Per, RetentionRule};
use roadstead_proto::selector::TagSelector;

/// What a rule's `last` counts, and in which order.
#[derive(Debug, Clone, Copy)]
pub struct Ranking<'a> {
    /// The tags that compete.
    pub selector: TagSelector<'a>,
    /// The slots of each group.
    pub last: usize,
    /// Whether the tags of an image share a slot.
    pub counts_images: bool,
    /// Whether the highest versions win, instead of the latest pushes.
    pub orders_by_version: bool,
    /// What forms a group.
    pub per: Per,
    /// How many groups have slots, or 0 for all.
    pub groups: usize,
}

/// Where a tag competes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    /// The length of its version, if that matters. `1.20` usually follows the latest `1.20.x`, and a
    /// commit hash can look like a number, so only versions of one length compete.
    pub(super) series: usize,
    /// Empty without `per`.
    pub(super) group: String,
    /// Set if the order is by version.
    pub(super) version: Option<[u64; 3]>,
}

impl<'a> Ranking<'a> {
    pub(super) fn of(rule: &'a RetentionRule) -> Self {
        Self {
            selector: rule.selector(),
            last: rule.keep_last as usize,
            counts_images: rule.counts_images,
            orders_by_version: rule.orders_by_version,
            per: rule.per(),
            groups: rule.keep_groups as usize,
        }
    }

    /// Returns `None` if a tag is not selected, or lacks the version or group that it needs.
    pub(super) fn place(&self, tag: &str) -> Option<Place> {
        let parts = self.selector.parts(tag)?;
        let needs_version = self.orders_by_version || matches!(self.per, Per::Major | Per::Minor);
        let (numbers, series) = match needs_version {
            true => parts.version.map(|it| (it.numbers, it.length))?,
            false => ([0; 3], 0),
        };
        let group = match self.per {
            Per::Repository => String::new(),
            Per::Minor if series > 1 => format!("{}.{}", numbers[0], numbers[1]),
            Per::Major | Per::Minor => numbers[0].to_string(),
            Per::Group => parts.group?.to_owned(),
        };
        Some(Place {
            series,
            group,
            version: self.orders_by_version.then_some(numbers),
        })
    }

    /// Starts to count the rivals of a tag. Returns `None` if `last` keeps it in any case.
    pub fn rivals(self, tag: &str, pushed_unix_ms: u64) -> Option<Rivals<'a>> {
        let place = self.place(tag)?;
        let rank = place.rank(pushed_unix_ms);
        Some(Rivals {
            ranking: self,
            leaders: HashMap::from([(place.group.clone(), rank)]),
            place,
            rank,
            slots: HashSet::new(),
        })
    }
}

impl Place {
    fn rank(&self, pushed_unix_ms: u64) -> [u64; 3] {
        self.version.unwrap_or([pushed_unix_ms, 0, 0])
    }
}

/// Predicts whether `last` would keep a tag that a repository does not have.
#[derive(Debug)]
pub struct Rivals<'a> {
    ranking: Ranking<'a>,
    place: Place,
    rank: [u64; 3],
    /// What outranks the tag in its group.
    slots: HashSet<String>,
    /// The best rank in each group.
    leaders: HashMap<String, [u64; 3]>,
}

impl Rivals<'_> {
    /// Counts another tag. Returns whether the group is now full.
    pub fn add(&mut self, tag: &str, digest: &str, pushed_unix_ms: u64) -> bool {
        let place = self.ranking.place(tag);
        if let Some(place) = place.filter(|it| it.series == self.place.series) {
            let rank = place.rank(pushed_unix_ms);
            if rank > self.rank && place.group == self.place.group {
                self.slots.insert(match place.version {
                    Some(version) => format!("{version:?}"),
                    None if self.ranking.counts_images => digest.to_owned(),
                    None => tag.to_owned(),
                });
            }
            let leader = self.leaders.entry(place.group).or_default();
            *leader = rank.max(*leader);
        }
        self.slots.len() >= self.ranking.last
    }

    /// Returns whether the tag has a slot, after all other tags have been added.
    pub fn leave_a_slot(&self) -> bool {
        let own = self.leaders.get(&self.place.group);
        let ahead = self.leaders.values().filter(|rank| Some(*rank) > own);
        self.slots.len() < self.ranking.last
            && (self.ranking.groups == 0 || ahead.count() < self.ranking.groups)
    }
}
