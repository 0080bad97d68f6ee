//! Content negotiation for clients that predate Docker manifest lists.
//!
//! Every other manifest is served as it was pushed, regardless of `Accept`.

use actix_web::http::header::{ACCEPT, CONTENT_TYPE};
use actix_web::{HttpRequest, HttpResponse};
use roadstead_base::error::RegistryError;
use roadstead_proto::media_type::{DOCKER_MANIFEST, DOCKER_MANIFEST_LIST};
use roadstead_proto::{Digest, Manifest, Reference, RepositoryName};

use crate::Shared;
use crate::response::CONTENT_DIGEST;

/// Returns the digest of the Docker manifest list in `response`, if the client accepts schema 2 but
/// not lists.
pub(crate) fn unacceptable_list(request: &HttpRequest, response: &HttpResponse) -> Option<Digest> {
    let accepts = |wanted: &str| {
        let values = request
            .headers()
            .get_all(ACCEPT)
            .filter_map(|value| value.to_str().ok());
        values
            .flat_map(|value| value.split([',', ';']))
            .any(|item| item.trim() == wanted)
    };
    let headers = response.headers();
    if headers.get(CONTENT_TYPE)? != DOCKER_MANIFEST_LIST
        || !accepts(DOCKER_MANIFEST)
        || [DOCKER_MANIFEST_LIST, "application/*", "*/*"]
            .into_iter()
            .any(accepts)
    {
        return None;
    }
    headers.get(CONTENT_DIGEST)?.to_str().ok()?.parse().ok()
}

/// Returns the linux/amd64 manifest of a list, for a client that does not accept lists.
pub(crate) async fn default_platform(
    shared: &Shared,
    name: &RepositoryName,
    list: Digest,
) -> Result<Reference, RegistryError> {
    let list = Reference::Digest(list);
    let stored = shared.registry.manifest(name, &list, u64::MAX).await?;
    let manifest = Manifest::parse(&stored.body, None)?;
    let child = manifest.requirements().into_iter().find(|child| {
        child
            .platform
            .is_some_and(|it| it.os == "linux" && it.architecture == "amd64")
    });
    let child =
        child.ok_or_else(|| RegistryError::ManifestUnknown(format!("{list} for linux/amd64")))?;
    Ok(Reference::Digest(child.digest.clone()))
}
