//! Checks of the invariants that every state must satisfy, for use in tests.
//!
//! The terms follow `ARCHITECTURE.md`. A check reads every row, so it must not run on a hot path.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::rpc::state::{self, object};

use super::keys::{self, Prefix};
use super::view::{Fault, View, ViewExt};

/// Returns a description of each violated invariant.
///
/// # Errors
/// Returns a [`Fault`] if a row cannot be read or decoded.
pub fn check<V: View + ?Sized>(view: &V) -> Result<Vec<String>, Fault> {
    let mut violations = Vec::new();
    check_blobs(view, &mut violations)?;
    check_candidates(view, &mut violations)?;
    check_objects(view, &mut violations)?;
    check_manifests(view, &mut violations)?;
    check_tags(view, &mut violations)?;
    check_counters(view, &mut violations)?;
    check_credentials(view, &mut violations)?;
    crate::metadata::content::import::check(view, &mut violations)?;
    crate::metadata::content::description::check(view, &mut violations)?;
    crate::metadata::events::check(view, &mut violations)?;
    crate::metadata::policies::scans::invariant::check(view, &mut violations)?;
    crate::metadata::accounts::resources::check(view, &mut violations)?;
    crate::metadata::policies::usage::invariant::check(view, &mut violations)?;
    crate::metadata::recovery::trash::invariant::check(view, &mut violations)?;
    crate::metadata::policies::in_use::check(view, &mut violations)?;
    Ok(violations)
}

fn all<V: View + ?Sized, R: prost::Message + Default>(
    view: &V,
    table: keys::Table,
) -> Result<Vec<(Vec<u8>, R)>, Fault> {
    view.rows(&Prefix::whole(table), &[], usize::MAX)
}

/// Checks that each link has a blob record and a reverse index entry, and that each blob record has
/// the correct link count and a live object.
fn check_blobs<V: View + ?Sized>(view: &V, violations: &mut Vec<String>) -> Result<(), Fault> {
    let mut linked: BTreeMap<String, u64> = BTreeMap::new();
    for (key, _) in all::<_, state::Link>(view, keys::Table::Links)? {
        let parts = keys::parts(&key);
        let (repository, digest) = (&parts[0], &parts[1]);
        *linked.entry(digest.clone()).or_default() += 1;
        if !view.has(&keys::blob(digest))? {
            violations.push(format!(
                "link of {digest} in {repository} has no blob record"
            ));
        }
        if !view.has(&keys::linked_in(digest, repository))? {
            violations.push(format!("link of {digest} in {repository} has no mirror"));
        }
    }
    for (key, _) in all::<_, state::Presence>(view, keys::Table::LinkedIn)? {
        let parts = keys::parts(&key);
        if !view.has(&keys::link(&parts[1], &parts[0]))? {
            violations.push(format!(
                "mirror of {} in {} has no link",
                parts[0], parts[1]
            ));
        }
    }
    for (key, blob) in all::<_, state::Blob>(view, keys::Table::Blobs)? {
        let digest = keys::last_part(&key);
        let links = linked.get(&digest).copied().unwrap_or_default();
        if links != blob.links || links == 0 && !view.any(&keys::trash::pins(&digest))? {
            violations.push(format!(
                "blob {digest} has {links} links and counts {}",
                blob.links
            ));
        }
        let object = view
            .row(&keys::object(&blob.object_key))?
            .unwrap_or_default();
        if object.state != Some(object::State::Live(digest.clone())) {
            violations.push(format!("the object of {digest} is {:?}", object.state));
        }
    }
    Ok(())
}

/// Checks that exactly the unreferenced links are candidates, each keyed by the end of its hold.
fn check_candidates<V: View + ?Sized>(view: &V, violations: &mut Vec<String>) -> Result<(), Fault> {
    let mut expected = BTreeSet::new();
    for (key, link) in all::<_, state::Link>(view, keys::Table::Links)? {
        let parts = keys::parts(&key);
        if !view.any(&keys::references(&parts[0], &parts[1]))? {
            let key = keys::candidate(link.hold_until_ms, &parts[0], &parts[1]);
            expected.insert(key.bytes().to_vec());
        }
    }
    let found = all::<_, state::Presence>(view, keys::Table::Candidates)?;
    let found: BTreeSet<_> = found.into_iter().map(|(key, _)| key).collect();
    if found != expected {
        violations.push("the candidates are not the links without references".to_owned());
    }
    Ok(())
}

