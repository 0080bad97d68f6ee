//! Copies the primary's descriptions. Each waits until its repository has arrived.
//!
//! A removal is a queued change, so a primary that lacks a description never takes it from the follower.

use std::collections::BTreeSet;

use bytes::Bytes;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::content::description;
use roadstead_cluster::metadata::{Fault, View, pair};
use roadstead_proto::rpc::metadata::SetDescription;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::sites::{Pair, SiteRequest, SiteResponse};
use roadstead_registry::audit::acting_as;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::Sites;
use crate::exchange::{Failure, is_following};
use crate::limits::{DESCRIPTION_INTERVAL, DESCRIPTIONS_PER_MESSAGE};

/// The repositories whose description differed at the last comparison.
#[derive(Debug, Default)]
pub(crate) struct Wanted {
    /// The primary's term and version at that comparison, and its time.
    compared: Option<((u64, u64), Instant)>,
    repositories: BTreeSet<String>,
}

fn hash(text: &str) -> Bytes {
    Bytes::copy_from_slice(&Sha256::digest(text))
}

pub(crate) fn answer(
    view: &dyn View,
    request: &SiteRequest,
    response: &mut SiteResponse,
) -> Result<(), Fault> {
    if request.wants_description_hashes {
        description::for_all(view, |name, text| {
            response.description_hashes.insert(name, hash(text));
        })?;
    }
    for name in request
        .wanted_descriptions
        .iter()
        .take(DESCRIPTIONS_PER_MESSAGE)
    {
        if let Some(found) = description::get(view, name)?.filter(|it| !it.text.is_empty()) {
            response.descriptions.insert(name.clone(), found.text);
        }
    }
    Ok(())
}

impl Sites {
    /// Does nothing unless this site follows. `pair` is the result of an exchange.
    pub(crate) async fn follow_descriptions(&self, pair: &Pair) -> Result<(), Failure> {
        let mut wanted = self.descriptions.lock().await;
        if !is_following(pair) {
            return Ok(());
        }
        let version = (pair::other(pair).term, pair::other(pair).described);
        let is_current =
            |(known, at): (_, Instant)| known == version && at.elapsed() < DESCRIPTION_INTERVAL;
        if !wanted.compared.is_some_and(is_current) {
            wanted.repositories = self.differing_descriptions().await?;
            wanted.compared = Some((version, Instant::now()));
        }
        let present = self.metadata.read_local(|view| {
            let mut present = Vec::new();
            for name in &wanted.repositories {
                present.extend(description::get(view, name)?.map(|_| name.clone()));
            }
            Ok(present)
        });
        for names in present
            .map_err(Failure::local)?
            .chunks(DESCRIPTIONS_PER_MESSAGE)
        {
            let request = SiteRequest {
                wanted_descriptions: names.to_vec(),
                ..SiteRequest::default()
            };
            for (repository, text) in self.ask_primary(request).await?.descriptions {
                let set = Action::SetDescription(SetDescription {
                    repository,
                    text,
                    expected_version: None,
                });
                // It is refused only if the repository has just been deleted.
                let proposed = acting_as(pair::USER).scope(self.metadata.propose(set));
                Box::pin(proposed).await.map_err(Failure::local)?;
            }
            wanted.repositories.retain(|it| !names.contains(it));
        }
        Ok(())
    }

    async fn ask_primary(&self, request: SiteRequest) -> Result<SiteResponse, Failure> {
        let (pair, response) = Box::pin(self.send(request)).await?;
        let has_changed = || Failure::Local("the primary has changed".to_owned());
        is_following(&pair)
            .then_some(response)
            .ok_or_else(has_changed)
    }

    async fn differing_descriptions(&self) -> Result<BTreeSet<String>, Failure> {
        let request = SiteRequest {
            wants_description_hashes: true,
            ..SiteRequest::default()
        };
        let mut theirs = self.ask_primary(request).await?.description_hashes;
        let metadata = self.metadata.clone();
        let compare = move |view: &dyn View| {
            description::for_all(view, |name, text| {
                if theirs.get(&name) == Some(&hash(text)) {
                    theirs.remove(&name);
                }
            })?;
            Ok(BTreeSet::from_iter(theirs.into_keys()))
        };
        let compared = spawn_blocking(move || metadata.read_local(compare)).await;
        compared.map_err(Failure::local)?.map_err(Failure::local)
    }
}
