//! Image references as container runtimes read them.

use std::str::FromStr;

use roadstead_proto::{Reference as Version, RepositoryName};

use super::limits::REFERENCE_BYTES_MAX;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Reference {
    /// The repository without its host, if there is one. A Docker Hub image has both its full and
    /// its short name.
    pub(super) names: Vec<String>,
    pub(super) version: Version,
}

impl FromStr for Reference {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = |reason: &dyn std::fmt::Display| {
            format!(
                "{:?} is not an image reference: {reason}",
                format!("{text:.200}")
            )
        };
        if text.len() > REFERENCE_BYTES_MAX || text.contains(char::is_whitespace) {
            return Err(invalid(&"it has spaces or is too long"));
        }
        // The status of a pod has prefixes such as `docker-pullable://`.
        let text = text.split_once("://").map_or(text, |(_, rest)| rest);
        let (text, digest) = match text.split_once('@') {
            Some((name, digest)) => (name, Some(digest)),
            None if text.starts_with("sha256:") || text.starts_with("sha512:") => ("", Some(text)),
            None => (text, None),
        };
        let (host, rest) = match text.split_once('/') {
            Some((host, rest)) if host.contains(['.', ':']) || host == "localhost" => (host, rest),
            _ => ("docker.io", text),
        };
        let (path, tag) = rest.split_once(':').unwrap_or((rest, "latest"));
        let version = match digest {
            // A digest is the same under every name, so the name need not be valid.
            Some(digest) => Version::Digest(digest.parse().map_err(|error| invalid(&error))?),
            None => {
                path.parse::<RepositoryName>()
                    .map_err(|error| invalid(&error))?;
                Version::Tag(tag.parse().map_err(|error| invalid(&error))?)
            }
        };
        let mut names = Vec::from_iter((!path.is_empty()).then(|| path.to_owned()));
        if host.ends_with("docker.io") && !path.is_empty() && !path.contains('/') {
            names.insert(0, format!("library/{path}"));
        }
        Ok(Self { names, version })
    }
}
