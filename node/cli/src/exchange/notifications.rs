//! `roadstead webhook`: inspect and control webhook delivery.

use clap::{Args, Subcommand};
use roadstead_proto::rpc::events::events_client::EventsClient;
use roadstead_proto::rpc::events::{
    Endpoint, ListDeliveriesRequest, ListEndpointsRequest, SkipEventsRequest, TestEndpointRequest,
};
use roadstead_proto::rpc::state::Delivery;
use serde_json::{Value, json};

use crate::connection::remote::{CliError, EXIT_CODES, Options, print_either};
use crate::format::{age, count, time};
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
    /// Show the backlog and last error of each webhook.
    Status,
    /// List the last deliveries to a webhook and its answers to failed ones, newest first.
    Deliveries {
        /// Webhook name.
        name: String,
    },
    /// Send a test event to a webhook.
    Test {
        /// Webhook name.
        name: String,
    },
    /// Discard the oldest undelivered event of a webhook.
    Skip {
        /// Webhook name.
        name: String,
        /// Discard the whole backlog. Also removes a webhook that is no longer configured.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let node = options.connect().await?;
    let mut client = EventsClient::new(node.channel.clone());
    let (document, text) = match command {
        Command::Status => {
            let response = client.list_endpoints(ListEndpointsRequest {}).await;
            let endpoints = node.reply(response)?.endpoints;
            (json!({ "endpoints": endpoints }), table(&endpoints))
        }
        Command::Deliveries { name } => {
            let response = client.list_deliveries(ListDeliveriesRequest { name }).await;
            deliveries(&node.reply(response)?.deliveries)
        }
        Command::Test { name } => {
            let response = client.test_endpoint(TestEndpointRequest { name }).await;
            let status = node.reply(response)?.http_status;
            (
                json!({ "http_status": status }),
                format!("test event accepted with status {status}"),
            )
        }
        Command::Skip {
            name,
            all,
            confirmation,
        } => {
            let events = if all { "every" } else { "the oldest" };
            let question = format!("Discard {events} undelivered event of {name}?");
            confirmation.ask(&question).await?;
            let response = client.skip_events(SkipEventsRequest { name, all }).await;
            let skipped = node.reply(response)?.skipped;
            (
                json!({ "skipped": skipped }),
                format!("skipped {}", count(skipped, "event")),
            )
        }
    };
    print_either(options.output, &document, &text)
}

fn deliveries(deliveries: &[Delivery]) -> (Value, String) {
    let table = Table::of(deliveries)
        .left("TIME", |it| time(it.at_unix_ms))
        .left("ACTION", |it| &it.action)
        .left("TARGET", |it| match (it.tag.as_str(), it.digest.as_str()) {
            ("", "") => it.repository.clone(),
            ("", digest) => format!("{}@{digest}", it.repository),
            (tag, _) => format!("{}:{tag}", it.repository),
        })
        .right("ATTEMPTS", |it| it.attempts)
        .left("RESULT", |it| match it.error.as_str() {
            "" => it.status.to_string(),
            error => error.to_owned(),
        });
    (json!({ "deliveries": deliveries }), table.to_string())
}

fn table(endpoints: &[Endpoint]) -> String {
    Table::of(endpoints)
        .left("ENDPOINT", |it| &it.name)
        .left("STATE", |it| {
            match (it.is_configured, it.last_error.is_empty()) {
                (false, _) => "not configured",
                (true, false) => "failing",
                (true, true) => "ok",
            }
        })
        .right("BACKLOG", |it| it.backlog)
        .right("OLDEST", |it| age(it.oldest_age_ms))
        .right("DROPPED", |it| it.dropped)
        .left("LAST ERROR", |it| &it.last_error)
        .to_string()
}
