//! `roadstead repository`: lists, copies and deletes repositories.

mod copy;

use std::io::{self, BufRead, IsTerminal, Write};

use clap::{Args, Subcommand};
use roadstead_base::net::admin_api::ADMINISTRATION_PAGE;
use roadstead_proto::rpc::admin::sessions_client::SessionsClient;
use roadstead_proto::rpc::admin::{
    DeleteRepositoryRequest, GetIdentityRequest, ListRepositoriesRequest, Repository,
    RepositoryPage,
};
use serde_json::{Value, json};
use tonic::Status;

use super::browse::wanted;
use crate::connection::remote::{
    CliError, EXIT_CODES, Node, Options, Output, print, print_event, print_json,
};
use crate::format::time;
use crate::terminal::progress;
use crate::terminal::table::Table;
use crate::{print_error, print_note};

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

/// Pagination options.
#[derive(Debug, Args)]
pub(crate) struct Page {
    /// List entries after this one.
    #[arg(long)]
    last: Option<String>,
    /// Maximum number of entries; 0 lists all.
    #[arg(long, value_name = "N", default_value_t = ADMINISTRATION_PAGE)]
    limit: usize,
}

impl Page {
    /// Calls `fetch(last, limit)` up to the limit. Returns the entries and whether more follow.
    pub(crate) async fn collect<T>(
        self,
        key: fn(&T) -> &str,
        mut fetch: impl AsyncFnMut(String, u32) -> Result<(Vec<T>, bool), Status>,
    ) -> Result<(Vec<T>, bool), Status> {
        let (wanted, mut entries) = (wanted(self.limit), Vec::new());
        loop {
            let last = entries.last().map(key).or(self.last.as_deref());
            let limit = ADMINISTRATION_PAGE.min(wanted - entries.len()) as u32;
            let (page, has_more) = fetch(last.unwrap_or_default().to_owned(), limit).await?;
            entries.extend(page);
            if !has_more || entries.len() >= wanted {
                return Ok((entries, has_more));
            }
        }
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List repositories by name.
    #[command(after_help = EXIT_CODES)]
    List {
        #[command(flatten)]
        page: Page,
    },
    /// Copy a repository and all below it to another name, with their push times and attachments.
    #[command(after_help = EXIT_CODES)]
    Copy(copy::Arguments),
    /// Move a repository and all its content to the trash, and wait for completion.
    #[command(after_help = EXIT_CODES)]
    Delete {
        /// Repository name.
        name: String,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
        /// Then destroy all that the trash has of the repository.
        #[arg(long)]
        purge: bool,
    },
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let Arguments { options, command } = arguments;
    match command {
        Command::List { page } => list(options.connect().await?, options.output, page).await,
        Command::Copy(arguments) => {
            copy::run(&options.connect().await?, options.output, arguments).await
        }
        Command::Delete { name, yes, purge } => {
            if !yes {
                confirm(&name)?;
            }
            delete(options.connect().await?, options.output, name, purge).await
        }
    }
}

/// Prompts the operator to confirm the deletion by typing the repository name.
fn confirm(name: &str) -> Result<(), CliError> {
    if !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
        return Err(CliError::usage(
            "cannot prompt for confirmation without a terminal; pass `--yes` to delete",
        ));
    }
    let question = format!("This deletes `{name}` and all its content. Type the name to confirm: ");
    let mut error = io::stderr();
    let asked = write!(error, "{question}").and_then(|()| error.flush());
    let mut answer = String::new();
    let answered = asked.and_then(|()| io::stdin().lock().read_line(&mut answer));
    answered
        .map_err(|error| CliError::general(format!("cannot read from the terminal: {error}")))?;
    if answer.trim() == name {
        Ok(())
    } else {
        Err(CliError::general("nothing was deleted"))
    }
}

async fn list(mut node: Node, output: Output, page: Page) -> Result<(), CliError> {
    let found = page.collect(
        |repository: &Repository| &repository.name,
        async |last, limit| {
            let request = ListRepositoriesRequest { last, limit };
            let page = node.client.list_repositories(request).await?.into_inner();
            Ok((page.repositories, page.has_more))
        },
    );
    let (repositories, has_more) = found.await.map_err(|error| node.failed(&error))?;
    let page = RepositoryPage {
        repositories,
        has_more,
    };
    let last = page.repositories.last().filter(|_| page.has_more);
    let last = last.map(|last| last.name.as_str());
    print_page(output, &json!(page), &page_table(&page), last)
}

