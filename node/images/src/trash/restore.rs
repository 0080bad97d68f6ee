//! Restores a repository, a tag, an image or a whole run.

use super::OnProgress;
use roadstead_cluster::boxed;
use std::collections::{BTreeMap, HashSet};

use roadstead_auth::Principal;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_cluster::Metadata;
use roadstead_cluster::metadata::View;
use roadstead_cluster::trash::{self, Cursor, Selection};
use roadstead_gate::Gate;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::media_type::{DOCKER_MANIFEST, OCI_IMAGE_MANIFEST};
use roadstead_proto::rpc::admin::TrashProgress;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{RestoreTrash, TrashItem, TrashProblem};
use roadstead_registry::WriteAccess;
use roadstead_registry::audit::Cause;
use roadstead_registry::manifests::completeness::lacking;
use roadstead_registry::manifests::image_deletion::{Target, Version};

use super::limits::{JUDGED_MAX, PROBLEMS_MAX};
use super::{expand, finished, not_found, propose_all, target_not_found, warnings};

/// Restores a target, and reports the totals after each command.
#[boxed]
pub async fn restore(
    _: WriteAccess,
    metadata: &Metadata,
    gate: Option<Gate>,
    target: &Target,
    progress: &OnProgress<'_>,
) -> Result<TrashProgress, OperationError> {
    let name = target.repository.as_str();
    let selections = match &target.version {
        None => vec![
            metadata
                .read(|view| Selection::of_repository(view, name))
                .await?,
        ],
        Some(Version::Tag(tag)) => {
            metadata
                .read(|view| Selection::of_tag(view, name, tag.as_str(), None))
                .await?
        }
        Some(Version::Digest(digest)) if let Some(tag) = &target.label => {
            let digest = expand(metadata, &target.repository, digest).await?;
            metadata
                .read(|view| Selection::of_tag(view, name, tag.as_str(), Some(&digest)))
                .await?
        }
        Some(Version::Digest(digest)) => {
            vec![Selection::Digest(
                name.to_owned(),
                expand(metadata, &target.repository, digest).await?,
                0,
            )]
        }
    };
    let mut restorer = Restorer::new(metadata, progress);
    for selection in &selections {
        restorer.run(selection, |_| true).await?;
        // An image that a quota kept out is restored by the next attempt on the repository.
        if let (Selection::Deletion(_, at_ms), false) = (selection, restorer.is_incomplete) {
            let record = TrashItem {
                at_ms: *at_ms,
                ..TrashItem::default()
            };
            restorer.propose(name, &[record]).await?;
        }
    }
    restorer
        .finish(gate)
        .await
        .ok_or_else(|| target_not_found(target))
}

/// Restores what a retention run or an image deletion removed, where the principal may.
#[boxed]
pub async fn restore_run(
    _: WriteAccess,
    metadata: &Metadata,
    gate: Option<Gate>,
    principal: &Principal,
    run: u64,
    progress: &OnProgress<'_>,
) -> Result<TrashProgress, OperationError> {
    let mut restorer = Restorer::new(metadata, progress);
    if run > 0 {
        restorer
            .run(&Selection::Run(run), |it| principal.may_restore(it))
            .await?;
    }
    restorer
        .finish(gate)
        .await
        .ok_or_else(|| not_found(&format!("run {run}")))
}

struct Restorer<'a, P> {
    metadata: &'a Metadata,
    progress: P,
    totals: TrashProgress,
    has_items: bool,
    /// Whether an image could not be restored, as opposed to a tag whose name is taken.
    is_incomplete: bool,
    failed: HashSet<String>,
    /// The first images, which are checked at the end.
    restored: warnings::Images,
}

impl<'a, P: Fn(&TrashProgress)> Restorer<'a, P> {
    fn new(metadata: &'a Metadata, progress: P) -> Self {
        Self {
            metadata,
            progress,
            totals: TrashProgress::default(),
            has_items: false,
            is_incomplete: false,
            failed: HashSet::new(),
            restored: BTreeMap::new(),
        }
    }

