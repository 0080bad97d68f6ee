//! Alternatives for manifest requests that some registries refuse.

use reqwest::{Method, Response};
use roadstead_base::runtime::mutex::lock;
use roadstead_proto::{Digest, Reference, RepositoryName};

use crate::transport::Call;
use crate::{Client, Error};

impl Client {
    /// Sends a `HEAD`, and repeats it as a `GET` if it fails. Nexus can return 404 only for `HEAD`,
    /// but Roadstead does not.
    pub(crate) async fn head_or_get(&self, head: &Call) -> Result<Response, Error> {
        match self.send(head).await {
            Err(error) if error.is_not_found() && self.has_sync() => Err(error),
            Err(error) if !error.is_outage() => {
                let mut get = head.with_method(Method::GET);
                get.headers.clone_from(&head.headers);
                self.send(&get).await
            }
            response => response,
        }
    }

    pub(crate) fn remember_tag(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        digest: &Digest,
    ) {
        if let Reference::Tag(tag) = reference {
            lock(&self.memory.resolved_tags).put((name.clone(), digest.clone()), tag.clone());
        }
    }

    /// Sends a `GET` for `reference`. If a digest is refused, as by Ollama's registry, it uses the
    /// tag that resolved to the digest. The caller must check the body against the digest.
    pub(crate) async fn get_or_by_tag(
        &self,
        mut call: Call,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Response, Error> {
        let (error, digest) = match (self.send(&call).await, reference) {
            (Err(error), Reference::Digest(digest)) if !error.is_outage() => (error, digest),
            (response, _) => return response,
        };
        let key = (name.clone(), digest.clone());
        let Some(tag) = lock(&self.memory.resolved_tags).get(&key).cloned() else {
            return Err(error);
        };
        call.url = self
            .call(Method::GET, name, &format!("manifests/{tag}"))
            .url;
        let response = match self.send(&call).await {
            // The tag is gone, which says nothing of the digest.
            Err(absent) if absent.is_not_found() => return Err(error),
            response => response?,
        };
        let served = response.headers().get("docker-content-digest");
        if served.is_some_and(|it| !it.is_empty() && it != digest.as_str()) {
            // The tag has moved.
            return Err(error);
        }
        Ok(response)
    }
}
