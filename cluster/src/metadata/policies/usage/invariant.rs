//! Recomputes all sizes, for the invariant checker.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::rpc::state::{Counter, Manifest, PrefixUsage};

use crate::metadata::accounts::resources;
use crate::metadata::policies::policy;
use crate::metadata::state::keys;
use crate::metadata::state::keys::Prefix;
use crate::metadata::state::view::ViewExt;
use crate::metadata::{Fault, Table, View};

/// Checks that only linked blobs count, that all referenced blobs count, and that sizes and limits
/// equal their sources.
pub(in crate::metadata) fn check<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let mut repositories = BTreeMap::<String, u64>::new();
    let mut prefixes = BTreeMap::<Vec<u8>, PrefixUsage>::new();
    let mut distinct = BTreeSet::new();
    for (key, row) in view.rows(&Prefix::<Counter>::whole(Table::Counted), &[], usize::MAX)? {
        let digest = keys::parts(&key).swap_remove(0);
        let repository = keys::policy::counted_repository(&key);
        let size = view.row(&keys::blob(&digest))?.map(|blob| blob.size);
        if size != Some(row.value) || !view.has(&keys::link(&repository, &digest))? {
            violations.push(format!("{digest} is miscounted in {repository}"));
        }
        for prefix in super::prefixes_of(&repository) {
            if row.value > 0 && distinct.insert((prefix.to_owned(), digest.clone())) {
                let usage = prefixes.entry(prefix.into()).or_default();
                usage.size += row.value;
                if super::share_under(view, &digest, prefix)? == super::Share::Pending {
                    usage.pending += row.value;
                    usage.pending_until_ms = super::prefix(view, prefix)?.pending_until_ms;
                }
            }
        }
        *repositories.entry(repository).or_default() += row.value;
    }
    for (key, row) in view.rows(
        &Prefix::<Manifest>::whole(Table::Manifests),
        &[],
        usize::MAX,
    )? {
        for prefix in
            super::prefixes_of(&keys::parts(&key)[0]).filter(|_| row.is_counted && row.size > 0)
        {
            prefixes.entry(prefix.into()).or_default().manifest_bytes += row.size;
        }
    }
    for (key, row) in view.rows(&keys::trash::manifests_beginning(""), &[], usize::MAX)? {
        let Some(row) = row.manifest.filter(|it| it.is_counted && it.size > 0) else {
            continue;
        };
        for prefix in super::prefixes_of(&keys::parts(&key)[1]) {
            prefixes.entry(prefix.into()).or_default().manifest_bytes += row.size;
        }
    }
    let global = policy::current(view)?.policy.unwrap_or_default().quotas;
    for quota in global.into_iter().chain(resources::policies::quotas(view)?) {
        let limit = &mut prefixes.entry(quota.prefix.into()).or_default().limit;
        *limit = Some(limit.map_or(quota.size, |other| other.min(quota.size)));
    }
    let stored = view.rows(&Prefix::<PrefixUsage>::whole(Table::Usage), &[], usize::MAX)?;
    if stored != Vec::from_iter(prefixes) {
        violations.push("prefix usage does not match the counted blobs and quotas".to_owned());
    }
    for (key, row) in view.rows(&keys::repositories(), &[], usize::MAX)? {
        let name = keys::last_part(&key);
        if row.size != repositories.remove(&name).unwrap_or_default() {
            violations.push(format!("repository {name} has the wrong size"));
        }
    }
    if super::is_complete(view)? {
        for (key, _) in view.scan(Table::Links, &[], &[], usize::MAX)? {
            let parts = keys::parts(&key);
            let (repository, digest) = (&parts[0], &parts[1]);
            if view.any(&keys::references(repository, digest))?
                && view
                    .row(&keys::policy::share(digest, repository))?
                    .is_none_or(|it| it.is_pending)
            {
                violations.push(format!(
                    "referenced {digest} does not count in {repository}"
                ));
            }
        }
    }
    Ok(())
}
