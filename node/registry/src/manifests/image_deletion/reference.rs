//! Image references as operators write them, in which a digest may be shortened.

use roadstead_cluster::boxed;
use std::fmt;
use std::str::FromStr;

use roadstead_base::error::{OperationError, RegistryError};
use roadstead_cluster::metadata::content::digests;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Metadata, read};
use roadstead_proto::{Digest, RepositoryName, Tag};

use super::limits::DIGITS_MIN;

/// A digest or its first digits, with or without the algorithm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShortDigest(String);

impl FromStr for ShortDigest {
    type Err = OperationError;

    fn from_str(text: &str) -> Result<Self, OperationError> {
        let (algorithm, hex) = text.split_once(':').unwrap_or(("sha256", text));
        let is_start = matches!(algorithm, "sha256" | "sha512")
            && (DIGITS_MIN..=64).contains(&hex.len())
            && hex
                .bytes()
                .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        match text.parse::<Digest>() {
            Err(error) if !is_start => Err(OperationError::Invalid(format!(
                "{error}; a shortened digest needs at least {DIGITS_MIN} hexadecimal digits"
            ))),
            _ => Ok(Self(text.to_owned())),
        }
    }
}

impl fmt::Display for ShortDigest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl ShortDigest {
    /// Returns the only digest that `search` finds for the first characters. A full digest is
    /// returned without a search. `place` names what is searched, for the error.
    pub async fn expand(
        &self,
        metadata: &Metadata,
        search: impl Fn(&dyn View, &str) -> Result<Vec<String>, Fault>,
        place: &str,
    ) -> Result<String, OperationError> {
        if self.0.parse::<Digest>().is_ok() {
            return Ok(self.0.clone());
        }
        let query = |view: &dyn View| {
            if self.0.contains(':') {
                return search(view, &self.0);
            }
            let [a, b] =
                ["sha256", "sha512"].map(|algorithm| search(view, &format!("{algorithm}:{self}")));
            Ok([a?, b?].concat())
        };
        match metadata.read(query).await?.as_slice() {
            [digest] => Ok(digest.clone()),
            [] => Err(OperationError::NotFound(format!(
                "no digest in {place} begins with {self}"
            ))),
            _ => Err(OperationError::Invalid(format!(
                "several digests in {place} begin with {self}; specify more digits"
            ))),
        }
    }

    /// Expands it to the digest of a manifest in a repository.
    #[boxed]
    pub async fn in_repository(
        &self,
        metadata: &Metadata,
        repository: &RepositoryName,
    ) -> Result<String, OperationError> {
        let name = repository.as_str();
        self.expand(
            metadata,
            |view, start| digests::in_repository(view, name, start, 2),
            name,
        )
        .await
    }
}

/// A tag or a digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Version {
    Tag(Tag),
    Digest(ShortDigest),
}

impl Version {
    /// Returns the digest of the manifest, which must exist.
    #[boxed]
    pub async fn resolve(
        &self,
        metadata: &Metadata,
        repository: &RepositoryName,
    ) -> Result<String, OperationError> {
        let name = repository.as_str();
        let (found, shown) = match self {
            Self::Tag(tag) => {
                let row = metadata
                    .read(|view| read::tag(view, name, tag.as_str()))
                    .await?;
                (row.map(|row| row.digest), format!("{name}:{tag}"))
            }
            Self::Digest(short) => {
                let digest = short.in_repository(metadata, repository).await?;
                let row = metadata
                    .read(|view| read::manifest(view, name, &digest))
                    .await?;
                (row.map(|_| digest), format!("{name}@{short}"))
            }
        };
        found.ok_or_else(|| OperationError::NotFound(format!("image {shown} not found")))
    }
}

/// `REPOSITORY`, `REPOSITORY:TAG` or `REPOSITORY@DIGEST`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub repository: RepositoryName,
    pub version: Option<Version>,
    /// The tag of `REPOSITORY:TAG@DIGEST`. As in a pull, the digest selects the image.
    pub label: Option<Tag>,
}

impl FromStr for Target {
    type Err = OperationError;

    fn from_str(text: &str) -> Result<Self, OperationError> {
        if text
            .split_once('/')
            .is_some_and(|(host, _)| host.contains(':'))
        {
            return Err(OperationError::Invalid(
                "omit the registry's host from the name".to_owned(),
            ));
        }
        let (name, version) = match (text.split_once('@'), text.split_once(':')) {
            (Some((name, digest)), _) => (
                name.split_once(':').map_or(name, |it| it.0),
                Some(Version::Digest(digest.parse()?)),
            ),
            (None, Some((name, tag))) => (
                name,
                Some(Version::Tag(
                    tag.parse().map_err(RegistryError::TagInvalid)?,
                )),
            ),
            (None, None) => (text, None),
        };
        let repository = name.parse().map_err(RegistryError::NameInvalid)?;
        let label = text
            .split_once('@')
            .and_then(|(name, _)| name.split_once(':'));
        let label = label
            .map(|(_, tag)| tag.parse())
            .transpose()
            .map_err(RegistryError::TagInvalid)?;
        Ok(Self {
            repository,
            version,
            label,
        })
    }
}

impl Target {
    /// Parses a target that must name an image.
    pub fn image(text: &str) -> Result<(RepositoryName, Version), OperationError> {
        let Self {
            repository,
            version,
            ..
        } = text.parse()?;
        let missing =
            || OperationError::Invalid(format!("specify {repository}:TAG or {repository}@DIGEST"));
        let version = version.ok_or_else(missing)?;
        Ok((repository, version))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.repository;
        match &self.version {
            None => write!(formatter, "{name}"),
            Some(Version::Tag(tag)) => write!(formatter, "{name}:{tag}"),
            Some(Version::Digest(_)) if let Some(tag) = &self.label => {
                write!(formatter, "{name}:{tag}")
            }
            Some(Version::Digest(digest)) => write!(formatter, "{name}@{digest}"),
        }
    }
}
