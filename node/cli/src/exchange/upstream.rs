//! `roadstead upstream`: test the connection to a registry that a node pulls from or replicates to.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use futures::TryStreamExt;
use roadstead_config::resources::settings;
use roadstead_config::resources::settings::secrets::STORED;
use roadstead_config::{Login, NodeConfig};
use roadstead_proto::rpc::replication::remotes_client::RemotesClient;
use roadstead_proto::rpc::replication::test_step::Verdict;
use roadstead_proto::rpc::replication::{TestRemoteRequest, TestStep};
use roadstead_proto::rpc::resources::Resource;
use roadstead_proto::rpc::resources::resource::Spec;
use roadstead_replication::remote_test::Remotes;
use serde_json::json;

use crate::connection::remote::{CliError, Options, Output, print_either};
use crate::terminal::table::{Table, left};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Test each step of a pull from an upstream or a rule's remote registry, and show what to
    /// change. Writes nothing. With a file, it needs no running node.
    #[command(
        after_help = "Exit codes: 0 success; 1 a step failed; 2 invalid usage; 3 invalid configuration; 6 node unreachable; 7 refused."
    )]
    Test {
        /// Rule name, upstream prefix, or `proxy` for `proxy.remoteurl`.
        name: String,
        /// Configuration file to test, instead of the settings of a running node.
        config: Option<PathBuf>,
        /// Test an `Upstream` or `ReplicationRule` in this file of resources instead.
        #[arg(short, long, value_name = "PATH", conflicts_with = "config")]
        file: Option<PathBuf>,
        /// Image to pull, by its name at the remote registry. By default, the first that is listed.
        #[arg(long, value_name = "REPOSITORY[:TAG|@DIGEST]")]
        image: Option<String>,
    },
}

/// Replaces the upstreams and rules of a configuration with those in a file of resources.
fn use_resources(config: &mut NodeConfig, file: PathBuf, tested: &str) -> Result<(), CliError> {
    config.isolate();
    let documents = crate::accounts::resources::files::load(&[file])?.documents;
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

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let Command::Test {
        name,
        config,
        file,
        image,
    } = command;
    let parsed = image.as_deref().map(str::parse).transpose();
    let parsed = parsed.map_err(|error| CliError::usage(format!("invalid --image: {error}")))?;
    let has_file = config.is_some() || file.is_some();
    let mut loaded = crate::load(config).map_err(|error| CliError::config(error.to_string()))?;
    if let Some(file) = file {
        use_resources(&mut loaded.config, file, &name)?;
    }
    let remotes = Remotes {
        upstreams: loaded.config.proxy.upstreams,
        rules: loaded.config.replication.rules,
    };
    let steps = match remotes.named(&name) {
        Ok(remotes) => {
            if !has_file {
                crate::note_implicit_file();
            }
            remotes.test(parsed).await.map_err(CliError::config)?
        }
        Err(message) if has_file => {
            return Err(CliError::usage(format!(
                "{message}; omit the file to test what a running node uses"
            )));
        }
        Err(_) => {
            let name = name.clone();
            ask_node(&options, TestRemoteRequest { name, image }).await?
        }
    };
    print(&name, &steps, options.output)?;
    match steps.iter().find(|step| step.verdict() == Verdict::Failed) {
        Some(step) => Err(CliError::general(format!("the {} step failed", step.name))),
        None => Ok(()),
    }
}

async fn ask_node(
    options: &Options,
    request: TestRemoteRequest,
) -> Result<Vec<TestStep>, CliError> {
    let node = options.connect().await?;
    let mut client = RemotesClient::new(node.channel.clone());
    let steps = async {
        client
            .test_remote(request)
            .await?
            .into_inner()
            .try_collect()
            .await
    };
    steps.await.map_err(|status| node.failed(&status))
}

fn print(name: &str, steps: &[TestStep], output: Output) -> Result<(), CliError> {
    let mut table = Table::new(&[left("STEP"), left("RESULT"), left("DETAIL")]);
    let mut documents = Vec::new();
    for step in steps {
        let result = step.verdict().as_str_name().to_lowercase();
        table.row([step.name.clone(), result.clone(), step.detail.clone()]);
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
