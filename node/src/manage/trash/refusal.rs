//! Explains why the pull gate refuses an image that has come back from the trash.

use roadstead_cluster::{Metadata, trash};
use roadstead_proto::{Digest, Reference, RepositoryName};

use crate::base::error::RegistryError;
use crate::content::gate_rules::Check;
use crate::content::gate_rules::metrics::Outcome;
use crate::supply_chain::gate::Gate;

/// Returns the reason and a remedy, or `None` if pulls succeed or only wait for a scan.
pub(super) async fn explain(
    metadata: &Metadata,
    gate: &Gate,
    repository: &str,
    digest: &str,
) -> Result<Option<String>, RegistryError> {
    let (Ok(name), Ok(parsed)) = (
        repository.parse::<RepositoryName>(),
        digest.parse::<Digest>(),
    ) else {
        return Ok(None);
    };
    if !gate.has_enforced_rule(&name)? || !gate.is_stored(&name, &parsed)? {
        return Ok(None);
    }
    let decision = gate
        .decision(&name, &Reference::Digest(parsed), digest)
        .await?;
    let Some(breach) = decision
        .violations
        .iter()
        .find(|it| it.result == Outcome::Denied)
    else {
        return Ok(None);
    };
    let removed = metadata.read_local(|view| trash::attachments(view, repository));
    let removed = removed.map_err(RegistryError::metadata)?.into_iter();
    let own = removed.filter(|it| it.2 == digest && breach.check == Check::Signatures.as_str());
    let commands = Vec::from_iter(own.map(|(name, value, _)| match name == value {
        true => format!("`roadstead trash restore {repository}@{value}`"),
        false => format!("`roadstead trash restore {repository}:{name}@{value}`"),
    }));
    Ok(Some(match commands.as_slice() {
        [] => format!("it {}. {}", breach.reason, breach.remedy),
        _ => format!(
            "it {}. Attachments that were deleted before it are still in the trash; restore the \
             valid ones with {}",
            breach.reason,
            commands.join(", ")
        ),
    }))
}
