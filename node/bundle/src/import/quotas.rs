//! Shares the free space of the receiver's quotas among the images of an import, before any upload.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_base::error::QUOTA_EXCEEDED;
use roadstead_base::format::size;
use roadstead_proto::{Algorithm, Digest, RepositoryName};
use roadstead_remote::Client;
use roadstead_remote::sites::Question;

use crate::limits::LOOKUPS_MAX;
use crate::{Error, unthrottled};

/// Returns the free bytes of each quota that would count a blob, by its prefix.
async fn free(
    client: &Client,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<BTreeMap<String, u64>, Error> {
    let answer = unthrottled(|| client.ask_gate(Question::Quotas, name, digest)).await?;
    let answer = answer.and_then(|it| serde_json::from_str(&it).ok());
    Ok(answer.unwrap_or_default())
}

/// Returns whether a repository has a quota whose figures the caller may see.
pub(crate) async fn apply(client: &Client, name: &RepositoryName) -> Result<bool, Error> {
    let unknown = Algorithm::Sha256.digest(uuid::Uuid::new_v4().as_bytes());
    Ok(!free(client, name, &unknown).await?.is_empty())
}

type SizedBlobs<'a> = Vec<(&'a Digest, u64)>;

/// By prefix, the free bytes of a quota and the blobs that one image would add to it.
pub(crate) struct Demand<'a>(BTreeMap<String, (u64, SizedBlobs<'a>)>);

impl<'a> Demand<'a> {
    pub(crate) async fn of(
        client: &Client,
        name: &RepositoryName,
        blobs: SizedBlobs<'a>,
    ) -> Result<Self, Error> {
        let ask = |blob: (&'a Digest, u64)| async move {
            Ok::<_, Error>((blob, free(client, name, blob.0).await?))
        };
        let mut answers = stream::iter(blobs).map(ask).buffered(LOOKUPS_MAX);
        let mut demand = Self(BTreeMap::new());
        while let Some((blob, quotas)) = answers.try_next().await? {
            for (prefix, free) in quotas {
                demand
                    .0
                    .entry(prefix)
                    .or_insert((free, Vec::new()))
                    .1
                    .push(blob);
            }
        }
        Ok(demand)
    }
}

/// By prefix, the bytes and the blobs of the images that were admitted so far.
#[derive(Default)]
pub(crate) struct Ledger<'a>(HashMap<String, (u64, HashSet<&'a Digest>)>);

impl<'a> Ledger<'a> {
    pub(crate) fn admit(&mut self, demand: Demand<'a>) -> Result<(), String> {
        let mut additions = Vec::new();
        for (prefix, (free, mut blobs)) in demand.0 {
            let (taken, counted) = self.0.entry(prefix.clone()).or_default();
            blobs.retain(|(digest, _)| !counted.contains(digest));
            let bytes = blobs.iter().fold(0, |sum, it| it.1.saturating_add(sum));
            let left = free.saturating_sub(*taken);
            if bytes > left {
                let after = if *taken > 0 {
                    " after the newer images"
                } else {
                    ""
                };
                return Err(format!(
                    "{QUOTA_EXCEEDED}{prefix}`: it needs {}, and {} are free{after}",
                    size(bytes),
                    size(left)
                ));
            }
            additions.push((prefix, bytes, blobs));
        }
        for (prefix, bytes, blobs) in additions {
            let (taken, counted) = self.0.entry(prefix).or_default();
            *taken += bytes;
            counted.extend(blobs.into_iter().map(|it| it.0));
        }
        Ok(())
    }
}
