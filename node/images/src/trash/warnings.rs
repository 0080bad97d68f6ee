//! Warns of an image that has come back from the trash, but that this or another site may refuse.

use std::collections::{BTreeMap, HashMap};

use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{Metadata, read, scans, trash};
use roadstead_gate::Gate;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::policy::gate_rules::metrics::Outcome;

use super::limits::PROBLEMS_MAX;

/// The name of each restored image, by its repository and its digest.
pub(super) type Images = BTreeMap<String, BTreeMap<String, String>>;

pub(super) async fn find(
    metadata: &Metadata,
    gate: Option<&Gate>,
    images: &Images,
) -> Result<Vec<String>, RegistryError> {
    let mut warnings = Vec::new();
    for (repository, images) in images {
        let left = metadata.read_local(|view| left_behind(view, repository));
        let left = left.map_err(RegistryError::metadata)?;
        for (digest, name) in images {
            if let Some(gate) = gate
                && let Some(reason) =
                    Box::pin(refusal(gate, &repository.parse()?, &digest.parse()?)).await?
            {
                warnings.push(format!("the pull gate refuses {name}: it {reason}"));
            }
            warnings.extend(left.get(digest).map(|commands| {
                format!(
                    "{name} lacks the signatures or attachments that were deleted before it; restore \
                     the valid ones with {}",
                    commands.join(", ")
                )
            }));
            if warnings.len() >= PROBLEMS_MAX {
                return Ok(warnings);
            }
        }
    }
    Ok(warnings)
}

/// Returns the commands that restore the attachments in the trash, by their subjects.
fn left_behind(view: &dyn View, repository: &str) -> Result<HashMap<String, Vec<String>>, Fault> {
    let mut commands = HashMap::<_, Vec<_>>::new();
    for (name, digest, subject) in trash::attachments(view, repository)? {
        let target = if name != digest {
            let is_free = read::tag(view, repository, &name)?.is_none();
            is_free.then(|| format!("{repository}:{name}@{digest}"))
        } else {
            let removed = trash::removed_manifest(view, repository, &digest)?;
            let pushed = removed.filter(|(row, _)| !scans::is_own(row));
            pushed.map(|_| format!("{repository}@{digest}"))
        };
        if let Some(target) = target {
            commands
                .entry(subject)
                .or_default()
                .push(format!("`roadstead trash restore {target}`"));
        }
    }
    Ok(commands)
}

/// Returns `None` if pulls succeed, or only wait for a scan.
async fn refusal(
    gate: &Gate,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<Option<String>, RegistryError> {
    if !gate.has_enforced_rule(name)? || !gate.is_stored(name, digest)? {
        return Ok(None);
    }
    let reference = Reference::Digest(digest.clone());
    let decision = gate.decision(name, &reference, digest.as_str()).await?;
    let mut violations = decision.violations.into_iter();
    Ok(violations
        .find(|it| it.result == Outcome::Denied)
        .map(|it| it.reason))
}
