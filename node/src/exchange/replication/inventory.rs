//! Finds in this site's metadata what the source's tags do not lead to.

use std::collections::{BTreeMap, HashSet};

use roadstead_cluster::metadata::keys;
use roadstead_cluster::metadata::view::ViewExt;
use roadstead_cluster::{image, trash};
use roadstead_proto::Digest;
use tokio::task::yield_now;

use super::Error;
use super::copier::Pair;
use super::limits::PAGE_ROWS;
use super::route::Route;
use crate::base::remote_registry::history::{Attachment, Trace};
use crate::content::registry::attachments;

/// One page of the source's untagged images that arrived since a time, and the manifest after
/// which the next page begins.
pub(super) fn untagged(
    rule: &Route,
    pair: &Pair,
    after: &str,
    since_unix_ms: u64,
) -> Result<(Vec<Digest>, Option<String>), Error> {
    let prefix = keys::manifests(pair.source.as_str());
    let rows = rule
        .local
        .read(|view| view.rows(&prefix, &prefix.start_after(after), PAGE_ROWS))?;
    // Referrers are copied with their subject.
    let digests = rows
        .iter()
        .filter(|(_, row)| row.unheld_since_ms.is_some() && row.subject.is_empty())
        .filter(|(_, row)| !row.is_cached && row.pushed_at_unix_ms >= since_unix_ms)
        .filter_map(|(key, _)| keys::last_part(key).parse().ok());
    let last = rows.last().map(|(key, _)| keys::last_part(key));
    Ok((digests.collect(), last))
}

/// Returns the referrers at a pull rule's target, by subject. It omits those of the images in
/// `compared`, and of their platforms and attachments.
pub(super) async fn uncompared_referrers(
    rule: &Route,
    pair: &Pair,
    compared: &HashSet<Digest>,
    deleted: &[Attachment],
) -> Result<BTreeMap<Digest, Vec<Digest>>, Error> {
    let name = pair.target.as_str();
    let is_compared = |subject: &Digest| {
        let owners = rule
            .local
            .read(|view| image::owners(view, name, subject.as_str()))?;
        let mut owners = owners.iter().flat_map(|it| it.parse::<Digest>());
        Ok::<_, Error>(owners.any(|it| compared.contains(&it)))
    };
    let (prefix, mut found) = (keys::manifests(name), BTreeMap::<_, Vec<_>>::new());
    let mut from = Some(Vec::new());
    while let Some(start) = from {
        let rows = rule
            .local
            .read(|view| view.rows(&prefix, &start, PAGE_ROWS))?;
        for (key, row) in rows.iter().filter(|(_, row)| row.is_replica) {
            if let (Ok(subject), Ok(digest)) = (row.subject.parse(), keys::last_part(key).parse())
                && !is_compared(&subject)?
            {
                found.entry(subject).or_default().push(digest);
            }
        }
        from = rows.last().map(|(key, _)| keys::after(key));
        yield_now().await;
    }
    // The source may sign an image again after deleting its last signature.
    for Attachment { subject, .. } in deleted {
        if !is_compared(subject)? {
            found.entry(subject.clone()).or_default();
        }
    }
    Ok(found)
}

/// Returns the attachments in this site's trash whose deletion concerns the other site: it still
/// holds, or it began a clean-up.
pub(super) async fn deleted_attachments(
    rule: &Route,
    pair: &Pair,
    is_wanted: impl Fn(&Digest) -> bool,
) -> Result<Vec<Attachment>, Error> {
    let (name, mut found) = (rule.local_name(pair).as_str(), Vec::new());
    let mut rows = rule.local.read(|view| trash::attachments(view, name))?;
    rows.dedup_by(|a, b| a.0 == b.0);
    for (reference, _, subject) in rows {
        let (Ok(reference), Ok(subject)) = (reference.parse(), subject.parse()) else {
            continue;
        };
        let attachment = Attachment { reference, subject };
        if !is_wanted(&attachment.subject) {
            continue;
        }
        let history = rule
            .local
            .read(|view| attachments::history(view, name, &attachment))?;
        let is_due = |trace: &Trace| match trace {
            Trace::Removed { is_clean_up, .. } => *is_clean_up && rule.is_push(),
            trace => matches!(trace, Trace::Deleted { .. }),
        };
        found.extend(history.traces.values().any(is_due).then_some(attachment));
        yield_now().await;
    }
    Ok(found)
}
