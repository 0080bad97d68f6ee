//! Proxy caches. They are not copied, which is no loss only if their upstreams can fill them again.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::resources;

use super::Run;
use crate::base::format::count;
use crate::client::error::CliError;
use crate::client::harbor::api::{Project, Repository};
use crate::client::harbor::comparison::Contents;
use crate::client::harbor::findings::Kind;
use crate::client::harbor::inventory::Inventory;
use crate::client::harbor::limits::COPIED_REPOSITORIES_MAX;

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
        let untagged: Vec<usize> = stream::iter(&repositories)
            .map(|repository| Box::pin(self.cached_repository(repository)))
            .buffer_unordered(COPIED_REPOSITORIES_MAX)
            .try_collect()
            .await?;
        let detail = match untagged.iter().sum::<usize>() {
            0 => String::new(),
            total => format!("{} not examined", count(total as u64, "untagged image")),
        };
        self.note(Kind::ProxyCache, &project.name, &detail);
        Ok(())
    }

    /// Reports the cached tags that the upstream lacks, and returns the number of untagged images.
    ///
    /// Only the tag list is requested. A request for a manifest would fill the cache here, and count
    /// against the upstream's pull limit.
    async fn cached_repository(&self, repository: &Repository) -> Result<usize, CliError> {
        let Ok(name) = repository.name.parse::<RepositoryName>() else {
            self.note(Kind::InvalidName, &repository.name, "");
            return Ok(0);
        };
        let no_tags = BTreeSet::new();
        let nothing = Contents::default();
        let mut cached = match Inventory::read(self.harbor, repository, &no_tags, &nothing).await {
            Ok(cached) => cached,
            Err(error) => return self.unreadable(name.as_str(), error).await.map(|()| 0),
        };
        let untagged = cached
            .untagged()
            .filter(|digest| !self.is_excluded(&format!("{name}@{digest}")))
            .count();
        cached.tags.retain(|tag, tagged| {
            !self.is_excluded(&format!("{name}:{tag}"))
                && !self.is_excluded(&format!("{name}@{}", tagged.digest))
        });
        if cached.tags.is_empty() && untagged == 0 {
            return Ok(0);
        }
        match self.local().await?.tags(&name).await {
            Ok(offered) => {
                for tag in cached.tags.keys().filter(|tag| !offered.contains(*tag)) {
                    let detail = "the upstream does not list this tag";
                    self.note(Kind::OnlyCopies, &format!("{name}:{tag}"), detail);
                }
            }
            Err(error) => {
                let detail = format!("cannot list its tags through the upstream here: {error}");
                self.note(Kind::OnlyCopies, name.as_str(), &detail);
            }
        }
        Ok(untagged)
    }
}
