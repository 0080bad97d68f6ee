//! Confirms that an import saw the whole tree, before finalizing deletes what it did not import.
//!
//! The import walks directories. This check lists all link files in one flat listing instead, so a
//! store that omits entries from either listing makes the two disagree.

use futures::{StreamExt, TryStreamExt};
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_storage::{Error as StoreError, ObjectInfo};

use super::Error;
use super::limits::READS_CONCURRENT;
use super::plan::{Plan, Planner};
use super::scan::Scan;

enum Seen {
    ImportedTag,
    /// The key of a link that is neither imported, stale nor in conflict.
    NotImported(String),
    /// The listing may lack what the walk could read, such as files behind a symbolic link.
    Unreadable,
    Other,
}

/// Compares the tree with the report of a scan that has just ended without changes.
pub(super) async fn cross_check(scan: &Scan<'_>) -> Result<(), Error> {
    let prefix = format!("{}/", scan.tree.layout.directory("")?);
    let listing = scan.importer.store().list(&prefix);
    let checks = listing.map(|object| check(scan, &prefix, object));
    let mut checks = checks.buffer_unordered(READS_CONCURRENT).boxed();
    let report = scan.reporter.snapshot();
    let (mut tags, mut not_imported, mut is_readable) = (0, 0, true);
    while let Some(seen) = checks.try_next().await? {
        match seen {
            Seen::ImportedTag => tags += 1,
            Seen::NotImported(key) if not_imported == report.skipped => {
                return Err(disagreement(&format!(
                    "the import missed link files such as {key:?}"
                )));
            }
            Seen::NotImported(_) => not_imported += 1,
            Seen::Unreadable => is_readable = false,
            Seen::Other => {}
        }
    }
    if is_readable && tags < report.tags {
        return Err(disagreement(&format!(
            "a second listing has only {tags} of {} tags",
            report.tags
        )));
    }
    Ok(())
}

fn disagreement(detail: &str) -> Error {
    Error::Refused(format!(
        "not finalized: {detail}; make sure that Distribution is stopped and that the store \
         returns complete listings, then finalize again"
    ))
}

async fn check(
    scan: &Scan<'_>,
    prefix: &str,
    object: Result<ObjectInfo, StoreError>,
) -> Result<Seen, Error> {
    let object = match object.map_err(|error| scan.tree.classify(error)) {
        Err(Error::Damaged(_)) => return Ok(Seen::Unreadable),
        object => object?,
    };
    let path = object.key.as_str().strip_prefix(prefix);
    let Some((repository, kind, name)) = path.filter(|_| !object.unfinished).and_then(parse_link)
    else {
        return Ok(Seen::Other);
    };
    match Planner::new(scan, repository, kind, &name).addition().await {
        Ok(Plan::Unchanged) if kind == Kind::Tag => Ok(Seen::ImportedTag),
        Ok(Plan::Apply(_)) | Err(Error::Damaged(_)) => {
            Ok(Seen::NotImported(object.key.to_string()))
        }
        Ok(_) => Ok(Seen::Other),
        Err(error) => Err(error),
    }
}

/// The repository, kind and name of a link file, from its path below `repositories`.
fn parse_link(path: &str) -> Option<(&str, Kind, String)> {
    let (repository, rest) = path.split_once("/_")?;
    repository.parse::<RepositoryName>().ok()?;
    let (kind, name) = match rest.split('/').collect::<Vec<_>>()[..] {
        ["manifests", "tags", tag, "current", "link"] => (Kind::Tag, tag.to_owned()),
        [
            "manifests",
            "revisions",
            algorithm @ ("sha256" | "sha512"),
            hex,
            "link",
        ] => (Kind::Manifest, format!("{algorithm}:{hex}")),
        ["layers", algorithm @ ("sha256" | "sha512"), hex, "link"] => {
            (Kind::Blob, format!("{algorithm}:{hex}"))
        }
        _ => return None,
    };
    Some((repository, kind, name))
}
