//! Image references as container runtimes read them.

use std::str::FromStr;

use roadstead_proto::{Digest, RepositoryName, Tag};

use super::limits::REFERENCE_BYTES_MAX;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reference {
    /// The name does not matter, because a digest is the same under every name.
    Digest(Digest),
    /// The repository without its host. A Docker Hub image has both its short and its full name.
    Tag(Vec<String>, Tag),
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
        if let Some((_, digest)) = text.split_once('@') {
            return digest
                .parse()
                .map(Self::Digest)
                .map_err(|error| invalid(&error));
        } else if text.starts_with("sha256:") || text.starts_with("sha512:") {
            return text
                .parse()
                .map(Self::Digest)
                .map_err(|error| invalid(&error));
        }
        let (host, rest) = match text.split_once('/') {
            Some((host, rest)) if host.contains(['.', ':']) || host == "localhost" => (host, rest),
            _ => ("docker.io", text),
        };
        let (path, tag) = rest.split_once(':').unwrap_or((rest, "latest"));
        path.parse::<RepositoryName>()
            .map_err(|error| invalid(&error))?;
        let mut names = vec![path.to_owned()];
        if host.ends_with("docker.io") && !path.contains('/') {
            names.insert(0, format!("library/{path}"));
        }
        Ok(Self::Tag(
            names,
            tag.parse().map_err(|error| invalid(&error))?,
        ))
    }
}
