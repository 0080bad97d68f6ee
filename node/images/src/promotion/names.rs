//! Reads the source and the target of a copy, which may begin with the registry's host.

use roadstead_auth::Principal;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_base::net::outbound::is_loopback;
use roadstead_cache::Cache;
use roadstead_cluster::boxed;
use roadstead_cluster::read;
use roadstead_config::Action;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::{RepositoryName, Tag};
use roadstead_registry::Registry;
use roadstead_registry::manifests::image_deletion::{Target, Version};
use url::Url;

use super::{Promoter, may};

const PUBLIC_HOSTS: [&str; 7] = [
    "docker.io",
    "gcr.io",
    "ghcr.io",
    "mcr.microsoft.com",
    "public.ecr.aws",
    "quay.io",
    "registry.k8s.io",
];

/// Splits off the first component of a name if Docker would take it for a host.
fn split_host(text: &str) -> Option<(&str, &str)> {
    text.split_once('/')
        .filter(|(first, _)| first.contains(['.', ':']) || *first == "localhost")
}

impl Promoter {
    /// Parses a source and a target. The target may repeat the source's host, but not name another.
    #[boxed]
    pub async fn parse(
        &self,
        principal: &Principal,
        source: &str,
        target: &str,
    ) -> Result<(Target, Target), OperationError> {
        let (source, target) = match split_host(source) {
            Some((host, rest)) if self.has_host(principal, source, rest).await? => {
                self.check_own(host, rest)?;
                let without_host = split_host(target).filter(|it| it.0 == host);
                (rest, without_host.map_or(target, |it| it.1))
            }
            _ => (source, target),
        };
        Ok((source.parse()?, target.parse()?))
    }

    /// Refuses a host that is known to be another registry's: one that `http.host` does not name, or
    /// that of an upstream. A loopback address may be that of a node.
    fn check_own(&self, host: &str, rest: &str) -> Result<(), OperationError> {
        let scheme = self.host.as_ref().map_or("https", Url::scheme);
        let Ok(url) = Url::parse(&format!("{scheme}://{host}")) else {
            return Ok(());
        };
        let is_foreign = match &self.host {
            Some(own) => own.origin() != url.origin() && (is_loopback(own) || !is_loopback(&url)),
            None => {
                let upstreams = self.cache.iter().flat_map(Cache::upstreams);
                let mut names = upstreams.flat_map(|it| it.namespaces);
                PUBLIC_HOSTS.contains(&url.authority()) || names.any(|it| it == url.authority())
            }
        };
        if is_foreign {
            return Err(OperationError::Invalid(format!(
                "{host} is not this registry, and an image is copied within one registry; copy it \
                 with a registry client, or omit the host to copy this registry's {rest}"
            )));
        }
        Ok(())
    }

    /// A repository's name may begin like a host, as in a cache of `docker.io`. Only what the caller
    /// may pull decides, so the result reveals nothing else.
    async fn has_host(
        &self,
        principal: &Principal,
        whole: &str,
        rest: &str,
    ) -> Result<bool, OperationError> {
        let visible = |text: &str| {
            let name = text.parse::<Target>().ok().map(|it| it.repository);
            name.filter(|name| may(principal, Action::Pull, name))
        };
        let Some(whole) = visible(whole) else {
            return Ok(true);
        };
        if (self.cache.as_ref()).is_some_and(|it| it.covers(whole.as_str())) {
            return Ok(false);
        }
        if !self.exists(&whole).await? {
            return Ok(true);
        }
        match visible(rest) {
            // Whoever can create a repository that is named like the host must not choose the image.
            Some(rest) if self.exists(&rest).await? => Err(OperationError::Invalid(format!(
                "the source is ambiguous, because both {whole} and {rest} exist; omit the \
                 registry's host for {rest}, or put it before {whole}"
            ))),
            _ => Ok(false),
        }
    }

    async fn exists(&self, name: &RepositoryName) -> Result<bool, OperationError> {
        let metadata = self.registry().metadata();
        let row = metadata.read(|view| read::repository(view, name.as_str()));
        Ok(row.await?.is_some())
    }
}

/// Returns the version of the source, and the tag that the target gets.
pub(super) fn versions<'a>(
    source: &'a Target,
    target: &'a Target,
) -> Result<(&'a Version, &'a Tag), OperationError> {
    let invalid = |message| Err(OperationError::Invalid(message));
    let (from, to) = (&source.repository, &target.repository);
    let Some(version) = &source.version else {
        return invalid(format!("specify the source as {from}:TAG or {from}@DIGEST"));
    };
    let tag = match (&target.version, version, &source.label) {
        (Some(Version::Tag(tag)), ..) | (None, Version::Tag(tag), _) | (None, _, Some(tag)) => tag,
        _ => return invalid(format!("specify the target as {to}:TAG")),
    };
    if cosign_subject(tag.as_str()).is_some() {
        return invalid(format!(
            "the tag {tag} holds cosign's attachments; copy their image, which brings them along"
        ));
    }
    Ok((version, tag))
}

/// Refuses a target that begins like a host, unless a project or a repository already does. The
/// caller would otherwise believe that the image is in another registry or repository.
pub(super) fn check_not_a_host(
    registry: &Registry,
    name: &RepositoryName,
) -> Result<(), OperationError> {
    let Some((host, _)) = split_host(name.as_str()) else {
        return Ok(());
    };
    let prefix = format!("{host}/");
    let next = registry.read_local(|view| read::repositories(view, Some(&prefix), 1))?;
    let resources = registry.metadata().resources();
    let resources = resources.map_err(RegistryError::metadata)?;
    if next.items.iter().any(|it| it.starts_with(&prefix))
        || resources.projects_of(name.as_str()).next().is_some()
    {
        return Ok(());
    }
    Err(OperationError::Invalid(format!(
        "omit the host {host} from the target; an image is copied within one registry"
    )))
}
