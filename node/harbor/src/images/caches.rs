//! Proxy caches. They are not copied, which is no loss only if their upstreams can fill them again.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_client::error::CliError;
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::rpc::resources;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_remote::{Client, Error, optional};

use super::Run;
use crate::api::{Project, Repository};
use crate::claims::Claim;
use crate::comparison::Contents;
use crate::findings::Kind;
use crate::inventory::Inventory;
use crate::limits::COPIED_REPOSITORIES_MAX;

async fn is_offered(
    client: &Client,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<bool, Error> {
    let reference = Reference::Digest(digest.clone());
    let head = Box::pin(client.resolve(name, &reference)).await;
    Ok(optional(head)?.is_some())
}

impl Run<'_> {
    pub(super) async fn cache(&self, project: &Project) -> Result<(), CliError> {
        let name = &project.name;
        if !self.step.is_check {
            self.note(Kind::ProxyCache, name, "");
            return Ok(());
        }
        if self.unreachable.contains(&project.registry_id) {
            self.note(Kind::OnlyCopies, name, "Harbor cannot reach its upstream");
        } else if self.here.get(resources::Kind::Upstream, name).is_none() {
            self.note(Kind::NoUpstream, name, "");
        } else if let Claim::InUse(reason) = self.here.project(project) {
            let detail = format!("{reason}; to keep it, merge the project as --plan describes");
            self.note(Kind::NameInUse, name, &detail);
        } else {
            self.cached_repositories(project).await?;
        }
        if let Ok(probe) = format!("{name}/probe").parse()
            && !self.open_projects.contains(name)
            && self.is_exposed(project, &probe).await?
        {
            self.note(Kind::Exposed, name, "");
        }
        Ok(())
    }

    async fn cached_repositories(&self, project: &Project) -> Result<(), CliError> {
        let repositories = match self.harbor.repositories(project).all().await {
            Ok(repositories) => repositories,
            Err(error) => return self.unreadable(&project.name, error).await,
        };
        let each = |repository| Box::pin(self.cached_repository(repository));
        let pending = stream::iter(&repositories).map(Ok);
        pending
            .try_for_each_concurrent(COPIED_REPOSITORIES_MAX, each)
            .await?;
        self.note(Kind::ProxyCache, &project.name, "");
        Ok(())
    }

    /// Reports the cached tags and images that the upstream lacks.
    async fn cached_repository(&self, repository: &Repository) -> Result<(), CliError> {
        let Ok(name) = repository.name.parse::<RepositoryName>() else {
            self.note(Kind::InvalidName, &repository.name, "");
            return Ok(());
        };
        let no_tags = BTreeSet::new();
        let nothing = Contents::default();
        let cached = match Inventory::read(self.harbor, repository, &no_tags, &nothing).await {
            Ok(cached) => cached,
            Err(error) => return self.unreadable(name.as_str(), error).await,
        };
        let client = self.local().await?;
        if let Err(error) = Box::pin(self.cached_images(client, &name, cached)).await {
            let detail = format!("cannot read it through the upstream here: {error}");
            self.note(Kind::OnlyCopies, name.as_str(), &detail);
        }
        Ok(())
    }

    /// The node passes the import's requests on to the upstream, and neither fills nor uses its cache.
    async fn cached_images(
        &self,
        client: &Client,
        name: &RepositoryName,
        mut cached: Inventory,
    ) -> Result<(), Error> {
        let mut images = BTreeSet::from_iter(cached.untagged().cloned());
        images.retain(|digest| !self.is_excluded(&format!("{name}@{digest}")));
        cached.tags.retain(|tag, tagged| {
            !self.is_excluded(&format!("{name}:{tag}"))
                && !self.is_excluded(&format!("{name}@{}", tagged.digest))
        });
        let mut offered = BTreeSet::new();
        if !cached.tags.is_empty() {
            offered = client.tags(name).await?;
        }
        for (tag, tagged) in &cached.tags {
            if !offered.contains(tag) {
                let detail = format!("the upstream does not list this tag of {}", tagged.digest);
                self.note(Kind::OnlyCopies, &format!("{name}:{tag}"), &detail);
            } else if !is_attachment_tag(tag.as_str()) {
                // The tag may have moved at the upstream, while a deployment pins this digest.
                images.insert(tagged.digest.clone());
            }
        }
        for (digest, entry) in &cached.manifests {
            if images.contains(digest) {
                self.cached_image(client, name, digest, &entry.children)
                    .await?;
            }
        }
        Ok(())
    }

    async fn cached_image(
        &self,
        client: &Client,
        name: &RepositoryName,
        digest: &Digest,
        platforms: &[Digest],
    ) -> Result<(), Error> {
        let image = format!("{name}@{digest}");
        for platform in platforms {
            if !self.is_excluded(&format!("{name}@{platform}"))
                && !is_offered(client, name, platform).await?
            {
                let detail = format!("the upstream does not serve its platform {platform}");
                self.note(Kind::OnlyCopies, &image, &detail);
                return Ok(());
            }
        }
        if is_offered(client, name, digest).await? {
            return Ok(());
        }
        if platforms.is_empty() {
            let detail = "the upstream does not serve this digest";
            self.note(Kind::OnlyCopies, &image, detail);
        } else {
            // Harbor reduces an index to the platforms that were pulled, which changes its digest.
            let detail = "the upstream has only the platforms of this index, which Harbor may have rewritten; copy it if a deployment pins this digest";
            self.note(Kind::ProxyCache, &image, detail);
        }
        Ok(())
    }
}
