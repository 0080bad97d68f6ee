//! The routing table. Repository names contain slashes, so paths are matched from the end.

use roadstead_base::error::RegistryError;
use roadstead_base::telemetry::metrics::Handler;
use roadstead_proto::{Digest, Reference, RepositoryName, UploadId};
use roadstead_registry::limits::QUOTED_PATH_MAX;
use roadstead_remote::sites::sync;
use roadstead_remote::sites::sync::Topic;

use crate::Shared;
use crate::limits::QUOTED_MAX;

/// The endpoint that a path addresses, with its parsed parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Endpoint {
    /// `/`: reports that the node responds.
    Alive,
    /// `/livez`: the liveness probe.
    Live,
    /// `/readyz`: the readiness probe.
    Ready,
    /// end-1.
    Base,
    /// The built-in token service.
    Token,
    /// The list of repositories.
    Catalog,
    /// end-2 and end-10.
    Blob(RepositoryName, Digest),
    /// end-3, end-7 and end-9.
    Manifest(RepositoryName, Reference),
    /// end-4 and end-11.
    Uploads(RepositoryName),
    /// end-5, end-6, end-13 and end-14.
    Upload(RepositoryName, UploadId),
    /// end-8.
    Tags(RepositoryName),
    /// end-12.
    Referrers(RepositoryName, Digest),
    /// The names that have changed, for replication.
    Changes,
    /// The exchange between the two sites of a pair.
    Pair,
    /// A question of replication about a repository.
    Sync(RepositoryName, Topic),
    /// The web UI, with the path after `ui`.
    Ui(String),
    /// The JSON API, with the path after `api/v1/`.
    Api(String),
    /// The report of an in-use source. It works without the rest of the JSON API.
    InUse(String),
    /// A request of a scanner, with the path after `api/v1/scanner/`. It also works on its own.
    Scanner(String),
}

impl Endpoint {
    /// Parses a decoded path after stripping `prefix` (`/` or `/…/`).
    ///
    /// # Errors
    /// Returns [`RegistryError::PathUnknown`], or the error for an invalid name, tag, digest or
    /// upload ID.
    pub(crate) fn parse(path: &str, prefix: &str) -> Result<Self, RegistryError> {
        match path {
            "/" => return Ok(Self::Alive),
            "/livez" => return Ok(Self::Live),
            "/readyz" => return Ok(Self::Ready),
            _ => {}
        }
        let unknown = || RegistryError::PathUnknown(path.chars().take(QUOTED_PATH_MAX).collect());
        let below = path.strip_prefix(prefix).ok_or_else(unknown)?;
        match below {
            "" => return Ok(Self::Alive),
            "v2" | "v2/" => return Ok(Self::Base),
            "v2/token" => return Ok(Self::Token),
            "v2/_catalog" => return Ok(Self::Catalog),
            _ => {}
        }
        if let Some(page) = below
            .strip_prefix("ui")
            .filter(|it| it.is_empty() || it.starts_with('/'))
        {
            return Ok(Self::Ui(page.to_owned()));
        }
        if let Some(operation) = below.strip_prefix("api/v1/scanner/") {
            return Ok(Self::Scanner(operation.to_owned()));
        }
        if let Some(source) = below.strip_prefix("api/v1/in-use/") {
            return Ok(Self::InUse(source.to_owned()));
        }
        if let Some(operation) = below.strip_prefix("api/v1/") {
            return Ok(Self::Api(operation.to_owned()));
        }
        let rest = below.strip_prefix("v2/").ok_or_else(unknown)?;
        // Distribution serves a collection both with and without the trailing slash.
        let (head, last) = rest
            .trim_end_matches('/')
            .rsplit_once('/')
            .ok_or_else(unknown)?;
        if let Some(name) = head.strip_suffix("/blobs").filter(|_| last == "uploads") {
            return Ok(Self::Uploads(name.parse()?));
        }
        if let Some(name) = head.strip_suffix("/tags").filter(|_| last == "list") {
            return Ok(Self::Tags(name.parse()?));
        }
        if rest.ends_with('/') {
            return Err(unknown());
        }
        if head == sync::PATH && last == "changes" {
            return Ok(Self::Changes);
        } else if head == sync::PATH && last == "pair" {
            return Ok(Self::Pair);
        }
        if let Some(name) = head
            .strip_suffix(sync::PATH)
            .and_then(|it| it.strip_suffix('/'))
        {
            let topic = Topic::ALL.into_iter().find(|it| it.as_str() == last);
            return Ok(Self::Sync(name.parse()?, topic.ok_or_else(unknown)?));
        }
        if last == "list" && head == "tags" || last == "uploads" && head == "blobs" {
            return Ok(Self::Tags("".parse()?));
        }
        if let Some(name) = head.strip_suffix("/blobs/uploads") {
            let id = last.parse();
            let id = id
                .map_err(|_| RegistryError::UploadUnknown(last.chars().take(QUOTED_MAX).collect()));
            return Ok(Self::Upload(name.parse()?, id?));
        }
        if let Some(name) = head.strip_suffix("/blobs") {
            return Ok(Self::Blob(name.parse()?, last.parse()?));
        }
        if let Some(name) = head.strip_suffix("/manifests") {
            let reference = last.parse().map_err(RegistryError::reference)?;
            return Ok(Self::Manifest(name.parse()?, reference));
        }
        if let Some(name) = head.strip_suffix("/referrers") {
            return Ok(Self::Referrers(name.parse()?, last.parse()?));
        }
        Err(unknown())
    }