    async fn run(
        &mut self,
        selection: &Selection,
        is_allowed: impl Fn(&str) -> bool,
    ) -> Result<(), OperationError> {
        let mut next = Some(Cursor::default());
        while let Some(cursor) = next {
            let page = self
                .metadata
                .read(|view| trash::next_items(view, selection, &cursor));
            let mut items;
            (items, next) = page.await?;
            items.retain(|it| is_allowed(&it.0));
            for group in items.chunk_by(|a, b| a.0 == b.0) {
                let items = Vec::from_iter(group.iter().map(|(_, item)| item.clone()));
                self.propose(&group[0].0, &items).await?;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn propose(
        &mut self,
        repository: &str,
        items: &[TrashItem],
    ) -> Result<(), OperationError> {
        self.has_items = true;
        let command = |items| {
            let repository = repository.to_owned();
            Action::RestoreTrash(RestoreTrash { repository, items })
        };
        let proposed = propose_all(self.metadata, items, command, |changed| {
            self.totals.tags += changed.tags;
            self.totals.manifests += changed.manifests;
            for problem in changed.problems {
                self.is_incomplete |= problem
                    .refusal
                    .as_ref()
                    .is_some_and(|it| it.reason() != Reason::TagMoved);
                // An image that cannot be restored is reported once, under its tag.
                let is_repeated =
                    !self.failed.insert(problem.digest.clone()) && problem.tag.is_empty();
                let text = describe(repository, problem);
                if !is_repeated {
                    note(&mut self.totals, text);
                }
            }
            (self.progress)(&self.totals);
        });
        Cause::Restore.scope(proposed).await?;
        let room = JUDGED_MAX.saturating_sub(self.restored.values().map(BTreeMap::len).sum());
        let is_image = |it: &&TrashItem| {
            !it.digest.is_empty()
                && !self.failed.contains(&it.digest)
                && cosign_subject(&it.tag).is_none()
        };
        for TrashItem { tag, digest, .. } in items.iter().filter(is_image).take(room) {
            let images = self.restored.entry(repository.to_owned()).or_default();
            images
                .entry(digest.clone())
                .or_insert_with(|| name(repository, tag, digest));
        }
        self.check_complete(repository, items).await
    }

    /// Reports the restored indexes that have lost a platform. The trash keeps the blobs of other
    /// manifests.
    async fn check_complete(
        &mut self,
        repository: &str,
        items: &[TrashItem],
    ) -> Result<(), OperationError> {
        let check = |view: &dyn View| {
            let mut found = Vec::new();
            for item in items {
                let row = roadstead_cluster::read::manifest(view, repository, &item.digest)?;
                if row.is_some_and(|it| {
                    !matches!(&*it.media_type, OCI_IMAGE_MANIFEST | DOCKER_MANIFEST)
                }) {
                    found.extend(
                        lacking(view, repository, &item.digest)?
                            .pop()
                            .map(|part| (item, part)),
                    );
                }
            }
            Ok(found)
        };
        for (item, part) in self.metadata.read(check).await? {
            if self.failed.insert(item.digest.clone()) {
                let name = name(repository, &item.tag, &item.digest);
                note(
                    &mut self.totals,
                    format!(
                        "part of {name}: the image is incomplete, because {part}; push it again"
                    ),
                );
            }
        }
        Ok(())
    }

    /// Returns the totals, or `None` if there was nothing to restore.
    async fn finish(mut self, gate: Option<Gate>) -> Option<TrashProgress> {
        // The restore has succeeded even if this fails.
        let found = warnings::find(self.metadata, gate.as_ref(), &self.restored).await;
        self.totals.warnings = found.unwrap_or_else(|error| {
            vec![format!(
                "the restored images were not checked against the pull gate: {error}"
            )]
        });
        self.has_items.then(|| finished(self.totals))
    }
}

fn describe(repository: &str, problem: TrashProblem) -> String {
    let TrashProblem {
        tag,
        digest,
        refusal,
    } = problem;
    let refusal = refusal.unwrap_or_default();
    let first = refusal.digests.first().cloned().unwrap_or_default();
    let reason = match refusal.reason() {
        Reason::TagMoved => {
            format!("the tag now points to {first}; its former image is {repository}@{digest}")
        }
        Reason::BlobUnknown => format!("blob {first} is missing or damaged in the object store"),
        Reason::ManifestUnknown => "it is no longer in the trash".to_owned(),
        Reason::LimitExceeded => {
            "it has too many parts; restore some of them by digest first".to_owned()
        }
        _ => RegistryError::from(refusal).to_string(),
    };
    format!("{}: {reason}", name(repository, &tag, &digest))
}

fn name(repository: &str, tag: &str, digest: &str) -> String {
    match tag {
        "" => format!("{repository}@{digest}"),
        tag => format!("{repository}:{tag}"),
    }
}

fn note(totals: &mut TrashProgress, problem: String) {
    if !totals.problems.contains(&problem) {
        totals.problem_count += 1;
        if totals.problems.len() < PROBLEMS_MAX {
            totals.problems.push(problem);
        }
    }
}
