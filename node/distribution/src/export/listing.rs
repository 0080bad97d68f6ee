//! Lists everything that an export writes.

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use roadstead_base::error::limits::MANIFEST_BYTES_MAX;
use roadstead_cluster::metadata::content::import::owns_tag;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::keys::Prefix;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::retention::push_time;
use roadstead_cluster::{Error, Metadata, read};
use roadstead_proto::Algorithm;
use roadstead_proto::digest_tag::{referrers_subject, referrers_tag};
use roadstead_proto::media_type::OCI_IMAGE_INDEX;
use roadstead_proto::rpc::admin::export_item::Item;
use roadstead_proto::rpc::admin::{ExportItem, ExportedTag};
use roadstead_proto::rpc::metadata::import_entry::Kind;
use serde_json::json;

/// Names that one read returns.
const PAGE_LENGTH: usize = 256;

pub(crate) type Listing<T> = BoxStream<'static, Result<T, Error>>;

/// The items for one name. Empty if it was deleted after it was listed.
type Found = Result<Vec<ExportItem>, Fault>;

/// Lists tags, then manifests, then blobs. A push writes them in the opposite order, so every
/// listed tag is complete even while clients push.
pub fn list(metadata: Metadata) -> Listing<ExportItem> {
    let repositories = names(metadata.clone(), keys::repositories());
    let listings = repositories.map_ok(move |name| {
        items(&metadata, &name, keys::tags(&name), tag)
            .chain(items(&metadata, &name, keys::manifests(&name), manifest))
            .chain(items(&metadata, &name, keys::links(&name), blob))
    });
    listings.try_flatten().boxed()
}

fn names<R: 'static>(metadata: Metadata, prefix: Prefix<R>) -> Listing<String> {
    let pages = stream::try_unfold(
        (metadata, prefix, Vec::<u8>::new()),
        |(metadata, prefix, from)| async move {
            let page = metadata
                .read(|view| view.keys(&prefix, &from, PAGE_LENGTH))
                .await?;
            let next = page.last().map(|key| keys::after(key));
            let names = stream::iter(page).map(|key| Ok(keys::last_part(&key)));
            Ok::<_, Error>(next.map(|next| (names, (metadata, prefix, next))))
        },
    );
    pages.try_flatten().boxed()
}

fn items<R: 'static>(
    metadata: &Metadata,
    repository: &str,
    prefix: Prefix<R>,
    find: fn(&dyn View, &str, &str) -> Found,
) -> Listing<ExportItem> {
    let (metadata, repository) = (metadata.clone(), repository.to_owned());
    let found = names(metadata.clone(), prefix).map(move |name| {
        let name = name?;
        let found = metadata.read_local(|view| find(view, &repository, &name))?;
        Ok::<_, Error>(stream::iter(found).map(Ok))
    });
    found.try_flatten().boxed()
}

fn item(repository: &str, digest: &str, item: Item) -> ExportItem {
    ExportItem {
        repository: repository.to_owned(),
        digest: digest.to_owned(),
        item: Some(item),
        tag_details: None,
    }
}

fn tag(view: &dyn View, repository: &str, tag: &str) -> Found {
    if let Some(subject) = referrers_subject(tag)
        && read::manifest(view, repository, subject.as_str())?.is_some()
        && referrers_index(view, repository, subject.as_str())?.is_some()
    {
        // It is outdated, and is written with its subject.
        return Ok(Vec::new());
    }
    let Some(row) = read::tag(view, repository, tag)? else {
        return Ok(Vec::new());
    };
    if is_partly_cached(view, repository, &row.digest)? {
        return Ok(Vec::new());
    }
    let mark = view.row(&keys::import::mark(repository, Kind::Tag, tag))?;
    let details = ExportedTag {
        pushed_unix_ms: push_time(&row).unwrap_or_default(),
        updated_unix_ms: row.updated_at_unix_ms,
        is_imported: owns_tag(mark.as_ref(), Some(&row)),
        imported_digest: mark.unwrap_or_default().digest,
        is_generated: false,
    };
    Ok(vec![ExportItem {
        tag_details: Some(details),
        ..item(repository, &row.digest, Item::Tag(tag.to_owned()))
    }])
}

