//! Copies a repository and those below it, one image at a time. Unlike a promotion, this keeps the
//! push and pull times, so that retention ranks the copies like the originals.

use futures::FutureExt;
use roadstead_auth::Principal;
use roadstead_base::error::policy::conceal_quota;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::is_within;
use roadstead_cluster::{activity, read, retention, scans};
use roadstead_config::Action;
use roadstead_projects::ResourceError;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::admin::{CopyProgress, CopyRepositoriesRequest};
use roadstead_proto::rpc::metadata::command::Action as Command;
use roadstead_proto::rpc::metadata::{OriginTimes, RecordPulls};
use roadstead_proto::rpc::state;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::audit::Cause;
use roadstead_remote::sites::TagTimes;
use tokio::sync::mpsc;
use tokio::task::yield_now;

use super::limits::PAGE_ROWS;
use super::{Promoter, attachments, may, names, source, target};

/// A copy whose names and permissions have been checked.
pub struct RepositoryCopy {
    principal: Principal,
    /// Each source with its target.
    pairs: Vec<[RepositoryName; 2]>,
    is_dry_run: bool,
}

/// The action and the reason of a [`CopyProgress`].
type Outcome = (&'static str, String);

const UNCHANGED: Outcome = ("unchanged", String::new());

fn parse_prefix(text: &str) -> Result<RepositoryName, OperationError> {
    let name = text.trim_end_matches("/**").trim_end_matches('/');
    name.parse().map_err(|_| {
        OperationError::Invalid(format!("`{text:.256}` is not a repository or a prefix; write a name without a host or a tag, such as `shop`"))
    })
}

/// Returns whether the target's tag stays. Only an earlier copy gives way, and only to a later push.
fn stays(target: &state::Tag, source: &state::Tag) -> bool {
    target.digest != source.digest
        && (!target.is_replica
            || (target.updated_at_unix_ms, &target.digest)
                > (source.updated_at_unix_ms, &source.digest))
}

/// Returns whether a tag or manifest is copied by itself, rather than as a part of an image.
fn is_root(view: &dyn View, repository: &str, reference: &Reference) -> Result<bool, Fault> {
    let subject = match reference {
        Reference::Tag(tag) => cosign_subject(tag.as_str())
            .map(|it| it.to_string())
            .unwrap_or_default(),
        Reference::Digest(digest) => match read::manifest(view, repository, digest.as_str())? {
            Some(row) if row.unheld_since_ms.is_some() && !scans::is_own(&row) => row.subject,
            _ => return Ok(false),
        },
    };
    Ok(subject.is_empty() || read::manifest(view, repository, &subject)?.is_none())
}

impl Promoter {
    /// Finds the repositories that the principal may read, and checks that it may write every target.
    #[boxed]
    pub async fn plan_repositories(
        &self,
        principal: Principal,
        request: &CopyRepositoriesRequest,
    ) -> Result<RepositoryCopy, ResourceError> {
        let (source, target) = (
            parse_prefix(&request.source)?,
            parse_prefix(&request.target)?,
        );
        let registry = self.registry();
        registry.push_as(&principal)?;
        registry.check_metadata().await?;
        let mut pairs = Vec::new();
        for name in self.repositories_within(source.as_str()).await? {
            let from = parse_prefix(&name)?;
            if !may(&principal, Action::Pull, &from) {
                continue;
            }
            let to = parse_prefix(&name.replacen(source.as_str(), target.as_str(), 1))?;
            if is_within(to.as_str(), source.as_str()) {
                return Err(ResourceError::Invalid(format!(
                    "the target {to} must be outside the source {source}"
                )));
            } else if !may(&principal, Action::Push, &to) {
                return Err(ResourceError::Forbidden(format!(
                    "copying images to {to} requires push access to it"
                )));
            }
            for name in [&from, &to] {
                if self.cached(name).await?.is_some() {
                    return Err(ResourceError::Conflict(format!(
                        "{name} is a pull-through cache; copy single images out of it with `roadstead image copy`"
                    )));
                }
            }
            names::check_not_a_host(registry, &to)?;
            self.check_imported(&from).await?;
            pairs.push([from, to]);
        }
        if pairs.is_empty() {
            return Err(ResourceError::NotFound(format!(
                "there is no repository at or below {source} to which you have access"
            )));
        }
        Ok(RepositoryCopy {
            principal,
            pairs,
            is_dry_run: request.dry_run,
        })
    }

    async fn repositories_within(&self, prefix: &str) -> Result<Vec<String>, RegistryError> {
        let registry = self.registry();
        let own = registry.read_local(|view| read::repository(view, prefix))?;
        let mut names = Vec::from_iter(own.map(|_| prefix.to_owned()));
        let mut last = Some(format!("{prefix}/"));
        while let Some(after) = last {
            let mut page = registry
                .read_local(|view| read::repositories(view, Some(&after), PAGE_ROWS))?
                .items;
            page.retain(|name| is_within(name, prefix));
            last = page.last().cloned();
            names.extend(page);
            yield_now().await;
        }
        Ok(names)
    }

    /// Reports each image, and stops if nobody listens. A refused image does not stop the others.
    #[boxed]
    pub async fn copy_repositories(
        &self,
        copy: &RepositoryCopy,
        listener: mpsc::Sender<CopyProgress>,
    ) -> Result<(), OperationError> {
        for (done, [from, to]) in copy.pairs.iter().enumerate() {
            for reference in self.references(from).await? {
                yield_now().await;
                if !self
                    .registry()
                    .read_local(|view| is_root(view, from.as_str(), &reference))?
                {
                    continue;
                }
                let copied = self.copy_dated(copy, [from, to], &reference).boxed();
                let (action, reason) = match Cause::Copy.scope(copied).await {
                    Err(OperationError::Conflict(reason)) => ("fail", reason),
                    Err(OperationError::Registry(
                        mut error @ (RegistryError::Denied(_)
                        | RegistryError::ManifestForbidden(_)
                        | RegistryError::ManifestBlobsUnknown(_)),
                    )) => {
                        conceal_quota(&mut error, |prefix| copy.principal.may_see_usage(prefix));
                        ("fail", error.to_string())
                    }
                    outcome => outcome?,
                };
                let progress = CopyProgress {
                    action: action.to_owned(),
                    target: attachments::describe(to, &reference),
                    reason,
                    repositories_done: done as u64,
                    repositories: copy.pairs.len() as u64,
                };
                if listener.send(progress).await.is_err() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Lists the tags of a repository, and then its manifests.
    async fn references(&self, name: &RepositoryName) -> Result<Vec<Reference>, RegistryError> {
        let mut references = self.last_parts(&keys::tags(name.as_str())).await?;
        references.extend(self.last_parts(&keys::manifests(name.as_str())).await?);
        Ok(references)
    }

    async fn last_parts<T: prost::Message + Default>(
        &self,
        prefix: &keys::Prefix<T>,
    ) -> Result<Vec<Reference>, RegistryError> {
        let (mut references, mut from) = (Vec::new(), Some(Vec::new()));
        while let Some(start) = from {
            let rows = self
                .registry()
                .read_local(|view| view.rows(prefix, &start, PAGE_ROWS))?;
            references.extend(
                rows.iter()
                    .flat_map(|(key, _)| keys::last_part(key).parse::<Reference>()),
            );
            from = rows.last().map(|(key, _)| keys::after(key));
            yield_now().await;
        }
        Ok(references)
    }

    async fn copy_dated(
        &self,
        copy: &RepositoryCopy,
        names @ [from, to]: [&RepositoryName; 2],
        reference: &Reference,
    ) -> Result<Outcome, OperationError> {
        let registry = self.registry();
        let _slot = self.slots.acquire().await;
        let mut tag = match reference {
            Reference::Tag(tag) => Some(tag),
            Reference::Digest(_) => None,
        };
        let mut image = match source::read(self, &copy.principal, from, reference, copy.is_dry_run)
            .boxed()
            .await
        {
            Ok(Some(image)) => image,
            Ok(None) => return Ok(("skip", "it was deleted during the copy".to_owned())),
            // No deployment can pin a digest that the gate refuses.
            Err(OperationError::Registry(RegistryError::Denied(reason))) if tag.is_none() => {
                return Ok(("skip", reason.to_string()));
            }
            Err(error) => return Err(error),
        };
        let digest = image.root().digest.clone();
        let (mut times, mut is_kept) = (None, false);
        if let Some(name) = tag {
            let [source, target] = names
                .map(|it| registry.read_local(|view| read::tag(view, it.as_str(), name.as_str())));
            let Some(source) = source?.filter(|row| row.digest == digest.as_str()) else {
                return Ok(("fail", "the tag moved during the copy".to_owned()));
            };
            let push = retention::push_time(&source);
            if registry.has_expired(to, name, &digest, push).await? {
                return Ok(("skip", "the target's retention has removed it".to_owned()));
            }
            times = Some(TagTimes {
                tag: source.updated_at_unix_ms,
                push,
            });
            is_kept = target?.is_some_and(|target| stays(&target, &source));
            tag.take_if(|_| is_kept);
        }
        let left_out = attachments::compare(registry, names, &mut image)
            .boxed()
            .await?
            .left_out;
        let writer = target::Writer {
            transfers: &self.transfers,
            push: registry.push_as(&copy.principal)?,
            from,
            name: to,
            times,
            left_out: &image.left_out,
            is_dry_run: copy.is_dry_run,
        };
        let written = writer.write(&image, tag).boxed().await?;
        if !copy.is_dry_run {
            self.copy_pull_times(names, &image).await?;
        }
        Ok(if is_kept {
            (
                "keep",
                format!("the target has its own tag, so the image is only at {to}@{digest}"),
            )
        } else if !left_out.is_empty() {
            (
                "keep",
                format!(
                    "a copy does not put back what was deleted from {}",
                    left_out.join(", ")
                ),
            )
        } else if written.is_changed {
            let stopped = self.forecast(from, to, &image).boxed().await?.why_stopped();
            (
                "copy",
                stopped
                    .map(|reason| format!("pulls are {reason}"))
                    .unwrap_or_default(),
            )
        } else {
            UNCHANGED
        })
    }

    async fn copy_pull_times(
        &self,
        names: [&RepositoryName; 2],
        image: &source::Image,
    ) -> Result<(), OperationError> {
        let registry = self.registry();
        let mut pulls = RecordPulls::default();
        for part in &image.parts[..=image.root] {
            let digest = part.document.digest.as_str();
            let [source, target] =
                names.map(|it| registry.read_local(|view| activity::of(view, it.as_str(), digest)));
            let pulled_at_unix_ms = source?.pulled_at_unix_ms;
            if pulled_at_unix_ms > target?.pulled_at_unix_ms {
                pulls.origins.push(OriginTimes {
                    repository: names[1].to_string(),
                    digest: digest.to_owned(),
                    pushed_at_unix_ms: 0,
                    pulled_at_unix_ms,
                });
            }
        }
        if !pulls.origins.is_empty() {
            Box::pin(
                registry
                    .metadata()
                    .execute::<()>(Command::RecordPulls(pulls)),
            )
            .await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_copy_gives_way() {
        let tag = |digest: &str, updated_at_unix_ms, is_replica| state::Tag {
            digest: digest.to_owned(),
            updated_at_unix_ms,
            is_replica,
            ..state::Tag::default()
        };
        let targets = [
            tag("a", 3, false),
            tag("b", 1, true),
            tag("b", 3, true),
            tag("b", 1, false),
        ];
        assert_eq!(
            targets.map(|it| stays(&it, &tag("a", 2, false))),
            [false, false, true, true]
        );
    }
}
