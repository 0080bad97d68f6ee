//! Images in use: sources, such as Kubernetes clusters, report what they run, and the registry never
//! removes those images by itself.

pub mod limits;
pub mod metrics;
mod reference;
pub mod report;
mod resolve;
pub mod trashed;

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet};

use roadstead_auth::Principal;
use roadstead_base::conditions::review;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::metadata::limits::{IN_USE_IMAGES_MAX, IN_USE_SOURCES_MAX};
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::{Table, View};
use roadstead_cluster::{FromOutcome, Metadata, in_use, milliseconds, unix_ms};
use roadstead_proto::RepositoryGlob;
use roadstead_proto::rpc::admin::{
    BindSourceRequest, ImageUse, ReportInUseRequest, ReportInUseResponse, Source,
};
use roadstead_proto::rpc::metadata::change_in_use::{Begin, Bind, Change, Forget, Step};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{ChangeInUse, Deletion, ReportBegun};
use roadstead_proto::rpc::state::{InUseImage, InUseSource};

use self::limits::{
    NAME_BYTES_MAX, PATTERNS_MAX, SILENT_AFTER, TRASHED_MAX, UNREAD_BYTES_MAX, UNREAD_MAX,
};
use crate::WriteAccess;

fn unknown(name: &str) -> OperationError {
    OperationError::NotFound(format!(
        "in-use source `{name:.128}` not found; see `roadstead in-use list`"
    ))
}

async fn change<T: FromOutcome>(
    metadata: &Metadata,
    name: &str,
    change: Change,
) -> Result<T, OperationError> {
    let command = ChangeInUse {
        source: name.to_owned(),
        change: Some(change),
    };
    let result = metadata.execute(Action::ChangeInUse(command)).await;
    result.map_err(|error| match error.reason() {
        Some(Reason::SourceUnknown) => unknown(name),
        Some(Reason::ReportSuperseded) => OperationError::Conflict(format!("a later report of `{name}` replaced this one")),
        Some(Reason::LimitExceeded) => OperationError::Conflict(format!(
            "a cluster has at most {IN_USE_SOURCES_MAX} in-use sources, of {IN_USE_IMAGES_MAX} images each"
        )),
        _ => error.into(),
    })
}

fn describe(name: String, row: InUseSource) -> Source {
    Source {
        is_silent: in_use::silence_ms(&row, unix_ms()) > row.silent_after_ms,
        name,
        identity: row.identity,
        repositories: row.repositories,
        silent_after_ms: row.silent_after_ms,
        reported_at_unix_ms: row.reported_at_unix_ms,
        images: row.images,
        unread: row.unread,
    }
}

/// Returns a source.
#[boxed]
pub async fn find(metadata: &Metadata, name: &str) -> Result<Option<Source>, OperationError> {
    let row = metadata.read(|view| in_use::source(view, name)).await?;
    Ok(row.map(|row| describe(name.to_owned(), row)))
}

/// Returns all sources.
#[boxed]
pub async fn list(metadata: &Metadata) -> Result<Vec<Source>, OperationError> {
    let rows = metadata.read(|view| in_use::sources(view)).await?;
    Ok(rows
        .into_iter()
        .map(|(name, row)| describe(name, row))
        .collect())
}

/// Returns the stored images that a source reports, each as `REPOSITORY@DIGEST`.
#[boxed]
pub async fn images(metadata: &Metadata, name: String) -> Result<Vec<String>, OperationError> {
    let source = metadata.read(|view| in_use::source(view, &name)).await?;
    let (source, reader) = (source.ok_or_else(|| unknown(&name))?, metadata.clone());
    let query = move |view: &dyn View| {
        let (mut digests, mut images) = (Vec::new(), Vec::new());
        in_use::for_each_image(view, &name, |digest, _| digests.push(digest))?;
        for digest in digests {
            let holders = keys::holders_of_manifest(&digest);
            for (key, _) in view.scan(Table::ManifestIn, holders.bytes(), &[], IN_USE_IMAGES_MAX)? {
                let repository = keys::last_part(&key);
                if images.len() <= IN_USE_IMAGES_MAX && in_use::covers(&source, &repository) {
                    images.push(format!("{repository}@{digest}"));
                }
            }
        }
        Ok(images)
    };
    let images = spawn_blocking(move || reader.read_local(query)).await??;
    if images.len() > IN_USE_IMAGES_MAX {
        return Err(OperationError::Conflict(format!(
            "the source uses more than {IN_USE_IMAGES_MAX} stored images; narrow its repositories"
        )));
    }
    Ok(images)
}

/// Creates a source or replaces its settings. Its images stay.
#[boxed]
pub async fn bind(
    metadata: &Metadata,
    request: BindSourceRequest,
) -> Result<Source, OperationError> {
    let BindSourceRequest {
        name,
        identity,
        repositories,
        silent_after_ms,
    } = request;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.len() > NAME_BYTES_MAX
        || !name.starts_with(|it: char| it.is_ascii_alphanumeric())
        || !name.bytes().all(is_allowed)
    {
        return Err(OperationError::Invalid(format!(
            "a source's name has at most {NAME_BYTES_MAX} letters, digits and `._-`, and begins with a letter or digit"
        )));
    }
    if identity.len() > 2 * NAME_BYTES_MAX || identity.chars().any(char::is_control) {
        return Err(OperationError::Invalid(
            "the identity is not a user name".to_owned(),
        ));
    }
    if !(1..=PATTERNS_MAX).contains(&repositories.len()) {
        return Err(OperationError::Invalid(format!(
            "specify from 1 to {PATTERNS_MAX} repository patterns"
        )));
    }
    for pattern in &repositories {
        pattern
            .parse::<RepositoryGlob>()
            .map_err(|error| OperationError::Invalid(error.to_string()))?;
    }
    let settings = Bind {
        identity,
        repositories,
        silent_after_ms: Some(silent_after_ms)
            .filter(|it| *it > 0)
            .unwrap_or(milliseconds(SILENT_AFTER)),
    };
    change::<()>(metadata, &name, Change::Bind(settings)).await?;
    find(metadata, &name).await?.ok_or_else(|| unknown(&name))
}

