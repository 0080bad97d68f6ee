//! The Markdown description of each repository.

mod markdown;

use roadstead_auth::Principal;
use roadstead_base::error::{OperationError, RegistryError};
use roadstead_cluster::Metadata;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::content::description;
use roadstead_cluster::metadata::limits::DESCRIPTION_BYTES_MAX;
use roadstead_config::Action;
use roadstead_config::text::decode;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::metadata::SetDescription;
use roadstead_proto::rpc::metadata::command::Action as Command;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::state::Description;
use roadstead_registry::WriteAccess;
use roadstead_registry::repositories::confirm_overview;

pub use self::markdown::to_html;
use crate::ResourceError;

/// Returns a description, which is empty if the repository has none.
#[boxed]
pub async fn get(
    metadata: &Metadata,
    principal: &Principal,
    name: &RepositoryName,
) -> Result<Description, OperationError> {
    check_visible(principal, name)?;
    let found = metadata
        .read(|view| description::get(view, name.as_str()))
        .await?;
    confirm_overview(metadata).await?;
    found.ok_or_else(|| unknown(name))
}

/// Fails unless the principal may change a description.
pub fn check_editor(principal: &Principal, name: &RepositoryName) -> Result<(), ResourceError> {
    check_visible(principal, name)?;
    if !principal.may(Action::Delete, name.as_str()) {
        return Err(ResourceError::Forbidden(format!(
            "changing the description requires delete access to {name}"
        )));
    }
    Ok(())
}

/// Replaces a description, unless its version differs from `expected_version`. A blank text removes
/// it.
#[boxed]
pub async fn set(
    _: WriteAccess,
    metadata: &Metadata,
    principal: &Principal,
    name: &RepositoryName,
    text: &str,
    expected_version: Option<u64>,
) -> Result<Description, ResourceError> {
    check_editor(principal, name)?;
    let command = Command::SetDescription(SetDescription {
        repository: name.to_string(),
        text: normalize(text)?,
        expected_version,
    });
    let result = metadata.execute(command).await;
    result.map_err(|error| match error.reason() {
        Some(Reason::RepositoryUnknown) => unknown(name).into(),
        Some(Reason::DescriptionChanged) => ResourceError::Stale(format!(
            "the description of {name} has changed since it was read"
        )),
        _ => OperationError::from(error).into(),
    })
}

/// Removes a byte order mark, and the carriage returns that browsers and Windows editors add.
pub fn normalize(text: &str) -> Result<String, ResourceError> {
    let text = decode(text.as_bytes());
    if text.len() > DESCRIPTION_BYTES_MAX {
        return Err(ResourceError::Invalid(format!(
            "the description has {} bytes; the limit is {DESCRIPTION_BYTES_MAX}",
            text.len()
        )));
    }
    Ok(if text.trim().is_empty() {
        String::new()
    } else {
        text
    })
}

fn check_visible(principal: &Principal, name: &RepositoryName) -> Result<(), OperationError> {
    if principal.may(Action::Pull, name.as_str()) {
        Ok(())
    } else {
        Err(unknown(name))
    }
}

fn unknown(name: &RepositoryName) -> OperationError {
    RegistryError::NameUnknown(name.clone()).into()
}
