//! Ends a user's personal tokens when an administrator resets the password.

use roadstead_auth::Principal;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::accounts;
use roadstead_proto::rpc::metadata::ChangeAccount;
use roadstead_proto::rpc::metadata::change_account::{Change, RevokeAll};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{Kind, Resource, ResourceResults, User};

use crate::plan::Request;
use crate::{Context, ResourceError, Resources};

/// Records that a document replaces a user's password, with a hash or in plain text.
///
/// A hash in a file is no reset: a template can produce a new hash of the same password in each run.
pub(crate) fn record(
    context: &Context<'_>,
    name: &str,
    is_hash: bool,
) -> Result<(), ResourceError> {
    let request = context.request;
    if request.is_own_password || request.keeps_tokens {
        return Ok(());
    }
    if !is_hash || request.is_direct || context.is_edit(Kind::User, name) {
        context.resets.borrow_mut().insert(name.to_owned());
    } else if token_count(context, name)? > 0 {
        context.warn(format!(
            "a new `passwordhash` ends no personal token; to end them, run `roadstead user revoke {name}`"
        ));
    }
    Ok(())
}

fn token_count(context: &Context<'_>, name: &str) -> Result<usize, ResourceError> {
    let account = (context.resources.metadata).read_local(|view| accounts::get(view, name))?;
    Ok(account.map_or(0, |account| account.tokens.len()))
}

/// Returns what a reset adds to the summary of a change.
pub(crate) fn describe(
    context: &Context<'_>,
    kind: Kind,
    name: &str,
) -> Result<String, ResourceError> {
    if kind != Kind::User || !context.resets.borrow().contains(name) {
        return Ok(String::new());
    }
    Ok(match token_count(context, name)? {
        0 => String::new(),
        count => format!("; personal tokens revoked: {count}"),
    })
}

impl Resources {
    /// Stores the form of a user, whose version is 0 if the user is new.
    #[boxed]
    pub async fn edit_user(
        &self,
        principal: &Principal,
        name: &str,
        user: User,
        version: u64,
        keeps_tokens: bool,
    ) -> Result<ResourceResults, ResourceError> {
        let resource = Resource {
            name: name.to_owned(),
            spec: Some(Spec::User(user)),
        };
        let request = Request {
            keeps_tokens,
            ..Request::one(resource, Some(version))
        };
        self.change(principal, request).await
    }

    /// Revokes the sessions and personal tokens of users.
    pub(crate) async fn end_credentials(&self, users: &[String]) -> Result<(), ResourceError> {
        for user in users {
            let action = Action::ChangeAccount(ChangeAccount {
                user: user.clone(),
                change: Some(Change::RevokeAll(RevokeAll {})),
            });
            match Box::pin(self.metadata.execute::<()>(action)).await {
                // The user has never signed in.
                Err(error) if error.reason() == Some(Reason::CredentialUnknown) => {}
                result => result?,
            }
        }
        Ok(())
    }
}
