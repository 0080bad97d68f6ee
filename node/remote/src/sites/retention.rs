//! What a site's retention would do with a tag that arrives from elsewhere.
//!
//! The sender of a bundle cannot ask the receiver's planner, so the receiver describes its rules and
//! its newest tags. In doubt, a tag counts as kept.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;

use reqwest::Method;
use roadstead_cluster::retention::Ranking;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::policy::Per;
use roadstead_proto::selector::{TagSelector, matches_any};
use serde::{Deserialize, Serialize};

use super::RETENTION;
use crate::limits::LIST_BYTES_MAX;
use crate::transport::response::{body, header};
use crate::{Client, Error};

/// The retention of one repository.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Retention {
    /// Release 0.7 sends rules with selectors under the alias, and its inventories store them there.
    #[serde(alias = "selector_rules")]
    pub rules: Vec<Rule>,
    pub immutable: Vec<Selection>,
    /// The tags that fill the slots of `last`, and at least the newest of each rule.
    pub tags: BTreeMap<String, Dated>,
    /// When the site's history of tags begins, or 0 if none of it has expired.
    pub history_unix_ms: u64,
    /// The digests of the tags that the history shows as removed by retention.
    pub removed: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    #[serde(flatten)]
    pub selection: Selection,
    /// Patterns of the tags that it always keeps.
    pub kept: Vec<String>,
    pub last: usize,
    pub counts_images: bool,
    pub keeps_aliases: bool,
    pub orders_by_version: bool,
    /// A [`Per`].
    pub per: i32,
    pub groups: usize,
    /// How long it keeps a tag after its arrival.
    pub within_ms: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    pub(crate) tags: Vec<String>,
    pub(crate) except: Vec<String>,
    pub(crate) versions: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dated {
    pub digest: String,
    pub pushed_unix_ms: u64,
}

/// Ordered by how long a tag stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// The next run would remove it.
    Removed,
    /// It has been removed. Or it would be gone by now had it arrived when it was pushed, and the
    /// history does not go back far enough to tell.
    Overdue,
    Kept,
}

impl Selection {
    pub fn of(selector: TagSelector<'_>) -> Self {
        Self {
            tags: selector.tags.to_vec(),
            except: selector.except.to_vec(),
            versions: selector.versions.to_owned(),
        }
    }

    fn selector(&self) -> TagSelector<'_> {
        TagSelector {
            tags: &self.tags,
            except: &self.except,
            versions: &self.versions,
        }
    }
}

impl Rule {
    pub fn selects(&self, tag: &str) -> bool {
        self.selection.selector().selects(tag)
    }

    /// Returns whether `last` keeps the latest pushes of the whole repository.
    pub fn keeps_newest(&self) -> bool {
        !self.orders_by_version && self.per == Per::Repository as i32
    }

    /// Returns what takes one of the slots of `last`.
    pub fn slot<'a>(&self, tag: &'a str, dated: &'a Dated) -> &'a str {
        if self.counts_images {
            &dated.digest
        } else {
            tag
        }
    }
}

impl Retention {
    /// `aliases` are the other tags that arrive with the image, and their push times.
    pub fn fate(
        &self,
        (tag, dated): (&str, &Dated),
        aliases: &[(&str, Option<u64>)],
        now_unix_ms: u64,
    ) -> Fate {
        let own = self.own_fate(tag, dated, now_unix_ms);
        let mut rules = self.rules.iter();
        if !rules.any(|it| it.selects(tag) && (it.keeps_aliases || it.counts_images)) {
            return own;
        }
        if self.tags.values().any(|it| it.digest == dated.digest) {
            return Fate::Kept;
        }
        let fates = aliases.iter().map(|(tag, time)| {
            time.map_or(Fate::Kept, |pushed_unix_ms| {
                let alias = Dated {
                    pushed_unix_ms,
                    ..dated.clone()
                };
                self.own_fate(tag, &alias, now_unix_ms)
            })
        });
        fates.fold(own, Fate::max)
    }

    /// Returns the fate of a tag from a cache, which only a rule with an age can remove.
    pub fn fate_of_cached(&self, tag: &str, dated: &Dated, now_unix_ms: u64) -> Fate {
        match self.fate((tag, dated), &[], now_unix_ms) {
            Fate::Removed => Fate::Kept,
            fate => fate,
        }
    }

    fn own_fate(&self, tag: &str, dated: &Dated, now_unix_ms: u64) -> Fate {
        if self.immutable.iter().any(|it| it.selector().selects(tag)) {
            return Fate::Kept;
        }
        let age_ms = now_unix_ms.saturating_sub(dated.pushed_unix_ms);
        let may_have_left = dated.pushed_unix_ms < self.history_unix_ms
            || self.removed.get(tag) == Some(&dated.digest);
        let under = |rule: &Rule| {
            if matches_any(&rule.kept, tag)
                || age_ms < rule.within_ms
                || self.has_slot(rule, tag, dated)
            {
                Fate::Kept
            } else if rule.within_ms == 0 {
                Fate::Removed
            } else if may_have_left {
                Fate::Overdue
            } else {
                Fate::Kept
            }
        };
        let selecting = self.rules.iter().filter(|it| it.selects(tag));
        selecting.map(under).max().unwrap_or(Fate::Kept)
    }

    fn has_slot(&self, rule: &Rule, tag: &str, dated: &Dated) -> bool {
        let Ok(per) = Per::try_from(rule.per) else {
            return true;
        };
        let ranking = Ranking {
            selector: rule.selection.selector(),
            last: rule.last,
            counts_images: rule.counts_images,
            orders_by_version: rule.orders_by_version,
            per,
            groups: rule.groups,
        };
        let Some(mut rivals) = ranking.rivals(tag, dated.pushed_unix_ms) else {
            return true;
        };
        let mut others = self.tags.iter().filter(|(_, other)| {
            !rule.keeps_newest() || other.pushed_unix_ms > dated.pushed_unix_ms
        });
        !others.any(|(tag, other)| rivals.add(tag, &other.digest, other.pushed_unix_ms))
            && rivals.leave_a_slot()
    }
}

impl Client {
    /// Has no rules if the registry does not answer, as for a client that may not push.
    #[boxed]
    pub async fn retention(&self, name: &RepositoryName) -> Result<Retention, Error> {
        let mut call = self
            .call(Method::PUT, name, "tags/list")
            .with_method(Method::GET);
        call.url.set_query(Some("n=1"));
        call.headers.push((RETENTION, "true".to_owned()));
        match self.send(&call).await {
            Ok(response) if header(&response, RETENTION).is_some() => {
                let document = body(response, LIST_BYTES_MAX).await?;
                serde_json::from_slice(&document).map_err(Error::invalid)
            }
            Err(error) if error.is_transient() => Err(error),
            _ => Ok(Retention::default()),
        }
    }
}
