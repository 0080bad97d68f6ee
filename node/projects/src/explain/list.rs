//! Gathers the accounts for the list of who has a right in a repository.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;

use futures::future::join_all;
use roadstead_auth::Principal;
use roadstead_auth::accounts::robots::other_site;
use roadstead_cluster::metadata::{accounts, pair};
use roadstead_cluster::read;
use roadstead_cluster::resources::Snapshot;
use roadstead_config::sign_in::Namespace;
use roadstead_config::{Action, Role, Rules};
use roadstead_proto::rpc::peer::Authentication;
use roadstead_proto::rpc::resources::{AccessHolder, AccessList, ListAccessRequest};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use super::account::{Account, Status};
use super::holders::{self, Candidates, Survey};
use super::{UNDECIDED, parse, require_examiner};
use crate::limits::{
    HOLDER_LOOKUPS_MAX, HOLDER_LOOKUPS_TIMEOUT, HOLDERS_MAX, ROBOT_PAGE_MAX, SCAN_ROWS,
};
use crate::{ResourceError, Resources};

impl Resources {
    /// Lists who may perform an action in a repository. It needs the permission to explain access.
    #[boxed]
    pub async fn holders(
        &self,
        principal: &Principal,
        request: &ListAccessRequest,
    ) -> Result<AccessList, ResourceError> {
        let action = parse(&request.action, &request.repository)?;
        let (asker, resources) = self.current(principal).await?;
        require_examiner(&asker, &resources, &request.repository)?;
        let survey = Survey {
            asker,
            action,
            repository: request.repository.clone(),
            rules: self.authenticator.as_ref().and_then(|known| known.rules()),
            resources,
        };
        let authentication = self.metadata.board().facts().authentication;
        let mut holders = match authentication {
            Authentication::Missing | Authentication::Unspecified => {
                return Err(ResourceError::Invalid(UNDECIDED.to_owned()));
            }
            Authentication::TokenServer => vec![holders::token_server()],
            Authentication::Unset | Authentication::Disabled => {
                let may = Principal::UNRESTRICTED.may(action, &request.repository);
                Vec::from_iter(may.then(holders::everyone))
            }
            Authentication::Htpasswd | Authentication::AccessRules => {
                Box::pin(self.survey(&survey)).await?
            }
        };
        let mut notes = Vec::from_iter(holders.iter().filter_map(holders::omission));
        if holders.len() > HOLDERS_MAX {
            notes.push(format!("the list ends after {HOLDERS_MAX} entries"));
            holders.truncate(HOLDERS_MAX);
        }
        let is_complete = notes.is_empty();
        notes.push(administration(action, survey.rules.as_deref()));
        Ok(AccessList {
            holders,
            is_complete,
            notes,
        })
    }

    async fn survey(&self, survey: &Survey) -> Result<Vec<AccessHolder>, ResourceError> {
        let Candidates { mut users, groups } = survey.candidates();
        let mut holders = survey.strangers();
        let accounts = self.authenticator.as_ref().and_then(|it| it.accounts());
        for name in &groups {
            let status = match accounts.is_some_and(|it| it.users.has_source(name)) {
                true => Status::Unverified,
                false => Status::Missing,
            };
            holders.extend(survey.group(name, status));
        }
        users.extend(self.last_seen_in(&groups).await?);
        let deadline = Instant::now() + HOLDER_LOOKUPS_TIMEOUT;
        let users = Vec::from_iter(users);
        for names in users.chunks(HOLDER_LOOKUPS_MAX) {
            let mut lookups = Vec::new();
            for name in names {
                lookups.push(self.person_by(deadline, name, &survey.resources));
            }
            for account in join_all(lookups).await {
                holders.extend(survey.account(&account?));
            }
            if holders.len() > HOLDERS_MAX {
                return Ok(holders);
            }
            yield_now().await;
        }
        let mut last = None;
        loop {
            let page = self
                .metadata
                .read_local(|view| read::robots(view, last.as_deref(), ROBOT_PAGE_MAX))?;
            for (name, row) in page.items {
                holders.extend(survey.account(&Account::of_robot(&name, Some(row))));
                last = Some(name);
            }
            if !page.has_more {
                let site = self.metadata.read_local(|view| pair::get(view))?;
                let site = site.map(|it| Account::of_robot(pair::ROBOT, Some(other_site(it))));
                holders.extend(site.and_then(|it| survey.account(&it)));
                return Ok(holders);
            }
            yield_now().await;
        }
    }

    /// Like [`Self::person`], but waits for the directory only until a deadline.
    async fn person_by(
        &self,
        deadline: Instant,
        name: &str,
        snapshot: &Snapshot,
    ) -> Result<Account, ResourceError> {
        if !matches!(Namespace::split(name), Some((Namespace::Ldap, _))) {
            return self.person(name, snapshot).await;
        }
        if Instant::now() < deadline
            && let Ok(account) = timeout_at(deadline, self.person(name, snapshot)).await
        {
            return account;
        }
        self.as_last_seen(name)
    }

    /// Returns the users who were in one of the groups at their last sign-in.
    async fn last_seen_in(&self, groups: &BTreeSet<String>) -> Result<Vec<String>, ResourceError> {
        let (mut names, mut last) = (Vec::new(), String::new());
        let mut has_more = !groups.is_empty();
        while has_more {
            let page = self
                .metadata
                .read_local(|view| accounts::list(view, &last, SCAN_ROWS))?;
            has_more = page.has_more;
            for (name, account) in page.items {
                if account.groups.iter().any(|group| groups.contains(group)) {
                    names.push(name.clone());
                }
                last = name;
            }
            yield_now().await;
        }
        Ok(names)
    }
}

/// Says who can have the same effect without the registry API.
fn administration(action: Action, rules: Option<&Rules>) -> String {
    let mut names = Vec::new();
    let bindings = rules.iter().flat_map(|rules| &rules.roles);
    for binding in bindings.filter(|binding| binding.role == Role::Admin) {
        names.extend(binding.users.iter().map(|name| format!("user `{name}`")));
        names.extend(binding.groups.iter().map(|name| format!("group `{name}`")));
    }
    let named = match names.is_empty() {
        true => String::new(),
        false => format!(", including {},", names.join(", ")),
    };
    let effect = match action {
        Action::Pull => "copy images from",
        Action::Push => "copy images to",
        Action::Delete | Action::Admin => "delete images in",
    };
    let readers = match action {
        Action::Pull => "; viewers and operators can read its manifests and findings",
        _ => "",
    };
    format!(
        "administrators{named} and their replication rules can {effect} any repository without this right{readers}"
    )
}