/// Removes a source and the protection of its images.
#[boxed]
pub async fn forget(metadata: &Metadata, name: &str) -> Result<(), OperationError> {
    while !change::<Deletion>(metadata, name, Change::Forget(Forget {}))
        .await?
        .is_finished
    {}
    Ok(())
}

/// A report whose references are valid.
pub struct Report {
    references: Vec<(reference::Reference, ImageUse)>,
    unread: Vec<String>,
    allow_empty: bool,
}

fn empty(problem: &str) -> OperationError {
    OperationError::Invalid(format!(
        "{problem}, which would end all protection; if that is intended, pass `--allow-empty`, or \
         `allow_empty=true` over HTTP"
    ))
}

impl Report {
    pub fn new(request: ReportInUseRequest) -> Result<Self, OperationError> {
        let ReportInUseRequest {
            references,
            allow_empty,
            unread,
            ..
        } = request;
        let unread = unread.iter().take(UNREAD_MAX).map(|it| {
            it[..it.floor_char_boundary(UNREAD_BYTES_MAX)].replace(char::is_control, " ")
        });
        if references.is_empty() && !allow_empty {
            return Err(empty("the report names no image"));
        }
        if references.len() > IN_USE_IMAGES_MAX {
            return Err(OperationError::Invalid(report::too_many()));
        }
        let parse = |it: ImageUse| Ok((it.image.parse().map_err(OperationError::Invalid)?, it));
        let references = references.into_iter().map(parse);
        Ok(Self {
            references: references.collect::<Result<_, OperationError>>()?,
            unread: unread.collect(),
            allow_empty,
        })
    }

    /// Replaces the images that a source protects. With `access`, also restores them from the trash.
    pub async fn submit(
        self,
        metadata: &Metadata,
        name: &str,
        access: Option<WriteAccess>,
    ) -> Result<ReportInUseResponse, OperationError> {
        if metadata
            .withheld()?
            .is_some_and(|withheld| withheld.has_source(name))
        {
            let refusal = format!("in-use source {name} {}", review::reason());
            return Err(RegistryError::Denied(refusal.into()).into());
        }
        let ReportBegun { report } = change(metadata, name, Change::Begin(Begin {})).await?;
        // The barrier makes this node's state include the steps of every earlier report.
        let row = metadata.read(|view| in_use::source(view, name)).await?;
        let row = row.ok_or_else(|| unknown(name))?;
        let may_be_empty = self.allow_empty || row.images == 0;
        let (reader, source) = (metadata.clone(), name.to_owned());
        let compare = move |view: &dyn View| {
            let (mut added, unresolved) = resolve::digests(view, &row, self.references)?;
            let (images, mut removed, mut kept) = (added.len() as u64, Vec::new(), 0);
            in_use::for_each_image(view, &source, |digest, stored| {
                match added.get_mut(&digest) {
                    None => removed.push(digest),
                    Some(image) => {
                        kept += 1;
                        image.is_pending &= stored.is_pending;
                        if *image == stored {
                            added.remove(&digest);
                        }
                    }
                }
            })?;
            let response = ReportInUseResponse {
                images,
                added: images - kept,
                removed: removed.len() as u64,
                unresolved: unresolved.all,
                ..ReportInUseResponse::default()
            };
            Ok((added, removed, unresolved.without_digest, response))
        };
        let (added, removed, unresolved, response) =
            spawn_blocking(move || reader.read_local(compare)).await??;
        if response.images == 0 && !may_be_empty {
            return Err(empty(
                "the source's repositories have none of the reported tags",
            ));
        } else if response.images > IN_USE_IMAGES_MAX as u64 {
            return Err(OperationError::Invalid(report::too_many()));
        }

        let unread = self.unread;
        let (mut added, mut removed) = (added.into_iter(), removed.into_iter());
        loop {
            let batch: BTreeMap<_, _> = added.by_ref().take(limits::DIGESTS_PER_COMMAND).collect();
            let step = Step {
                report,
                removed: removed
                    .by_ref()
                    .take(limits::DIGESTS_PER_COMMAND - batch.len())
                    .collect(),
                added: batch,
                unread: unread.clone(),
                unresolved,
                is_last: added.len() + removed.len() == 0,
            };
            let is_last = step.is_last;
            change::<()>(metadata, name, Change::Step(step)).await?;
            if is_last {
                break;
            }
        }
        let (restored, kept) = Box::pin(trashed::rescue(metadata, access)).await?;
        let names = |all: Vec<trashed::Used>| {
            let own = all.iter().filter(|it| it.how.sources.contains(name));
            BTreeSet::from_iter(own.map(trashed::Used::image))
                .into_iter()
                .take(TRASHED_MAX)
                .collect()
        };
        Ok(ReportInUseResponse {
            restored: names(restored),
            trashed: names(kept),
            ..response
        })
    }
}

/// Keeps the workloads that a client may see in a repository. Other projects may run the same digest.
pub fn visible(
    principal: &Principal,
    repository: &str,
    mut users: Vec<(String, InUseImage)>,
) -> Vec<(String, InUseImage)> {
    let sees_all =
        principal.role().is_some() || !principal.is_scoped() && principal.standing().is_none();
    for (_, image) in users.iter_mut().filter(|_| !sees_all) {
        image.workloads = image
            .by_repository
            .remove(repository)
            .unwrap_or_default()
            .names;
    }
    users
}
