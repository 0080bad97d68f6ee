//! `roadstead project create` and `user add`: apply one new resource without a file.

use std::io::{self, Read};

use clap::{Args, Subcommand};
use roadstead_proto::rpc::resources::{ApplyResourcesRequest, Kind};
use serde_json::{Value, json};

use crate::auth::secret;
use crate::base::task::spawn_blocking;
use crate::cli::limits::SECRET_BYTES_MAX;
use crate::cli::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::cli::{htpasswd, print_warning};
use crate::config::policy_document::prune;
use crate::config::resources::from_json;

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(in crate::cli) struct Project {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a project. Change it later in the web UI, or with `get` and `apply`.
    Create {
        /// The first part of its repositories' names, such as shop for shop/web.
        name: String,
        /// A user who manages its members and rules. Repeatable.
        #[arg(long, value_name = "USER")]
        owner: Vec<String>,
        /// Who may pull: its members, every signed-in user, or anyone.
        #[arg(long, value_parser = ["private", "internal", "public"], default_value = "private")]
        visibility: String,
        /// Size limit, such as 100GiB.
        #[arg(long, value_name = "SIZE")]
        quota: Option<String>,
    },
    /// List the projects.
    List,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct NewUser {
    /// User name.
    name: String,
    /// Read the password from standard input, instead of generating one.
    #[arg(long)]
    password_stdin: bool,
}

pub(in crate::cli) async fn project(Project { options, command }: Project) -> Result<(), CliError> {
    let Command::Create {
        name,
        owner,
        visibility,
        quota,
    } = command
    else {
        return super::get(super::Get::all(options, Kind::Project)).await;
    };
    let owners = owner
        .iter()
        .map(|it| json!({ "user": it, "role": "owner" }));
    let document = json!({
        "kind": "Project",
        "name": name,
        "visibility": visibility,
        "quota": quota,
        "members": Vec::from_iter(owners),
    });
    create(&Node::connect(&options).await?, document).await?;
    let text = format!("project {name} created; the names of its images begin with {name}/");
    print_either(options.output, &json!({ "name": name }), &text)
}

pub(in crate::cli) async fn add_user(
    node: &Node,
    output: Output,
    NewUser {
        name,
        password_stdin,
    }: NewUser,
) -> Result<(), CliError> {
    let failed = |error: &dyn std::fmt::Display| CliError::general(error.to_string());
    let password = if password_stdin {
        // Waiting for input must not block the connection's keepalive.
        let read = || io::read_to_string(io::stdin().take(SECRET_BYTES_MAX));
        let read = spawn_blocking(read).await;
        read.map_err(|it| failed(&it))?.map_err(|it| failed(&it))?
    } else {
        secret::random::<16>().map_err(|it| failed(&it))?
    };
    let document =
        json!({ "kind": "User", "name": name, "password": htpasswd::password(&password)? });
    create(node, document).await?;
    let generated = Some(password).filter(|_| !password_stdin);
    let mut text = format!("user {name} created");
    if let Some(password) = &generated {
        text += &format!("\npassword, which is not shown again: {password}");
    }
    text += "\nto give access, add the user on the Members tab of a project in the web UI";
    print_either(
        output,
        &json!({ "name": name, "password": generated }),
        &text,
    )
}

/// Never changes a resource that exists.
async fn create(node: &Node, mut fields: Value) -> Result<(), CliError> {
    prune(&mut fields);
    let mut document = from_json(&fields).map_err(|error| {
        let problems = error
            .problems()
            .iter()
            .map(|it| it.trim_start_matches("resource: "));
        CliError::usage(Vec::from_iter(problems).join("; "))
    })?;
    document.version = Some(0);
    document.origin.clear();
    let request = ApplyResourcesRequest {
        documents: vec![document],
        ..ApplyResourcesRequest::default()
    };
    let applied = node.resources().apply_resources(request).await;
    let applied = applied.map_err(|status| node.rejected(&status))?;
    applied
        .get_ref()
        .warnings
        .iter()
        .for_each(|it| print_warning(it));
    Ok(())
}
