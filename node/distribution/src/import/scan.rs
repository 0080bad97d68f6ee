//! Walks the tree and commits its changes in batches. Only repository names, and the tags of
//! the repositories being scanned, are held in memory.

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use prost::Message;
use roadstead_cluster::metadata::View;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::admin::ImportReport;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_proto::rpc::metadata::{ImportEntries, ImportEntry};
use roadstead_storage::path::distribution::Layout;

use super::limits::{
    BATCH_BYTES, BATCH_ENTRIES_MAX, DIRECTORIES_MAX, READS_CONCURRENT, REPOSITORIES_CONCURRENT,
};
use super::plan::{Plan, Planner, label};
use super::push_time::PushTimes;
use super::tree::Names;
use super::{Error, Importer, Reporter, Tree};

pub(super) struct Scan<'a> {
    pub(super) importer: &'a Importer,
    pub(super) tree: Tree<'a>,
    pub(super) reporter: &'a Reporter,
    pub(super) dry_run: bool,
}

/// One pass over a repository.
#[derive(Clone, Copy)]
enum Step {
    Add(Kind),
    RemoveTags,
}

impl Scan<'_> {
    /// Finds all repositories, including those nested in others.
    pub(super) async fn repositories(&self) -> Result<Vec<String>, Error> {
        let (mut repositories, mut level, mut seen) = (Vec::new(), vec![String::new()], 0);
        while !level.is_empty() {
            let visits = stream::iter(std::mem::take(&mut level)).map(|path| self.visit(path));
            let mut visits = visits.buffer_unordered(READS_CONCURRENT).boxed();
            while let Some((repository, children)) = visits.try_next().await? {
                seen += children.len();
                if seen > DIRECTORIES_MAX {
                    return Err(Error::Refused(format!(
                        "the tree has more than {DIRECTORIES_MAX} repository directories"
                    )));
                }
                repositories.extend(repository);
                level.extend(children);
            }
        }
        repositories.sort_unstable();
        self.reporter.count(|report| {
            report.repositories = repositories.len() as u64;
            report.scans = 2 * report.repositories;
        });
        Ok(repositories)
    }

    /// Returns `path` if it is a repository, and the paths below it that may be.
    async fn visit(&self, path: String) -> Result<(Option<String>, Vec<String>), Error> {
        let (mut is_repository, mut children) = (false, Vec::new());
        let mut names = self
            .tree
            .subdirectories(self.tree.layout.directory(&path))
            .take(DIRECTORIES_MAX + 1);
        while let Some(name) = names.next().await {
            match name {
                Ok(name) if name.starts_with('_') => {
                    is_repository |= Layout::marks_repository(&name)
                }
                Ok(name) if path.is_empty() => children.push(name),
                Ok(name) => children.push(format!("{path}/{name}")),
                Err(Error::Damaged(reason)) => {
                    self.reporter
                        .skipped(&path, "directory".to_owned(), reason)
                        .await
                }
                Err(error) => return Err(error),
            }
        }
        if is_repository && let Err(error) = path.parse::<RepositoryName>() {
            self.reporter
                .skipped(&path, "repository".to_owned(), error.to_string())
                .await;
            is_repository = false;
        }
        Ok((is_repository.then_some(path), children))
    }

    /// Imports manifests with their blobs, and tags.
    pub(super) async fn images(&self, repositories: &[String]) -> Result<(), Error> {
        self.each(
            repositories,
            &[
                Step::Add(Kind::Manifest),
                Step::RemoveTags,
                Step::Add(Kind::Tag),
            ],
        )
        .await
    }

    /// Imports the blobs that no manifest references. They come last because they must be hashed.
    pub(super) async fn links(&self, repositories: &[String]) -> Result<(), Error> {
        self.each(repositories, &[Step::Add(Kind::Blob)]).await
    }

    fn each<'b>(
        &'b self,
        repositories: &'b [String],
        steps: &'b [Step],
    ) -> BoxFuture<'b, Result<(), Error>> {
        let scans = stream::iter(repositories).map(move |repository| async move {
            for step in steps {
                self.run(repository, *step).await?;
            }
            self.reporter.count(|report| report.scans_done += 1);
            Ok(())
        });
        scans
            .buffer_unordered(REPOSITORIES_CONCURRENT)
            .try_collect()
            .boxed()
    }

    async fn run(&self, repository: &str, step: Step) -> Result<(), Error> {
        let (kind, names) = match step {
            Step::Add(kind) => (kind, self.tree.names(repository, kind)),
            Step::RemoveTags => (Kind::Tag, self.imported_tags(repository)),
        };
        let plans = names.map(move |name| async move {
            let name = match name {
                Ok(name) => name,
                Err(error) => return (label(kind, "directory"), Err(error)),
            };
            let planner = Planner::new(self, repository, kind, &name);
            let plan = match step {
                Step::Add(_) => planner.addition().await,
                Step::RemoveTags => planner.removal().await,
            };
            (label(kind, &name), plan)
        });
        let mut plans = plans.buffer_unordered(READS_CONCURRENT).boxed();
        let (mut batch, mut bytes, mut times) = (Vec::new(), 0, None);
        let mut forgotten = Vec::new();
        while let Some((label, plan)) = plans.next().await {
            match plan {
                Ok(Plan::Apply(mut entry)) => {
                    if matches!(step, Step::Add(Kind::Tag)) && !self.dry_run {
                        self.set_push_time(repository, &mut times, &mut entry)
                            .await?;
                    }
                    bytes += entry.encoded_len();
                    batch.push(entry);
                }
                Ok(Plan::Forget(entry)) => forgotten.push(entry),
                Ok(Plan::Unchanged) => self.reporter.count(|report| *total(report, kind) += 1),
                Ok(Plan::StaleLink) => self.reporter.count(|report| report.stale_links += 1),
                Ok(Plan::Conflict) => self.reporter.conflict(repository, label).await,
                Ok(Plan::Nothing) => {}
                Err(Error::Damaged(reason)) => {
                    self.reporter.skipped(repository, label, reason).await
                }
                Err(error) => return Err(error),
            }
            if batch.len() >= BATCH_ENTRIES_MAX || bytes >= BATCH_BYTES {
                self.commit(repository, std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
        }
        for entries in forgotten.chunks(BATCH_ENTRIES_MAX) {
            self.propose(repository, entries).await?;
        }
        self.commit(repository, batch).await
    }

    /// Proposes entries, unless this is a dry run.
    async fn propose(&self, repository: &str, entries: &[ImportEntry]) -> Result<(), Error> {
        if !self.dry_run {
            let batch = ImportEntries {
                repository: repository.to_owned(),
                entries: entries.to_vec(),
            };
            self.importer.propose(Action::ImportEntries(batch)).await?;
        }
        Ok(())
    }

    /// Reads the repository's push times into `times` on first use.
    async fn set_push_time(
        &self,
        repository: &str,
        times: &mut Option<PushTimes>,
        entry: &mut ImportEntry,
    ) -> Result<(), Error> {
        let times = match times {
            Some(times) => times,
            None => times.insert(PushTimes::read(&self.tree, repository).await?),
        };
        times.apply_to(entry);
        Ok(())
    }

    fn imported_tags<'b>(&'b self, repository: &'b str) -> Names<'b> {
        let pages = stream::try_unfold(Vec::new(), move |from: Vec<u8>| async move {
            let marks = keys::import::tag_marks(repository);
            let page = self
                .importer
                .metadata()
                .read_local(|view| view.keys(&marks, &from, BATCH_ENTRIES_MAX))?;
            let next = page.last().map(|key| keys::after(key));
            let tags = stream::iter(page).map(|key| Ok(keys::last_part(&key)));
            Ok::<_, Error>(next.map(|next| (tags, next)))
        });
        pages.try_flatten().boxed()
    }

    /// Proposes entries, then reads their marks to learn which were applied.
    async fn commit(&self, repository: &str, entries: Vec<ImportEntry>) -> Result<(), Error> {
        if entries.is_empty() {
            return Ok(());
        }
        self.propose(repository, &entries).await?;
        let mut applied = vec![true; entries.len()];
        if !self.dry_run {
            let read = |view: &dyn View| {
                let is_applied = |entry: &ImportEntry| {
                    let mark =
                        view.row(&keys::import::mark(repository, entry.kind(), &entry.name))?;
                    Ok(mark.unwrap_or_default().digest == entry.digest)
                };
                entries.iter().map(is_applied).collect()
            };
            applied = self.importer.metadata().read(read).await?;
        }
        for (entry, is_applied) in entries.into_iter().zip(applied) {
            if is_applied {
                self.reporter.count(|report| count_change(report, &entry));
            } else {
                let reason = "refused because of a quota, an immutable tag, a damaged blob or a \
                              concurrent change";
                self.reporter
                    .skipped(
                        repository,
                        label(entry.kind(), &entry.name),
                        reason.to_owned(),
                    )
                    .await;
            }
        }
        Ok(())
    }
}

fn total(report: &mut ImportReport, kind: Kind) -> &mut u64 {
    match kind {
        Kind::Blob => &mut report.links,
        Kind::Manifest => &mut report.manifests,
        Kind::Tag => &mut report.tags,
    }
}

fn count_change(report: &mut ImportReport, entry: &ImportEntry) {
    if entry.digest.is_empty() {
        report.tags_removed += 1;
        return;
    }
    *total(report, entry.kind()) += 1;
    report.manifests_added += u64::from(entry.kind() == Kind::Manifest);
    // An entry that only corrects a push time moves no tag.
    report.tags_updated += u64::from(entry.kind() == Kind::Tag && entry.previous != entry.digest);
}
