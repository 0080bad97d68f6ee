//! The part of a dry run that lists the images which the pull gate would refuse.

use roadstead_cluster::policy::has_gate_rules;
use roadstead_proto::rpc::policy::policies_client::PoliciesClient;
use roadstead_proto::rpc::policy::{DeniedImage, ListDeniedImagesRequest, Policy};
use serde_json::{Value, json};

use crate::connection::remote::{CliError, Node};
use crate::format::count;

/// Returns the refused images, those in use first. Returns `None` if the policy gates no pull.
pub(crate) async fn list(
    node: &Node,
    policy: &Policy,
    project: &str,
) -> Result<Option<Vec<DeniedImage>>, CliError> {
    if !has_gate_rules(policy) && policy.signatures.is_empty() {
        return Ok(None);
    }
    let request = ListDeniedImagesRequest {
        policy: Some(policy.clone()),
        project: project.to_owned(),
    };
    let mut client = PoliciesClient::new(node.channel.clone());
    let mut stream = node.reply(client.list_denied_images(request).await)?;
    let mut images = Vec::new();
    while let Some(image) = stream.message().await.map_err(|it| node.failed(&it))? {
        images.push(image);
    }
    images.sort_by_key(|image| image.sources.is_empty());
    Ok(Some(images))
}

pub(crate) fn lines(images: &[DeniedImage]) -> Vec<String> {
    let mut lines = Vec::new();
    for image in images {
        let mut line = format!("{}@{}", image.repository, image.digest);
        if !image.tags.is_empty() {
            line += &format!(" ({})", image.tags.join(", "));
        }
        if !image.sources.is_empty() {
            line += &format!(", in use by {}", image.sources.join(", "));
        }
        lines.push(line);
        let violations = image.violations.iter();
        lines.extend(violations.map(|it| format!("  {}: {}", it.result, it.reason)));
    }
    let is_enforced =
        |image: &&DeniedImage| image.violations.iter().any(|it| it.result != "audited");
    let refused = Vec::from_iter(images.iter().filter(is_enforced));
    let in_use = refused.iter().filter(|it| !it.sources.is_empty()).count();
    let mut total = format!(
        "the pull gate would refuse {} ({in_use} in use)",
        count(refused.len() as u64, "image")
    );
    if images.len() > refused.len() {
        total += &format!(", and log {} in audit mode", images.len() - refused.len());
    }
    lines.push(total);
    lines
}

pub(crate) fn to_json(image: &DeniedImage) -> Value {
    let violations = image.violations.iter();
    let violations = violations.map(|violation| {
        let mut document = json!({
            "check": violation.check,
            "result": violation.result,
            "reason": violation.reason,
            "remedy": violation.remedy,
        });
        if violation.platform.is_some() {
            document["platform"] = json!(violation.platform);
            document["manifest"] = json!(violation.manifest);
        }
        document
    });
    json!({
        "repository": image.repository,
        "digest": image.digest,
        "tags": image.tags,
        "in_use_by": image.sources,
        "violations": Vec::from_iter(violations),
    })
}
