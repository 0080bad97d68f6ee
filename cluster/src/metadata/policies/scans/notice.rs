//! Reports the results of scans to webhooks.

use std::cmp::Reverse;

use roadstead_proto::rpc::metadata::PutManifest;
use roadstead_proto::rpc::scans::Scan;
use roadstead_proto::rpc::state::Notice;

use super::{count_once, platforms, scan, status, union, verdicts, with_indexes};
use crate::metadata::events::notices;
use crate::metadata::limits::SCAN_NOTICE_ITEMS_MAX;
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys, read};
use crate::metadata::{Fault, Transaction, View, level};

/// Reports the last attempt in a row.
pub(super) fn finished<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
    row: &Scan,
) -> Result<(), Fault> {
    let level = read::feature_level(transaction)?;
    let mut notice = describe(level, repository, digest, row);
    if level >= level::SHARED_SCANS {
        let (manifests, mut tags) = (with_indexes(transaction, repository, digest)?, Vec::new());
        for manifest in manifests.iter().take(SCAN_NOTICE_ITEMS_MAX) {
            let prefix = keys::tags_of(repository, manifest);
            for key in transaction.keys(&prefix, &[], SCAN_NOTICE_ITEMS_MAX)? {
                let tag = keys::last_part(&key);
                let row = read::tag(transaction, repository, &tag)?.unwrap_or_default();
                tags.push((Reverse(row.updated_at_unix_ms), tag, manifest));
            }
        }
        tags.sort();
        tags.truncate(SCAN_NOTICE_ITEMS_MAX);
        let mut candidates = tags.iter().map(|it| it.2).chain(&manifests);
        let index = candidates.find(|it| *it != digest).map(String::as_str);
        let tags = Vec::from_iter(tags.iter().map(|it| it.1.clone()));
        name(&mut notice, &tags, index);
    }
    notices::emit(transaction, notice)
}

/// Reports the existing results of an image that has got a tag or an index. No scan will follow
/// that push, so a pipeline would otherwise wait forever.
pub(in crate::metadata) fn pushed<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    put: &PutManifest,
) -> Result<(), Fault> {
    if status(transaction)?.is_none() {
        return Ok(());
    }
    let level = read::feature_level(transaction)?;
    if level < level::SHARED_SCANS {
        return Ok(());
    }
    let platforms = platforms(transaction, &put.repository, &put.digest)?;
    for platform in platforms.iter().take(SCAN_NOTICE_ITEMS_MAX) {
        let row = scan(transaction, &put.repository, platform)?.unwrap_or_default();
        let has_failed = !row.error.is_empty() && !row.is_postponed;
        if has_failed || verdicts(&row).any(|it| it.generation != 0) {
            let mut notice = describe(level, &put.repository, platform, &row);
            let index = (*platform != put.digest).then_some(put.digest.as_str());
            let tags = &put.tags[..put.tags.len().min(SCAN_NOTICE_ITEMS_MAX)];
            name(&mut notice, tags, index);
            notices::emit(transaction, notice)?;
        }
    }
    Ok(())
}

fn describe(level: u64, repository: &str, digest: &str, row: &Scan) -> Notice {
    let mut notice = Notice {
        action: notices::SCAN_FINISHED.to_owned(),
        repository: repository.to_owned(),
        digest: digest.to_owned(),
        scope: repository.to_owned(),
        ..Notice::default()
    };
    let mut summary = union(row).filter(|_| row.error.is_empty() || row.is_postponed);
    if let Some(summary) = summary.as_mut().filter(|_| level >= level::INVENTORIES) {
        count_once(summary.to_mut());
    }
    let texts = match &summary {
        Some(summary) => {
            let names = ["fixable", "unknown", "low", "medium", "high", "critical"];
            let counts = [&summary.fixable].into_iter().chain(&summary.counts);
            let numbers = names.map(str::to_owned).into_iter().zip(counts);
            notice.numbers = numbers.map(|(name, it)| (name, (*it).into())).collect();
            [("status", "scanned"), ("scanner", &summary.scanner)]
        }
        None => [("status", "failed"), ("error", &row.error)],
    };
    notice.texts = texts.map(|(name, it)| (name.into(), it.into())).into();
    if summary.as_ref().is_some_and(|it| it.lacks_packages) {
        let lacks_packages = true.to_string();
        notice
            .texts
            .insert("lacks_packages".to_owned(), lacks_packages);
    }
    if let Some(summary) = summary.filter(|it| !it.unsupported_os.is_empty()) {
        let system = summary.unsupported_os.clone();
        notice.texts.insert("unsupported_os".to_owned(), system);
    }
    notice
}

/// Adds the names by which a pipeline recognizes its push.
fn name(notice: &mut Notice, tags: &[String], index: Option<&str>) {
    if let Some(first) = tags.first() {
        notice.tag.clone_from(first);
        notice.texts.insert("tags".to_owned(), tags.join(","));
    }
    if let Some(index) = index {
        notice.texts.insert("index".to_owned(), index.to_owned());
    }
}