    /// Returns the methods that the endpoint supports, formatted for the `Allow` header.
    pub(crate) fn allowed(&self, shared: &Shared) -> &'static str {
        match self {
            Self::Alive | Self::Live | Self::Ready | Self::Base => "GET, HEAD",
            Self::Catalog | Self::Tags(_) | Self::Referrers(..) => "GET, HEAD",
            Self::Changes | Self::Sync(..) => "GET",
            Self::Blob(..) => "GET, HEAD, DELETE",
            Self::Manifest(..) => "GET, HEAD, PUT, DELETE",
            Self::Uploads(_) | Self::Pair => "POST",
            Self::Token => "GET, POST",
            Self::Ui(_) => "GET, HEAD, POST",
            Self::Api(path) => shared
                .frontend
                .as_ref()
                .map_or("", |frontend| frontend.allowed(path)),
            Self::InUse(_) => "PUT",
            Self::Scanner(_) => "GET, POST, PUT",
            Self::Upload(..) => "GET, HEAD, PATCH, PUT, DELETE",
        }
    }

    /// Returns the methods that remain allowed, if `error` rules some of them out.
    pub(crate) fn allowed_after(&self, shared: &Shared, error: &RegistryError) -> Option<String> {
        let is_left = |method: &&str| match error {
            RegistryError::ReadOnly | RegistryError::CacheReadOnly => {
                matches!(*method, "GET" | "HEAD")
            }
            _ => *method != "DELETE",
        };
        match error {
            RegistryError::ReadOnly
            | RegistryError::CacheReadOnly
            | RegistryError::DeleteDisabled
            | RegistryError::StillReferenced { .. } => {
                let left = self.allowed(shared).split(", ").filter(is_left);
                Some(left.collect::<Vec<_>>().join(", "))
            }
            _ => None,
        }
    }

    /// Returns the handler label for metrics.
    pub(crate) fn handler(&self) -> Handler {
        match self {
            Self::Alive | Self::Live | Self::Ready | Self::Token => Handler::Other,
            Self::Ui(_) | Self::Api(_) | Self::InUse(_) => Handler::Other,
            Self::Scanner(_) | Self::Changes | Self::Pair | Self::Sync(..) => Handler::Other,
            Self::Base => Handler::Base,
            Self::Catalog => Handler::Catalog,
            Self::Blob(..) => Handler::Blob,
            Self::Manifest(..) => Handler::Manifest,
            Self::Uploads(_) => Handler::BlobUpload,
            Self::Upload(..) => Handler::BlobUploadChunk,
            Self::Tags(_) => Handler::Tags,
            Self::Referrers(..) => Handler::Referrers,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    const ID: &str = "0b9a1c58-3a3e-4b9f-9a52-6f6f0e3f5e11";

    fn name() -> RepositoryName {
        "a/b".parse().unwrap()
    }

    #[test]
    fn paths_are_matched_from_their_end() {
        let digest: Digest = DIGEST.parse().unwrap();
        for (path, expected) in [
            ("/".to_owned(), Endpoint::Alive),
            ("/livez".to_owned(), Endpoint::Live),
            ("/v2".to_owned(), Endpoint::Base),
            ("/v2/".to_owned(), Endpoint::Base),
            ("/v2/_catalog".to_owned(), Endpoint::Catalog),
            ("/v2/a/b/tags/list".to_owned(), Endpoint::Tags(name())),
            (
                "/v2/a/b/blobs/uploads/".to_owned(),
                Endpoint::Uploads(name()),
            ),
            (
                "/v2/a/b/blobs/uploads".to_owned(),
                Endpoint::Uploads(name()),
            ),
            (
                format!("/v2/a/b/blobs/{DIGEST}"),
                Endpoint::Blob(name(), digest.clone()),
            ),
            (
                format!("/v2/a/b/blobs/uploads/{ID}"),
                Endpoint::Upload(name(), ID.parse().unwrap()),
            ),
            (
                format!("/v2/a/b/referrers/{DIGEST}"),
                Endpoint::Referrers(name(), digest.clone()),
            ),
            (
                format!("/v2/a/b/manifests/{DIGEST}"),
                Endpoint::Manifest(name(), Reference::Digest(digest)),
            ),
            (
                "/v2/tags/list/manifests/list".to_owned(),
                Endpoint::Manifest(
                    "tags/list".parse().unwrap(),
                    Reference::Tag("list".parse().unwrap()),
                ),
            ),
        ] {
            assert_eq!(
                Endpoint::parse(&path, "/").expect(&path),
                expected,
                "{path}"
            );
        }
    }

    #[test]
    fn strips_the_path_prefix() {
        assert_eq!(
            Endpoint::parse("/x/y/v2/", "/x/y/").unwrap(),
            Endpoint::Base
        );
        assert!(Endpoint::parse("/v2/", "/x/y/").is_err());
        assert_eq!(
            Endpoint::parse("/readyz", "/x/y/").unwrap(),
            Endpoint::Ready
        );
    }

    #[test]
    fn rejects_invalid_paths() {
        for path in [
            "",
            "/v1/",
            "/v2/a",
            "/v2/a/b",
            "/v2//tags/list",
            "/v2/A/tags/list",
            "/v2/tags/list",
            "/v2/blobs/uploads/",
            "/v2/a/blobs/sha256:x",
            "/v2/a/manifests/",
            "/v2/a/manifests/-x",
            "/v2/a/blobs/uploads/x",
            "/v2/a/../b/tags/list",
            "/v3/",
        ] {
            assert!(Endpoint::parse(path, "/").is_err(), "{path}");
        }
    }
}