/// Prints a page. If more results follow, the hint on how to continue goes to standard error, so
/// that it is not part of the table.
pub(crate) fn print_page(
    output: Output,
    document: &Value,
    table: &str,
    last: Option<&str>,
) -> Result<(), CliError> {
    match output {
        Output::Json => print_json(document),
        Output::Table => {
            print(table)?;
            if let Some(last) = last {
                let more = format!("more results available; continue with --last {last}");
                print_note(&more);
            }
            Ok(())
        }
    }
}

fn page_table(page: &RepositoryPage) -> String {
    Table::of(&page.repositories)
        .left("NAME", |it| &it.name)
        .right("TAGS", |it| it.tags)
        .right("MANIFESTS", |it| it.manifests)
        .right("BLOBS", |it| it.blobs)
        .left("CREATED", |it| time(it.created_at_unix_ms))
        .left("STATE", |it| match it.is_deleting {
            true => "being deleted",
            false => "",
        })
        .to_string()
}

async fn delete(mut node: Node, output: Output, name: String, purge: bool) -> Result<(), CliError> {
    if purge {
        // A maintainer may delete, and would otherwise be refused only afterwards.
        let mut sessions = SessionsClient::new(node.channel.clone());
        let identity = sessions.get_identity(GetIdentityRequest {}).await;
        if identity.is_ok_and(|it| it.get_ref().role != "admin") {
            return Err(CliError::refused(
                "`--purge` requires the admin role; nothing was deleted",
            ));
        }
    }
    let request = DeleteRepositoryRequest {
        // Purging afterwards reports where copies survive.
        purge: false,
        repository: name.clone(),
    };
    let answer = node.client.delete_repository(request).await;
    let mut events = match answer.map_err(|error| node.failed(&error)) {
        // An earlier deletion may have left it in the trash.
        Err(error) if purge && error.is_not_found() => {
            return purge_trash(&mut node, output, &name)
                .await?
                .then_some(())
                .ok_or(error);
        }
        answer => answer?.into_inner(),
    };
    let bar = progress::bar(output, 0);
    let ended = loop {
        match events.message().await {
            Ok(Some(event)) => {
                let left = event.manifests + event.tags + event.blobs;
                let total = bar.length().unwrap_or(0).max(left);
                bar.set_length(total);
                bar.set_position(total - left);
                if output == Output::Json {
                    print_event(&json!(event))?;
                }
                if event.is_finished {
                    break Ok(());
                }
            }
            Ok(None) => break Err(CliError::general("the response ended early")),
            Err(error) => break Err(node.failed(&error)),
        }
    };
    bar.finish_and_clear();
    if ended.is_err() {
        print_error("the deletion continues in the background");
    }
    ended?;
    if purge {
        purge_trash(&mut node, output, &name).await?;
    }
    match output {
        Output::Json => Ok(()),
        Output::Table if !purge && crate::terminal::prompt::is_interactive() => print(&format!(
            "deleted {name}\nto undo, run `roadstead trash restore {name}`"
        )),
        Output::Table => print(&format!("deleted {name}")),
    }
}

/// Destroys what the trash has of a repository. Returns whether it had anything.
async fn purge_trash(node: &mut Node, output: Output, name: &str) -> Result<bool, CliError> {
    match super::trash::purge(node, output, name, false).await {
        Ok(totals) => {
            print_note(&format!(
                "trash: {}",
                super::trash::purge_text(&totals, false)
            ));
            Ok(true)
        }
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn renders_a_page_as_a_table_and_as_json() {
        let page = RepositoryPage {
            repositories: vec![
                Repository {
                    name: "library/alpine".to_owned(),
                    manifests: 2,
                    tags: 600,
                    blobs: 3,
                    created_at_unix_ms: 1_795_365_011_000,
                    is_deleting: false,
                },
                Repository {
                    name: "old".to_owned(),
                    is_deleting: true,
                    ..Repository::default()
                },
            ],
            has_more: true,
        };
        expect![[r#"
            NAME            TAGS  MANIFESTS  BLOBS  CREATED                  STATE
            library/alpine   600          2      3  2026-11-22 16:30:11 UTC
            old                0          0      0  -                        being deleted
        "#]]
        .assert_eq(&page_table(&page));
        let document = json!(page);
        assert_eq!(document["repositories"][0]["tags"], 600);
        assert_eq!(document["repositories"][1]["is_deleting"], true);
        assert_eq!(document["has_more"], true);
    }
}