/// Whether the cache has yet to fetch part of an image. Its tag would not pull from the export.
fn is_partly_cached(view: &dyn View, repository: &str, digest: &str) -> Result<bool, Fault> {
    let (mut pending, mut visited) = (vec![digest.to_owned()], std::collections::HashSet::new());
    while let Some(digest) = pending.pop() {
        match read::manifest(view, repository, &digest)? {
            Some(row) if row.is_cached => {
                let contents = view.row(&keys::contents(repository, &digest))?;
                let digests = contents.unwrap_or_default().digests.into_iter();
                pending.extend(digests.filter(|it| visited.insert(it.clone())));
            }
            None if !view.has(&keys::link(repository, &digest))? => return Ok(true),
            _ => {}
        }
    }
    Ok(false)
}

fn blob(view: &dyn View, repository: &str, digest: &str) -> Found {
    let row = read::blob(view, repository, digest)?;
    Ok(Vec::from_iter(row.map(|row| {
        item(repository, digest, Item::BlobSize(row.blob.size))
    })))
}

fn manifest(view: &dyn View, repository: &str, digest: &str) -> Found {
    if read::manifest(view, repository, digest)?.is_none() {
        return Ok(Vec::new());
    }
    let body = read::manifest_body(view, repository, digest)?;
    let mut found = vec![item(repository, digest, Item::Manifest(body))];
    if let Some((index, updated_unix_ms)) = referrers_index(view, repository, digest)? {
        let index_digest = Algorithm::Sha256.digest(&index).to_string();
        let tag = referrers_tag(digest);
        let mark = view.row(&keys::import::mark(repository, Kind::Tag, &tag))?;
        let details = ExportedTag {
            updated_unix_ms,
            imported_digest: mark.unwrap_or_default().digest,
            is_generated: true,
            ..ExportedTag::default()
        };
        found.push(item(repository, &index_digest, Item::Manifest(index)));
        found.push(ExportItem {
            tag_details: Some(details),
            ..item(repository, &index_digest, Item::Tag(tag))
        });
    }
    Ok(found)
}

/// The index for a manifest's referrers tag, with as many referrers as fit, and the time of its
/// last change. `None` if the tag is unnecessary, up to date, or used for something else.
fn referrers_index(
    view: &dyn View,
    repository: &str,
    subject: &str,
) -> Result<Option<(Bytes, u64)>, Fault> {
    let existing = read::tag(view, repository, &referrers_tag(subject))?;
    if existing
        .as_ref()
        .is_some_and(|tag| tag.media_type != OCI_IMAGE_INDEX || tag.digest == subject)
    {
        return Ok(None);
    }
    let existing = existing.unwrap_or_default();
    let (existing, mut updated_unix_ms) = (existing.digest, existing.updated_at_unix_ms);
    let mut index = json!({ "schemaVersion": 2, "mediaType": OCI_IMAGE_INDEX, "manifests": [] });
    let (mut descriptors, mut bytes) = (Vec::new(), index.to_string().len());
    let (mut last, mut is_current) = (None::<String>, true);
    while let Some(referrer) = read::referrers(view, repository, subject, last.as_deref(), 1)?
        .items
        .pop()
    {
        let (digest, row) = (referrer.digest, referrer.manifest);
        let mut descriptor =
            json!({ "mediaType": row.media_type, "digest": digest, "size": row.size });
        if !row.artifact_type.is_empty() {
            descriptor["artifactType"] = json!(row.artifact_type);
        }
        if !row.annotations.is_empty() {
            descriptor["annotations"] = json!(row.annotations);
        }
        bytes += descriptor.to_string().len() + 1;
        if bytes > MANIFEST_BYTES_MAX {
            break;
        }
        descriptors.push(descriptor);
        updated_unix_ms = updated_unix_ms.max(row.pushed_at_unix_ms);
        is_current &= view.has(&keys::reference(repository, &digest, &existing))?;
        last = Some(digest);
    }
    index["manifests"] = descriptors.into();
    Ok((!is_current).then(|| (index.to_string().into(), updated_unix_ms)))
}
