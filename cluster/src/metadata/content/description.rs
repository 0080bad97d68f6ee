//! The Markdown descriptions of repositories.
//!
//! A description is deleted, restored and purged with its repository, so a new repository of the
//! same name never inherits it.

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{Response, SetDescription};
use roadstead_proto::rpc::state::Description;

use crate::metadata::events::{CHANGE_DESCRIPTION, repository_call};
use crate::metadata::limits::DESCRIPTION_BYTES_MAX;
use crate::metadata::state::keys::description as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{refuse, respond};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};
use crate::metadata::state::{keys as all, read};

/// Returns a repository's description, which is empty if it has none, or `None` if the repository
/// does not exist.
pub fn get<V: View + ?Sized>(view: &V, repository: &str) -> Result<Option<Description>, Fault> {
    if read::repository(view, repository)?.is_none() {
        return Ok(None);
    }
    Ok(Some(view.row(&keys::live(repository))?.unwrap_or_default()))
}

/// Visits each repository that has a description, with its text.
pub fn for_all(view: &dyn View, mut visit: impl FnMut(String, &str)) -> Result<(), Fault> {
    for_each(view, &keys::all_live(), Vec::new(), |key, row| {
        visit(all::last_part(key), &row.text);
        Ok(())
    })
}

pub(in crate::metadata) fn set<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    set: &SetDescription,
) -> Result<Response, Fault> {
    if !all::is_valid_part(&set.repository) || set.text.len() > DESCRIPTION_BYTES_MAX {
        return Ok(refuse(Reason::Invalid));
    }
    let Some(old) = get(transaction, &set.repository)? else {
        return Ok(refuse(Reason::RepositoryUnknown));
    };
    if set.expected_version.is_some_and(|it| it != old.version) {
        return Ok(refuse(Reason::DescriptionChanged));
    }
    if set.text == old.text {
        return Ok(respond(Outcome::Described(old)));
    }
    let sizes = format!("bytes={} previous_bytes={}", set.text.len(), old.text.len());
    transaction.emit(repository_call(&set.repository, CHANGE_DESCRIPTION, sizes));
    let key = keys::live(&set.repository);
    if set.text.is_empty() {
        transaction.delete(&key);
        return Ok(respond(Outcome::Described(Description::default())));
    }
    let row = Description {
        text: set.text.clone(),
        // Cluster time keeps the versions distinct when a description is created again.
        version: moment.now_ms.max(old.version + 1),
        updated_at_unix_ms: moment.unix_ms,
    };
    transaction.put(&key, &row);
    Ok(respond(Outcome::Described(row)))
}

/// Removes the description of a repository that the current command deletes. It enters the trash if
/// the repository did.
pub(in crate::metadata) fn remove<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
) -> Result<(), Fault> {
    let Some(row) = transaction.row(&keys::live(repository))? else {
        return Ok(());
    };
    transaction.delete(&keys::live(repository));
    if let Some(at_ms) = transaction.removal.as_ref().map(|it| it.at_ms)
        && transaction.has(&all::trash::deletion(repository, at_ms))?
    {
        transaction.put(&keys::trashed(repository, at_ms), &row);
    }
    Ok(())
}

/// Copies the description of a restored repository from the trash, unless it has a newer one.
pub(in crate::metadata) fn restore<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    at_ms: u64,
) -> Result<(), Fault> {
    if let Some(row) = transaction.row(&keys::trashed(repository, at_ms))?
        && get(transaction, repository)?.is_some_and(|it| it.text.is_empty())
    {
        transaction.put(&keys::live(repository), &row);
    }
    Ok(())
}

/// Checks that every description belongs to a repository, or to its deletion in the trash.
pub(in crate::metadata) fn check<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    for key in view.keys(&keys::all_live(), &[], usize::MAX)? {
        let repository = all::last_part(&key);
        if read::repository(view, &repository)?.is_none() {
            violations.push(format!("the description of {repository} has no repository"));
        }
    }
    for key in view.keys(&keys::all_trashed(), &[], usize::MAX)? {
        let [_, repository, at_ms] = all::split::<3>(&key).unwrap_or_default();
        let deletion = all::trash::deletion(repository, at_ms.parse().unwrap_or_default());
        if !view.has(&deletion)? {
            violations.push(format!(
                "the trashed description of {repository} has no deletion"
            ));
        }
    }
    Ok(())
}
