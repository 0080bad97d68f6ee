//! `roadstead upload`: lists and cancels uploads in progress.

use clap::{Args, Subcommand};
use roadstead_proto::rpc::admin::{CancelUploadRequest, ListUploadsRequest, Upload, UploadPage};
use serde_json::json;

use super::repositories::{Page, print_page};
use crate::connection::remote::{CliError, EXIT_CODES, Node, Options, Output, print_either};
use crate::format::{age, size, time};
use crate::terminal::prompt::Confirmation;
use crate::terminal::table::Table;

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List uploads in progress.
    #[command(after_help = EXIT_CODES)]
    List {
        #[command(flatten)]
        page: Page,
    },
    /// Cancel an upload, even if a client is using it.
    #[command(after_help = EXIT_CODES)]
    Cancel {
        /// Upload ID, as shown by `upload list`.
        id: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let Arguments { options, command } = arguments;
    let node = options.connect().await?;
    match command {
        Command::List { page } => list(node, options.output, page).await,
        Command::Cancel { id, confirmation } => {
            let question = format!("Cancel the upload {id}, and discard its data?");
            confirmation.ask(&question).await?;
            cancel(node, options.output, id).await
        }
    }
}

async fn list(mut node: Node, output: Output, page: Page) -> Result<(), CliError> {
    let found = page.collect(
        |upload: &Upload| &upload.id,
        async |last, limit| {
            let request = ListUploadsRequest { last, limit };
            let page = node.client.list_uploads(request).await?.into_inner();
            Ok((page.uploads, page.has_more))
        },
    );
    let (uploads, has_more) = found.await.map_err(|error| node.failed(&error))?;
    let page = UploadPage { uploads, has_more };
    let last = page.uploads.last().filter(|_| page.has_more);
    let last = last.map(|last| last.id.as_str());
    print_page(output, &json!(page), &page_table(&page), last)
}

fn page_table(page: &UploadPage) -> String {
    Table::of(&page.uploads)
        .left("ID", |it| &it.id)
        .left("REPOSITORY", |it| &it.repository)
        .right("RECEIVED", |it| size(it.offset))
        .left("STARTED", |it| time(it.started_at_unix_ms))
        .right("IDLE", |it| age(it.idle_ms))
        .right("NODE", |it| it.owner_node)
        .to_string()
}

async fn cancel(mut node: Node, output: Output, id: String) -> Result<(), CliError> {
    let request = CancelUploadRequest { id: id.clone() };
    let response = node.client.cancel_upload(request).await;
    node.reply(response)?;
    let document = json!({ "id": id, "is_cancelled": true });
    print_either(output, &document, &format!("cancelled upload {id}"))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn renders_a_page_as_a_table_and_as_json() {
        let page = UploadPage {
            uploads: vec![Upload {
                id: "2f0c1f2e".to_owned(),
                repository: "library/alpine".to_owned(),
                offset: 5 << 20,
                started_at_unix_ms: 1_795_365_011_000,
                idle_ms: 61_000,
                owner_node: 1,
            }],
            has_more: false,
        };
        expect![[r#"
            ID        REPOSITORY      RECEIVED  STARTED                   IDLE  NODE
            2f0c1f2e  library/alpine  5.00 MiB  2026-11-22 16:30:11 UTC  1m 1s     1
        "#]]
        .assert_eq(&page_table(&page));
        let document = json!(page);
        assert_eq!(document["uploads"][0]["offset"], 5 << 20);
        assert_eq!(document["has_more"], false);
    }
}
