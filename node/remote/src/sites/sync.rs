//! The extension of the registry API with which Roadstead sites compare their content.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::atomic::Ordering;

use reqwest::Method;
use roadstead_proto::{Algorithm, Digest, Reference, RepositoryName};
use serde::de::DeserializeOwned;

use super::listing::{Changes, Listing};
use crate::limits::{LIST_BYTES_MAX, REQUESTS_TO_OTHERS_MAX, REQUESTS_TO_ROADSTEAD_MAX};
use crate::transport::Call;
use crate::transport::response::{body, header};
use crate::{Client, Error};

/// The path of the extension, below `/v2/` or below a repository.
pub const PATH: &str = "_roadstead/sync";

/// In the response to `/v2/`, tells replication that the site has the extension. Its value is the
/// site's [`fingerprint`].
pub const HEADER: &str = "roadstead-sync";

/// Identifies a registry to those who know its cluster ID.
pub fn fingerprint(cluster_id: &str) -> String {
    Algorithm::Sha256.digest(cluster_id.as_bytes()).to_string()
}

/// Names in the query of one request, which proxies commonly limit to 8 KiB.
pub const NAMES_MAX: usize = 48;

/// The largest blob that is held in memory, and sent in one request.
pub const SMALL_BLOB_BYTES: u64 = 256 << 10;

/// What can be asked about a repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    /// A [`Listing`], after the page `last` or for each `name`.
    Listing,
    /// Which of the named blobs must be uploaded?
    Missing,
    /// Which of the named manifests cannot be pulled? Only a pusher may ask.
    Suspects,
    /// What would retention remove now?
    Expiring,
}

impl Topic {
    pub const ALL: [Self; 4] = [Self::Listing, Self::Missing, Self::Suspects, Self::Expiring];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Listing => "listing",
            Self::Missing => "missing",
            Self::Suspects => "suspects",
            Self::Expiring => "expiring",
        }
    }
}

impl Client {
    /// Whether the registry had the extension when [`Self::recognize`] was last called.
    pub fn has_sync(&self) -> bool {
        self.memory.has_sync.load(Ordering::Relaxed)
    }

    /// Returns the registry's [`fingerprint`], if it has the extension.
    #[boxed]
    pub async fn identify(&self) -> Result<Option<String>, Error> {
        Ok(header(&self.ping(None).await?, HEADER).map(str::to_owned))
    }

    /// Finds out whether the registry has the extension, and admits as many requests as suit it.
    #[boxed]
    pub async fn recognize(&self) -> Result<bool, Error> {
        if !self.has_sync() {
            let has_sync = self.identify().await?.is_some();
            self.memory.has_sync.store(has_sync, Ordering::Relaxed);
        }
        self.memory.window.resize(match self.has_sync() {
            true => REQUESTS_TO_ROADSTEAD_MAX,
            false => REQUESTS_TO_OTHERS_MAX,
        });
        Ok(self.has_sync())
    }

    /// Returns `None` if the registry does not answer, as for a cache or a forbidden repository.
    async fn answer<T: DeserializeOwned>(&self, call: &Call) -> Result<Option<T>, Error> {
        if !self.has_sync() {
            return Ok(None);
        }
        match self.send(call).await {
            Ok(response) => {
                let document = body(response, LIST_BYTES_MAX).await?;
                serde_json::from_slice(&document).map_err(Error::invalid)
            }
            Err(error) if error.is_denied() => Ok(None),
            // The site has been replaced, or a proxy in front of it does not pass on this path.
            Err(error) if error.has_status(&[400, 404]) => {
                self.memory.has_sync.store(false, Ordering::Relaxed);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn topic_call(&self, name: &RepositoryName, topic: Topic, names: &[impl Display]) -> Call {
        let scope = match topic {
            Topic::Listing | Topic::Expiring => Method::GET,
            Topic::Missing | Topic::Suspects => Method::PUT,
        };
        let call = self.call(scope, name, &format!("{PATH}/{}", topic.as_str()));
        let mut call = call.with_method(Method::GET);
        for name in names {
            let mut query = call.url.query_pairs_mut();
            query.append_pair("name", &name.to_string());
        }
        call
    }

    #[boxed]
    pub async fn changes(&self, since: Option<&str>) -> Result<Option<Changes>, Error> {
        let (path, scope) = (format!("{PATH}/changes"), "registry:catalog:*");
        let mut call = self.call_with_scope(Method::GET, &path, scope.to_owned());
        let since = since.map(|it| ("since", it));
        call.url.query_pairs_mut().extend_pairs(since);
        self.answer(&call).await
    }

    /// Lists the images to which `names` lead, or without any the page after `last`.
    #[boxed]
    pub async fn listing(
        &self,
        name: &RepositoryName,
        names: &[Reference],
        last: Option<&str>,
    ) -> Result<Option<Listing>, Error> {
        let mut call = self.topic_call(name, Topic::Listing, names);
        let last = last.map(|it| ("last", it));
        call.url.query_pairs_mut().extend_pairs(last);
        self.answer(&call).await
    }

    /// Asks [`Topic::Missing`] or [`Topic::Suspects`].
    #[boxed]
    pub async fn select(
        &self,
        name: &RepositoryName,
        topic: Topic,
        digests: &[Digest],
    ) -> Result<Option<Vec<Digest>>, Error> {
        self.answer(&self.topic_call(name, topic, digests)).await
    }

    #[boxed]
    pub async fn expiring(&self, name: &RepositoryName) -> Result<BTreeSet<Reference>, Error> {
        let call = self.topic_call(name, Topic::Expiring, &[""; 0]);
        Ok(self.answer(&call).await?.unwrap_or_default())
    }
}
