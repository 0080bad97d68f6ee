//! The repository list.

use roadstead_cluster::boxed;
use std::collections::BTreeMap;

use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_cluster::{read, usage};
use roadstead_config::Action;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::state;
use serde::Serialize;
use utoipa::ToSchema;

use super::paging::Selection;
use crate::browse::limits::ENTRIES_MAX;
use crate::browse::{Browser, Error, Listing, Page, Sort, authorize, decode, present, walk_within};

#[derive(Debug, Serialize, ToSchema)]
pub struct Repository {
    pub name: String,
    pub tags: u64,
    pub(crate) manifests: u64,
    /// Bytes of distinct blobs. Null until usage has been counted.
    pub size: Option<u64>,
    pub pushed_at_unix_ms: Option<u64>,
}

pub(crate) fn load(view: &dyn View, name: &str) -> Result<Option<Repository>, Fault> {
    let is_counted = usage::is_complete(view)?;
    Ok(read::repository(view, name)?.map(|row| Repository {
        name: name.to_owned(),
        tags: row.tags,
        manifests: row.manifests,
        size: is_counted.then_some(row.size),
        pushed_at_unix_ms: present(row.pushed_at_unix_ms),
    }))
}

impl Browser {
    #[boxed]
    pub async fn repository(
        &self,
        principal: &Principal,
        name: &RepositoryName,
    ) -> Result<Repository, Error> {
        authorize(principal, name)?;
        let found = self.metadata.read(|view| load(view, name.as_str())).await?;
        crate::browse::confirm_overview(&self.metadata).await?;
        Ok(found.ok_or_else(|| RegistryError::NameUnknown(name.clone()))?)
    }

    #[boxed]
    pub async fn repositories(
        &self,
        principal: &Principal,
        listing: Listing,
    ) -> Result<Page<Repository>, Error> {
        Ok(self.namespace(principal, "", listing).await?.0)
    }

    /// Lists the repositories below a namespace, and the first of its direct child namespaces with
    /// the number of repositories in each. The empty namespace is the whole registry.
    #[boxed]
    pub async fn namespace(
        &self,
        principal: &Principal,
        namespace: &str,
        listing: Listing,
    ) -> Result<(Page<Repository>, BTreeMap<String, u64>), Error> {
        let (principal, namespace) = (principal.clone(), namespace.to_owned());
        self.read(move |view| list(view, &principal, &namespace, &listing))
            .await
    }
}

pub(crate) fn list(
    view: &dyn View,
    principal: &Principal,
    namespace: &str,
    listing: &Listing,
) -> Result<(Page<Repository>, BTreeMap<String, u64>), Fault> {
    let prefix = present(namespace)
        .map(|it| format!("{it}/"))
        .unwrap_or_default();
    let reach = principal.reach(Action::Pull).within(&format!("{prefix}**"));
    let sieve = principal.sieve(Action::Pull);
    let mut selection = Selection::new(listing);
    let mut children = BTreeMap::new();
    walk_within(view, &reach, (Table::Repositories, &[]), |[name], row| {
        if !name.contains(&listing.text) || !sieve.may(name) {
            return Ok(());
        }
        let row: state::Repository = decode(row)?;
        let value = match listing.sort {
            Sort::Name | Sort::Version | Sort::Pulled => 0,
            Sort::Pushed => row.pushed_at_unix_ms,
            Sort::Size => row.size,
            Sort::Tags => row.tags,
        };
        if !row.deleting {
            selection.offer(value, name);
            let rest = name
                .strip_prefix(&prefix)
                .and_then(|rest| rest.split_once('/'));
            if let Some((child, _)) = rest
                && (children.len() < ENTRIES_MAX || children.contains_key(child))
            {
                *children.entry(child.to_owned()).or_default() += 1;
            }
        }
        Ok(())
    })?;
    Ok((selection.finish(|_, name| load(view, name))?, children))
}