/// Checks that each object's state matches the upload, blob or queue entry that refers to it.
fn check_objects<V: View + ?Sized>(view: &V, violations: &mut Vec<String>) -> Result<(), Fault> {
    let mut reclaimed = BTreeSet::new();
    for (key, object) in all::<_, state::Object>(view, keys::Table::Objects)? {
        let object_key = keys::last_part(&key);
        let holds = match object.state {
            Some(object::State::Uploading(upload)) => view
                .row(&keys::upload(&upload))?
                .is_some_and(|row| row.object_key == object_key || row.former_key == object_key),
            Some(object::State::Live(digest)) => view
                .row(&keys::blob(&digest))?
                .is_some_and(|row| row.object_key == object_key),
            Some(object::State::Reclaimed(row)) => {
                reclaimed.insert(
                    keys::reclaimable(row.since_ms, &object_key)
                        .bytes()
                        .to_vec(),
                );
                true
            }
            None => false,
        };
        if !holds {
            violations.push(format!("object {object_key} is not what its state says"));
        }
    }
    let found = all::<_, state::Presence>(view, keys::Table::Reclaimable)?;
    if found
        .into_iter()
        .map(|(key, _)| key)
        .collect::<BTreeSet<_>>()
        != reclaimed
    {
        violations.push("the reclaimable rows are not the reclaimed objects".to_owned());
    }
    for (key, row) in all::<_, state::Upload>(view, keys::Table::Uploads)? {
        let upload = keys::last_part(&key);
        for object_key in [&row.object_key, &row.former_key] {
            let object = view.row(&keys::object(object_key))?.unwrap_or_default();
            let is_own = object.state == Some(object::State::Uploading(upload.clone()));
            if !object_key.is_empty() && !is_own {
                violations.push(format!(
                    "upload {upload} writes to {object_key}, not its own"
                ));
            }
        }
        if row.released && !row.former_key.is_empty() {
            violations.push(format!("upload {upload} was released without a checkpoint"));
        }
    }
    Ok(())
}

/// Checks that each manifest has its body and reverse index entry, and that the reference rows
/// match the manifests' contents exactly.
fn check_manifests<V: View + ?Sized>(view: &V, violations: &mut Vec<String>) -> Result<(), Fault> {
    let (mut references, mut referrers, mut held_in) = (BTreeSet::new(), BTreeSet::new(), 0);
    let unheld = view.keys(&keys::all_unheld(), &[], usize::MAX)?;
    let mut unheld: BTreeSet<Vec<u8>> = unheld.into_iter().collect();
    for (key, row) in all::<_, state::Manifest>(view, keys::Table::Manifests)? {
        let parts = keys::parts(&key);
        let (repository, digest) = (parts[0].as_str(), parts[1].as_str());
        held_in += 1;
        let body = view.row(&keys::manifest_body(repository, digest))?;
        if body.is_none_or(|body| body.body.len() as u64 != row.size) {
            violations.push(format!("manifest {digest} has no body of its size"));
        }
        if !view.has(&keys::manifest_in(digest, repository))? {
            violations.push(format!("manifest {digest} has no mirror for {repository}"));
        }
        for content in view
            .row(&keys::contents(repository, digest))?
            .unwrap_or_default()
            .digests
        {
            references.insert(
                keys::reference(repository, &content, digest)
                    .bytes()
                    .to_vec(),
            );
        }
        if !row.subject.is_empty() {
            let key = keys::referrer(repository, &row.subject, digest);
            referrers.insert(key.bytes().to_vec());
        }
        let is_held = view.any(&keys::tags_of(repository, digest))?
            || view.any(&keys::references(repository, digest))?;
        if is_held == row.unheld_since_ms.is_some() {
            violations.push(format!(
                "manifest {digest} of {repository} is held and unheld at once"
            ));
        }
        if row.deleting != view.has(&keys::deletion(repository, digest))? {
            violations.push(format!(
                "the deletion of {digest} of {repository} is not listed"
            ));
        }
        if let Some(since_ms) = row.unheld_since_ms {
            let key = keys::unheld(since_ms, repository, digest);
            if !unheld.remove(key.bytes()) && !will_be_released(view, repository, digest, &row)? {
                violations.push(format!("nobody would find unheld {digest} of {repository}"));
            }
        }
    }
    if !unheld.is_empty() {
        violations.push("there are rows of unheld manifests that are held or gone".to_owned());
    }
    let rows = |table| -> Result<BTreeSet<Vec<u8>>, Fault> {
        Ok(all::<_, state::Presence>(view, table)?
            .into_iter()
            .map(|(key, _)| key)
            .collect())
    };
    if rows(keys::Table::References)? != references {
        violations.push("the references are not what the manifests point at".to_owned());
    }
    if rows(keys::Table::Referrers)? != referrers {
        violations.push("the referrers are not the manifests with a subject".to_owned());
    }
    if rows(keys::Table::ManifestIn)?.len() != held_in {
        violations.push("there are mirrors of manifests that are not there".to_owned());
    }
    check_leftover_rows(view, violations)
}

