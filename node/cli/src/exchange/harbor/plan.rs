//! `roadstead import harbor --plan`: writes Harbor's settings as resource files, and a report.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use chrono::Utc;
use indicatif::ProgressFinish;
use prost::Message;
use roadstead_base::format::count;
use roadstead_base::net::admin_api::REQUEST_BYTES_MAX;
use roadstead_cluster::resources::kind_name;
use roadstead_harbor::api::Harbor;
use roadstead_harbor::claims::Here;
use roadstead_harbor::hashes::Hashes;
use roadstead_harbor::plan;
use roadstead_harbor::plan::{Candidate, Inputs, Plan, Topic};
use roadstead_harbor::settings::Source;
use roadstead_projects::limits::{
    DOCUMENTS_MAX, PROJECT_ROBOTS_MAX, PROJECT_WEBHOOKS_MAX, WEBHOOKS_MAX,
};
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::rpc::resources::{
    ApplyResourcesRequest, Document, Kind, Project, ProjectPart, Resource,
};
use serde_json::json;
use tempfile::TempDir;
use tonic::Code;

use crate::accounts::resources::files;
use crate::connection::remote::{CliError, Node, Output, print_either};
use crate::print_warning;
use crate::terminal::progress;

const REPORT: &str = "report.txt";

/// The local inputs, which are checked before Harbor is contacted.
pub(super) struct Prepared {
    directory: PathBuf,
    hashes: Hashes,
}

pub(super) fn prepare(directory: &Path, hashes: Option<&Path>) -> Result<Prepared, CliError> {
    match fs::read_dir(directory).map(|mut entries| entries.next().is_none()) {
        Ok(true) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Ok(false) => {
            return Err(CliError::usage(format!(
                "{} is not empty; remove it, or choose another directory",
                directory.display()
            )));
        }
        Err(error) => return Err(unwritable(directory, &error)),
    }
    let hashes = hashes
        .map(Hashes::load)
        .transpose()
        .map_err(CliError::config)?;
    Ok(Prepared {
        directory: directory.to_owned(),
        hashes: hashes.unwrap_or_default(),
    })
}

fn unwritable(directory: &Path, error: &io::Error) -> CliError {
    CliError::general(format!(
        "cannot write the plan to {}: {error}",
        directory.display()
    ))
}

pub(super) async fn run(
    harbor: &Harbor,
    node: &Node,
    output: Output,
    prepared: Prepared,
) -> Result<(), CliError> {
    let Prepared { directory, hashes } = prepared;
    let here = roadstead_harbor::here::read(node).await?;
    let bar = progress::bar(output, 1).with_finish(ProgressFinish::AndClear);
    let progress = |done: u64, total: u64| {
        bar.set_length(total);
        bar.set_position(done);
        bar.set_message(count(done, "project"));
    };
    let source = Box::pin(Source::read(harbor, &progress)).await?;
    drop(bar);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256);
    let key = key.map_err(|error| CliError::general(format!("cannot generate a key: {error}")))?;
    let mut plan = plan::make(&Inputs {
        source: &source,
        here: &here,
        hashes: &hashes,
        now_unix: Utc::now().timestamp(),
        placeholder_key: &key.public_key_pem(),
        project_robots_max: PROJECT_ROBOTS_MAX,
    });
    if let [first, ..] = &plan.stale_hashes[..] {
        let accounts = count(plan.stale_hashes.len() as u64, "account");
        return Err(CliError::config(format!(
            "Harbor has changed {accounts} since the hashes were exported, such as {first}; export \
             them again"
        )));
    }
    admit_webhooks(node, &here, &mut plan).await?;
    plan.report_secrets();

    let failed = |error| unwritable(&directory, &error);
    let staged = stage(&directory, &plan.files).map_err(failed)?;
    let refusal = verify(node, staged.path(), &mut plan).await?;
    let (url, version) = (&harbor.account.url, &harbor.version);
    let report = format!("Plan for Harbor {version} at {url}\n{}", plan.report);
    write(&staged.path().join(REPORT), &report).map_err(failed)?;
    publish(staged.path(), &directory).map_err(failed)?;
    summarize(output, &directory, &plan)?;
    refusal.map_or(Ok(()), |reason| {
        print_warning(&format!("the registry would refuse the plan: {reason}"));
        Err(CliError::found())
    })
}

/// Returns why the node would refuse these documents, if it would.
async fn refusal(node: &Node, documents: Vec<Document>) -> Result<Option<String>, CliError> {
    let request = ApplyResourcesRequest {
        documents,
        dry_run: true,
        ..ApplyResourcesRequest::default()
    };
    let Err(status) = node.resources().apply_resources(request).await else {
        return Ok(None);
    };
    match status.code() {
        Code::InvalidArgument
        | Code::FailedPrecondition
        | Code::PermissionDenied
        | Code::Aborted
        | Code::AlreadyExists => Ok(Some(status.message().to_owned())),
        _ => Err(node.failed(&status)),
    }
}

