//! The header with which replicating sites order their pushes of a tag.

use actix_web::HttpRequest;
use roadstead_proto::{Reference, RepositoryName};

use crate::error::RegistryError;
use crate::http::Shared;
use crate::registry::Provenance;
use crate::remote::TAG_TIME;

pub(super) fn provenance(request: &HttpRequest) -> Result<Provenance, RegistryError> {
    let Some(value) = request.headers().get(TAG_TIME) else {
        return Ok(Provenance::Client);
    };
    match value.to_str().map(str::parse) {
        Ok(Ok(tag_time)) => Ok(Provenance::Replica { tag_time }),
        _ => Err(RegistryError::ManifestForbidden(format!(
            "{TAG_TIME} must be a Unix time in milliseconds"
        ))),
    }
}

/// The header for a `HEAD` that requests it and has resolved a tag to `digest`.
pub(super) fn header(
    shared: &Shared,
    request: &HttpRequest,
    name: &RepositoryName,
    reference: &Reference,
    digest: &str,
) -> Result<Option<(&'static str, u64)>, RegistryError> {
    match reference {
        Reference::Tag(tag) if request.headers().contains_key(TAG_TIME) => {
            let time = shared.registry.tag_time(name, tag, digest)?;
            Ok(time.map(|time| (TAG_TIME, time)))
        }
        _ => Ok(None),
    }
}
