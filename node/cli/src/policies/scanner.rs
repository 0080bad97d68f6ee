//! `roadstead scanner`: runs a worker that scans the registry's images.

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use roadstead_gate::scan_queue::limits::{LEASE_MAX, LEASE_MIN};
use roadstead_scanner::limits::CONCURRENCY_MAX;
use roadstead_scanner::{Kind, Settings, Worker};
use tokio::signal::unix::{SignalKind, signal};
use url::Url;

use crate::connection::remote::CliError;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// URL of the registry or its load balancer, such as `https://registry.example.com`.
    #[arg(long, value_name = "URL", env = "ROADSTEAD_SCANNER_REGISTRY", value_parser = url)]
    registry: Url,
    /// File whose first line is a secret in the nodes' `scanning.secretfile`.
    #[arg(long, value_name = "FILE", env = "ROADSTEAD_SCANNER_SECRET_FILE")]
    secret_file: PathBuf,
    /// CA certificates of the registry, in addition to the system's.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Scanner to run.
    #[arg(long, value_enum, default_value_t = Kind::Trivy)]
    scanner: Kind,
    /// Path of the scanner's program [default: its name, searched in PATH].
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Never let the scanner download a database. Implied by `scanning.databases`.
    #[arg(long)]
    offline: bool,
    /// Number of images to scan at a time.
    #[arg(long, value_name = "COUNT", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=CONCURRENCY_MAX))]
    concurrency: u16,
    /// Time after which the download and scan of an image fails.
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = positive)]
    timeout: Duration,
    /// Time between checks for a new vulnerability database.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = positive)]
    update_interval: Duration,
    /// Time after which the jobs of a worker that has died go to another.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = lease)]
    lease: Duration,
}

fn url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text).ok();
    url.filter(|url| matches!(url.scheme(), "http" | "https") && url.username().is_empty())
        .ok_or("expected a URL without credentials, such as https://registry.example.com")
}

fn positive(text: &str) -> Result<Duration, &'static str> {
    let duration = humantime::parse_duration(text).ok();
    duration
        .filter(|it| !it.is_zero())
        .ok_or("expected a duration above 0, such as 10m")
}

fn lease(text: &str) -> Result<Duration, &'static str> {
    let duration = positive(text).ok();
    duration
        .filter(|it| (LEASE_MIN..=LEASE_MAX).contains(it))
        .ok_or("expected a duration from 1s to 10m")
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let log = tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(io::stderr().is_terminal())
        .with_target(false);
    let _log = tracing::subscriber::set_default(log.finish());
    let listen = |kind| signal(kind).map_err(|error| CliError::general(error.to_string()));
    let (mut terminate, mut interrupt) = (
        listen(SignalKind::terminate())?,
        listen(SignalKind::interrupt())?,
    );
    let settings = Settings {
        registry: arguments.registry,
        secret_file: arguments.secret_file,
        ca: arguments.ca,
        kind: arguments.scanner,
        program: arguments.program,
        is_offline: arguments.offline,
        concurrency: arguments.concurrency.into(),
        timeout: arguments.timeout,
        update_interval: arguments.update_interval,
        lease: arguments.lease,
    };
    let worker = Worker::new(settings).await.map_err(CliError::config)?;
    let stop = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    Box::pin(worker.run(stop)).await;
    Ok(())
}