/// Adds the webhooks that the node accepts. Its configuration decides about destinations and secrets,
/// and one refused webhook would keep every rule from being applied.
async fn admit_webhooks(node: &Node, here: &Here, plan: &mut Plan) -> Result<(), CliError> {
    let mut counts = BTreeMap::<String, usize>::new();
    let mut total = 0;
    for stored in here.all(Kind::Webhook) {
        let project = stored.name.split_once('+').unwrap_or_default().0;
        *counts.entry(project.to_owned()).or_default() += 1;
        total += 1;
    }
    for Candidate {
        project,
        subject,
        enabled,
        disabled,
    } in std::mem::take(&mut plan.webhooks)
    {
        let siblings = counts.entry(project.clone()).or_default();
        if *siblings >= PROJECT_WEBHOOKS_MAX
            || total >= WEBHOOKS_MAX
            || plan.has(Kind::Webhook, &disabled.resource.name)
        {
            let advice = "These webhooks are beyond the limit of a project or of the registry, or repeat a name. Combine them.";
            plan.report.add(Topic::LeftOut, advice, subject);
            continue;
        }
        let spec = Project {
            only: ProjectPart::Access.into(),
            ..Project::default()
        };
        let owner = Resource {
            name: project,
            spec: Some(Spec::Project(spec)),
        };
        let (mut accepted, mut reason) = (None, None);
        for document in enabled.iter().chain([&disabled]) {
            let resources = [owner.clone(), document.resource.clone()];
            let documents = resources.map(|it| Document {
                resource: Some(it),
                ..Document::default()
            });
            let Some(refused) = refusal(node, documents.into()).await? else {
                accepted = Some(document);
                break;
            };
            reason = Some(refused);
        }
        if let Some(reason) = reason {
            let advice = match accepted {
                Some(_) => {
                    "These webhooks are disabled, because the registry refuses their destination. Allow it in `notifications.allow`, and set `disabled: false` in rules/webhooks.yaml."
                }
                None => {
                    "These webhooks are left out, because the registry refuses them. Correct the cause, and plan again."
                }
            };
            plan.report.add(Topic::Action, advice, reason);
        }
        if let Some(document) = accepted {
            plan.add(document);
            *siblings += 1;
            total += 1;
        }
    }
    Ok(())
}

/// Reads the files as `apply` does, and returns why the node would refuse the first stage.
async fn verify(node: &Node, staged: &Path, plan: &mut Plan) -> Result<Option<String>, CliError> {
    let mut refused = None;
    for stage in ["access", "rules", "retention"] {
        if !staged.join(stage).is_dir() {
            continue;
        }
        let mut documents = files::load(&[staged.join(stage)])?.documents;
        let bytes: usize = documents.iter().map(Message::encoded_len).sum();
        if documents.len() > DOCUMENTS_MAX || bytes > REQUEST_BYTES_MAX / 2 {
            let advice = "These directories may be too large for one `apply`. Apply their files one at a time: users, system robots, projects, and then the rest.";
            plan.report.add(Topic::Action, advice, format!("{stage}/"));
        } else if stage == "access" {
            documents.iter_mut().for_each(|it| it.origin.clear());
            refused = refusal(node, documents).await?;
        }
    }
    if let Some(reason) = &refused {
        plan.report.add(
            Topic::Action,
            "The registry would refuse access/. Correct the cause, and plan again.",
            reason,
        );
    }
    Ok(refused)
}

/// Writes the files to a hidden directory inside the plan's, where `apply` does not look.
fn stage(directory: &Path, files: &BTreeMap<String, String>) -> io::Result<TempDir> {
    fs::create_dir_all(directory)?;
    let mut builder = tempfile::Builder::new();
    let staged = builder
        .prefix(".plan")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(directory)?;
    for (name, text) in files {
        write(&staged.path().join(name), text)?;
    }
    Ok(staged)
}

/// Only the owner can read the file, because it may have hashes or the secret URL of a webhook.
fn write(path: &Path, text: &str) -> io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    let mut file = fs::File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(text.as_bytes())
}

/// Each stage appears whole or not at all.
fn publish(staged: &Path, directory: &Path) -> io::Result<()> {
    let entries: Vec<_> = fs::read_dir(staged)?.collect::<Result<_, _>>()?;
    entries
        .iter()
        .try_for_each(|it| fs::rename(it.path(), directory.join(it.file_name())))
}

fn summarize(output: Output, directory: &Path, plan: &Plan) -> Result<(), CliError> {
    let counts = BTreeMap::from_iter(
        plan.counts
            .iter()
            .map(|(kind, number)| (kind_name(*kind), *number)),
    );
    let document = json!({
        "directory": directory.display().to_string(),
        "files": Vec::from_iter(plan.files.keys()),
        "resources": counts,
        "notes": plan.report.to_json(),
    });
    let noun = |kind: &str| kind.to_lowercase().replace("rule", " rule");
    let written = Vec::from_iter(
        counts
            .iter()
            .map(|(kind, number)| count(*number as u64, &noun(kind))),
    );
    let written = if written.is_empty() {
        "no resources".to_owned()
    } else {
        written.join(", ")
    };
    let mut text = format!("wrote {written} to {}\n", directory.display());
    text += &format!(
        "read {} before you apply them:\n",
        directory.join(REPORT).display()
    );
    for topic in Topic::ALL {
        text += &format!("{:>7}  {}\n", plan.report.count(topic), topic.heading());
    }
    print_either(output, &document, &text)
}
