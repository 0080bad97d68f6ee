//! Sums up requests in bounded memory, and divides the sums into commands.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use roadstead_cluster::metadata::policies::traffic;
use roadstead_proto::rpc::state::record_traffic::Repository;
use roadstead_proto::rpc::state::{AccountTraffic, TrafficCounts};

use crate::limits::{METER_ITEMS_PER_COMMAND, METER_KEYS_MAX};

/// What one request adds.
#[derive(Debug)]
pub struct Use<'a> {
    pub repository: &'a str,
    pub account: &'a str,
    pub counts: TrafficCounts,
    /// The manifest, if `counts` has a pull.
    pub served: Option<Served<'a>>,
}

#[derive(Debug, Clone, Copy)]
pub struct Served<'a> {
    pub digest: &'a str,
    pub is_by_tag: bool,
}

#[derive(Debug)]
struct Sum {
    counts: TrafficCounts,
    /// Whether the manifest is requested in the course of another's pull.
    is_part: bool,
}

#[derive(Debug, Default)]
#[repr(align(128))]
pub(super) struct Tally {
    /// Each key has a repository, an account and any digest, with zero bytes between them. A digest
    /// that the client has named itself follows an `@`.
    sums: HashMap<String, Sum, RandomState>,
    /// Saves an allocation for each request.
    key: String,
    dropped: u64,
}

impl Tally {
    /// `is_part` is asked only once for each key.
    pub(super) fn add(&mut self, used: &Use<'_>, is_part: impl FnOnce(&str) -> bool) {
        self.key.clear();
        self.key.extend([used.repository, "\0", used.account, "\0"]);
        let without_digest = self.key.len();
        if let Some(Served { digest, is_by_tag }) = used.served {
            self.key.extend([if is_by_tag { "" } else { "@" }, digest]);
        }
        if let Some(sum) = self.sums.get_mut(&self.key) {
            return traffic::add(&mut sum.counts, &used.counts);
        }
        let mut sum = Sum {
            counts: used.counts,
            is_part: (used.served).is_some_and(|it| !it.is_by_tag && is_part(it.digest)),
        };
        // The counts of images give way first.
        if self.sums.len() >= METER_KEYS_MAX / 2 {
            self.key.truncate(without_digest);
            (sum.counts, sum.is_part) = (sum.settled(), false);
            if let Some(known) = self.sums.get_mut(&self.key) {
                return traffic::add(&mut known.counts, &sum.counts);
            }
        }
        if self.sums.len() < METER_KEYS_MAX {
            self.sums.insert(self.key.clone(), sum);
        } else {
            self.dropped += 1;
        }
    }
}

impl Sum {
    fn settled(&self) -> TrafficCounts {
        let pulls = if self.is_part { 0 } else { self.counts.pulls };
        TrafficCounts {
            pulls,
            ..self.counts
        }
    }
}

/// Returns the content of each command.
pub(super) fn batches(tallies: Vec<Tally>) -> Vec<Vec<Repository>> {
    let requests: u64 = tallies.iter().map(|it| it.dropped).sum();
    if requests > 0 {
        tracing::warn!(
            requests,
            "too many repositories and accounts to count all usage"
        );
    }
    let mut sums = Vec::from_iter(tallies.into_iter().flat_map(|it| it.sums));
    sums.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    sums.chunks(METER_ITEMS_PER_COMMAND).map(batch).collect()
}

fn batch(sums: &[(String, Sum)]) -> Vec<Repository> {
    let mut repositories: Vec<Repository> = Vec::new();
    for (key, sum) in sums {
        let (name, rest) = key.split_once('\0').unwrap_or_default();
        let (account, digest) = rest.rsplit_once('\0').unwrap_or_default();
        let known = repositories.pop_if(|it| it.name == name);
        let mut repository = known.unwrap_or_else(|| Repository {
            name: name.to_owned(),
            ..Repository::default()
        });
        let mut counts = sum.settled();
        if counts.pulls > 0 && !digest.is_empty() {
            let digest = digest.trim_start_matches('@').to_owned();
            *repository.image_pulls.entry(digest).or_default() += counts.pulls;
        }
        if let Some(known) = repository.accounts.pop_if(|it| it.account == account) {
            traffic::add(&mut counts, &known.counts.unwrap_or_default());
        }
        let (account, counts) = (account.to_owned(), Some(counts));
        repository.accounts.push(AccountTraffic { account, counts });
        repositories.push(repository);
    }
    repositories
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_images_lose_their_own_counts_but_no_totals() {
        let (mut tally, requests) = (Tally::default(), 3 * METER_KEYS_MAX as u64);
        for number in 0..requests {
            let used = Use {
                repository: "a",
                account: "u",
                counts: TrafficCounts {
                    pulls: 1,
                    ..TrafficCounts::default()
                },
                served: Some(Served {
                    digest: &number.to_string(),
                    is_by_tag: false,
                }),
            };
            tally.add(&used, |_| number % 2 == 0);
        }
        assert_eq!(tally.sums.len(), METER_KEYS_MAX / 2 + 1);
        let repositories = batches(vec![tally]).concat();
        let accounts = repositories.iter().flat_map(|it| &it.accounts);
        let pulls: u64 = accounts.map(|it| it.counts.unwrap().pulls).sum();
        assert_eq!(pulls, requests / 2);
    }
}
