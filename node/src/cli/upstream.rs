//! `roadstead upstream`: test the connection to a registry that the configuration names.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use roadstead_proto::rpc::resources::Resource;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_proto::{Reference, RepositoryName};
use serde_json::json;

use super::remote::{CliError, Output, print_either};
use super::table::{Table, left};
use crate::base::remote_registry::{Client, Step, Subject, Verdict};
use crate::config::resources::settings::secrets::STORED;
use crate::config::resources::settings::{self};
use crate::config::{Direction, Login, NodeConfig, ReplicationRule, Upstream};

const AGENT: &str = "roadstead-test";

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Test each step of a pull from an upstream or a rule's remote registry, and show what to
    /// change. Needs no running node, and writes nothing.
    #[command(
        after_help = "Exit codes: 0 success; 1 a step failed; 2 invalid usage; 3 invalid configuration."
    )]
    Test {
        /// Rule name, upstream prefix, or `proxy` for `proxy.remoteurl`.
        name: String,
        /// Configuration file of the node.
        config: Option<PathBuf>,
        /// Test an `Upstream` or `ReplicationRule` in this file of resources instead.
        #[arg(short, long, value_name = "PATH", conflicts_with = "config")]
        file: Option<PathBuf>,
        /// Image to pull, by its name at the remote registry. By default, the first that is listed.
        #[arg(long, value_name = "REPOSITORY[:TAG|@DIGEST]", value_parser = image)]
        image: Option<Image>,
        /// Output format.
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
}

#[derive(Debug, Clone)]
struct Image(RepositoryName, Option<Reference>);

fn image(text: &str) -> Result<Image, String> {
    let (name, reference) = match text.split_once(['@', ':']) {
        Some((name, reference)) => (name, Some(reference.parse::<Reference>())),
        None => (text, None),
    };
    let name = name.parse::<RepositoryName>();
    Ok(Image(
        name.map_err(|error| error.to_string())?,
        reference.transpose().map_err(|error| error.to_string())?,
    ))
}

#[derive(Clone, Copy)]
enum Target<'a> {
    Upstream(&'a Upstream),
    Rule(&'a ReplicationRule),
}

fn targets(config: &NodeConfig) -> Vec<(&str, Target<'_>)> {
    let upstreams = config.proxy.upstreams.iter().map(|upstream| {
        let name = upstream.prefix.strip_suffix('/').unwrap_or("proxy");
        (name, Target::Upstream(upstream))
    });
    let rules = config.replication.rules.iter();
    upstreams
        .chain(rules.map(|rule| (rule.name.as_str(), Target::Rule(rule))))
        .collect()
}

/// Replaces the upstreams and rules of a configuration with those in a file of resources.
fn use_resources(config: &mut NodeConfig, file: PathBuf, tested: &str) -> Result<(), CliError> {
    config.isolate();
    let documents = super::resources::files::load(&[file])?.documents;
    for Resource { name, spec } in documents.into_iter().filter_map(|it| it.resource) {
        let login = match spec {
            Some(Spec::Upstream(keys)) => {
                let upstream = settings::upstream(&name, &keys.json, &config.proxy, &[]);
                let upstream = upstream.map_err(CliError::config)?;
                config.proxy.upstreams.push(upstream.clone());
                upstream.remote.login
            }
            Some(Spec::ReplicationRule(keys)) => {
                let rule = settings::rule(&name, &keys.json).map_err(CliError::config)?;
                config.replication.rules.push(rule.clone());
                rule.remote.login
            }
            _ => continue,
        };
        if name == tested && matches!(login, Login::Password { password, .. } if password == STORED)
        {
            return Err(CliError::usage(format!(
                "the password of `{name}` is {STORED}; the test needs its value"
            )));
        }
    }
    Ok(())
}

pub(super) async fn run(Arguments { command }: Arguments) -> Result<(), CliError> {
    let Command::Test {
        name,
        config,
        file,
        image,
        output,
    } = command;
    let mut loaded = super::load(config).map_err(|error| CliError::config(error.to_string()))?;
    if let Some(file) = file {
        use_resources(&mut loaded.config, file, &name)?;
    }
    let targets = targets(&loaded.config);
    let mut steps = Vec::new();
    // An upstream and a rule may have the same name.
    for (_, target) in targets.iter().filter(|(known, _)| *known == name) {
        steps.extend(Box::pin(test(*target, image.clone())).await?);
    }
    if steps.is_empty() {
        let known: Vec<_> = targets.iter().map(|(name, _)| *name).collect();
        return Err(CliError::usage(if known.is_empty() {
            "no upstream or rule is configured; pass the node's configuration file, or resources with --file".to_owned()
        } else {
            format!(
                "no upstream or rule is named `{name}`; use one of: {}",
                known.join(", ")
            )
        }));
    }
    print(&name, &steps, output)?;
    match steps.iter().find(|step| step.verdict == Verdict::Failed) {
        Some(step) => Err(CliError::general(format!("the {} step failed", step.name))),
        None => Ok(()),
    }
}

async fn test(target: Target<'_>, image: Option<Image>) -> Result<Vec<Step>, CliError> {
    let (remote, rule) = match target {
        Target::Upstream(upstream) => (&upstream.remote, None),
        Target::Rule(rule) => (&rule.remote, Some(rule)),
    };
    let pull_rule = rule.filter(|rule| rule.direction == Direction::Pull);
    let globs = rule.into_iter().flat_map(|rule| &rule.repositories);
    let (patterns, names): (Vec<_>, Vec<_>) = globs
        .map(|glob| glob.as_str())
        .partition(|glob| glob.contains(['*', '?']));
    let named = names.first().and_then(|name| match rule?.direction {
        Direction::Pull => name.parse::<RepositoryName>().ok(),
        Direction::Push => rule?.target_of(name)?.parse().ok(),
    });
    let (repository, reference) = image.map_or((named, None), |it| (Some(it.0), it.1));
    let subject = Subject {
        repository,
        reference,
        selects: &|name| pull_rule.is_none_or(|rule| rule.target_of(name).is_some()),
        needs_catalog: pull_rule.is_some() && !patterns.is_empty(),
        is_target: rule.is_some() && pull_rule.is_none(),
    };
    let client = Client::new(remote, AGENT).map_err(CliError::config)?;
    Ok(client.diagnose(subject).await)
}

fn print(name: &str, steps: &[Step], output: Output) -> Result<(), CliError> {
    let mut table = Table::new(&[left("STEP"), left("RESULT"), left("DETAIL")]);
    let mut documents = Vec::new();
    for step in steps {
        let result = match step.verdict {
            Verdict::Ok => "ok",
            Verdict::Skipped => "skipped",
            Verdict::Warning => "warning",
            Verdict::Failed => "failed",
        };
        table.row([step.name, result, step.detail.as_str()].map(str::to_owned));
        if !step.advice.is_empty() {
            table.row([
                String::new(),
                String::new(),
                format!("fix: {}", step.advice),
            ]);
        }
        documents.push(json!({
            "step": step.name, "result": result, "detail": step.detail, "advice": step.advice,
        }));
    }
    let document = json!({ "name": name, "steps": documents });
    print_either(output, &document, &table.to_string())
}