/// Returns whether an unheld manifest without a row in `unheld` can still be removed: either the
/// deletion of its subject will queue it again, or its repository is being deleted.
fn will_be_released<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
    manifest: &state::Manifest,
) -> Result<bool, Fault> {
    let in_repository = view.row(&keys::repository(repository))?;
    if in_repository.is_some_and(|row| row.deleting) {
        return Ok(true);
    }
    let Some(subject) = view.row(&keys::manifest(repository, &manifest.subject))? else {
        return Ok(false);
    };
    let deletion = view.row(&keys::deletion(repository, &manifest.subject))?;
    let last = deletion.map(|row| row.last_referrer).unwrap_or_default();
    Ok(!subject.deleting || last.as_str() < digest)
}

/// Checks that no row that belongs to a manifest outlives the manifest.
fn check_leftover_rows<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    for table in [
        keys::Table::Activity,
        keys::Table::Contents,
        keys::Table::Deletions,
        keys::Table::ManifestBodies,
    ] {
        for (key, _) in view.scan(table, &[], &[], usize::MAX)? {
            let parts = keys::parts(&key);
            let exists = if parts[1].is_empty() {
                let repository = view.row(&keys::repository(&parts[0]))?;
                repository.is_some_and(|row| row.deleting)
            } else {
                view.has(&keys::manifest(&parts[0], &parts[1]))?
            };
            if !exists {
                let (name, [repository, digest]) = (table.name(), [&parts[0], &parts[1]]);
                violations.push(format!("{name} of {digest} of {repository} were left over"));
            }
        }
    }
    Ok(())
}

/// Checks that each tag points to a manifest of its repository and matches the reverse index.
fn check_tags<V: View + ?Sized>(view: &V, violations: &mut Vec<String>) -> Result<(), Fault> {
    let mut mirrors = BTreeSet::new();
    for (key, row) in all::<_, state::Tag>(view, keys::Table::Tags)? {
        let parts = keys::parts(&key);
        let (repository, tag) = (&parts[0], &parts[1]);
        match view.row(&keys::manifest(repository, &row.digest))? {
            None => violations.push(format!("tag {tag} of {repository} points at nothing")),
            Some(manifest)
                if (&manifest.media_type, manifest.size) != (&row.media_type, row.size) =>
            {
                violations.push(format!(
                    "tag {tag} of {repository} describes another manifest"
                ));
            }
            Some(_) => {}
        }
        mirrors.insert(
            keys::tagged_by(repository, &row.digest, tag)
                .bytes()
                .to_vec(),
        );
    }
    let found = all::<_, state::Presence>(view, keys::Table::TaggedBy)?;
    if found
        .into_iter()
        .map(|(key, _)| key)
        .collect::<BTreeSet<_>>()
        != mirrors
    {
        violations.push("the tags and their mirror disagree".to_owned());
    }
    Ok(())
}

/// Checks that each repository's counters equal a recount, and that a repository has a row in
/// `deletions` exactly while it is being deleted.
fn check_counters<V: View + ?Sized>(view: &V, violations: &mut Vec<String>) -> Result<(), Fault> {
    let mut counted: BTreeMap<String, [u64; 3]> = BTreeMap::new();
    let tables = [
        keys::Table::Manifests,
        keys::Table::Tags,
        keys::Table::Links,
    ];
    for (column, table) in tables.into_iter().enumerate() {
        for (key, _) in view.scan(table, &[], &[], usize::MAX)? {
            let repository = keys::parts(&key).swap_remove(0);
            counted.entry(repository).or_default()[column] += 1;
        }
    }
    for (key, row) in all::<_, state::Repository>(view, keys::Table::Repositories)? {
        let name = keys::last_part(&key);
        let counters = [row.manifests, row.tags, row.links];
        if counted.remove(&name).unwrap_or_default() != counters {
            violations.push(format!("repository {name} counts {counters:?} wrongly"));
        }
        if row.deleting != view.has(&keys::deletion(&name, ""))? {
            violations.push(format!("the deletion of {name} is not listed"));
        }
    }
    for name in counted.keys() {
        violations.push(format!("repository {name} has rows but no row of its own"));
    }
    Ok(())
}

/// Checks that the account and robot counts are exact, and that each signing key belongs to a
/// different current member.
fn check_credentials<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let accounts = all::<_, state::Account>(view, keys::Table::Accounts)?.len() as u64;
    let count = view
        .row(&keys::accounts::count())?
        .unwrap_or_default()
        .value;
    if accounts != count {
        violations.push(format!(
            "{accounts} accounts exist, but the count is {count}"
        ));
    }
    let robots = all::<_, state::Robot>(view, keys::Table::Robots)?.len() as u64;
    let count = view.row(&keys::robot_count())?.unwrap_or_default().value;
    if robots != count {
        violations.push(format!("{robots} robots exist, but the count is {count}"));
    }
    let mut nodes = BTreeSet::new();
    for (_, key) in all::<_, state::SigningKey>(view, keys::Table::SigningKeys)? {
        let member = view.row(&keys::member(key.node))?;
        if member.is_none_or(|member| member.removed) || !nodes.insert(key.node) {
            violations.push(format!("node {} has a stale signing key", key.node));
        }
    }
    Ok(())
}
