//! Support for commands that contact a running node: connection, output and exit codes.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use roadstead_cluster::{Connector, Tls, TlsFiles};
use roadstead_proto::rpc::admin::administration_client::AdministrationClient;
use serde_json::Value;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::limits::{CONNECT_TIMEOUT, KEEPALIVE, RESPONSE_TIMEOUT};
use super::{print_error, write_line};
use crate::config::{ADMINISTRATION_PORT, Address};
use crate::error::with_causes;

/// The exit code summary in the help of these commands.
pub(super) const EXIT_CODES: &str = "\
Exit codes: 0 success; 1 failure; 2 invalid usage; 5 not found; 6 node unreachable;
7 refused (paused, read-only or not the leader).";

/// Options of every command that connects to a node.
#[derive(Debug, Args)]
pub(super) struct Options {
    /// Admin address of the node: `cluster.admin.addr`, or its peer address.
    #[arg(
        long,
        global = true,
        value_name = "HOST:PORT",
        env = "ROADSTEAD_ADMIN_ADDR",
        value_parser = address,
        default_value_t = Address::loopback(ADMINISTRATION_PORT)
    )]
    address: Address,
    /// Cluster CA certificate, for connecting to a peer address over TLS.
    #[arg(long, global = true, value_name = "FILE", requires_all = ["certificate", "key"])]
    ca: Option<PathBuf>,
    /// Client certificate.
    #[arg(long, global = true, value_name = "FILE", requires_all = ["ca", "key"])]
    certificate: Option<PathBuf>,
    /// Private key of the client certificate.
    #[arg(long, global = true, value_name = "FILE", requires_all = ["ca", "certificate"])]
    key: Option<PathBuf>,
    /// Output format.
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    pub(super) output: Output,
}

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Output {
    Table,
    Json,
}

impl Options {
    /// Builds options from an address and the certificates in a node's configuration.
    pub(super) fn of(address: Address, tls: Option<&crate::config::Tls>) -> Self {
        Self {
            address,
            ca: tls.map(|tls| tls.ca.clone()),
            certificate: tls.map(|tls| tls.certificate.clone()),
            key: tls.map(|tls| tls.key.clone()),
            output: Output::Table,
        }
    }

    fn tls(&self) -> Result<Option<Arc<Tls>>, CliError> {
        let (Some(ca), Some(certificate), Some(key)) = (&self.ca, &self.certificate, &self.key)
        else {
            return Ok(None);
        };
        let files = TlsFiles {
            ca: ca.clone(),
            certificate: certificate.clone(),
            key: key.clone(),
        };
        let tls = Tls::open(files).map_err(|error| CliError::general(error.to_string()))?;
        Ok(Some(Arc::new(tls)))
    }
}

fn address(text: &str) -> Result<Address, String> {
    let found = Address::parse(text).filter(|address| address.host().is_some());
    found.ok_or_else(|| "expected a host and port, such as `127.0.0.1:5055`".to_owned())
}

/// A command's error message and exit code.
#[derive(Debug)]
pub(super) struct CliError {
    // Empty if there is nothing to print.
    message: String,
    code: u8,
}

impl CliError {
    /// Creates an error for invalid usage.
    pub(super) fn usage(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 2,
        }
    }

    /// Creates an error for an invalid configuration.
    pub(super) fn config(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 3,
        }
    }

    /// Creates a general error, for a failure in the CLI itself.
    pub(super) fn general(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            code: 1,
        }
    }

    /// Creates the result of a command that completed and printed findings. Only the exit code is
    /// left to report.
    pub(super) fn found() -> Self {
        Self {
            message: String::new(),
            code: 8,
        }
    }

    /// Returns whether the node could not be reached.
    pub(super) fn is_unreachable(&self) -> bool {
        self.code == 6
    }

    /// Returns whether the node reported that something does not exist.
    pub(super) fn is_not_found(&self) -> bool {
        self.code == 5
    }

    fn unreachable(address: &Address, reason: &str) -> Self {
        Self {
            message: format!(
                "cannot connect to {address}; check that the node is running and --address is \
                 correct ({reason})"
            ),
            code: 6,
        }
    }
}

/// A connection to a node.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) client: AdministrationClient<Channel>,
    pub(super) channel: Channel,
    address: Address,
    uses_tls: bool,
}

impl Node {
    /// Connects to the node that the options name.
    pub(super) async fn connect(options: &Options) -> Result<Self, CliError> {
        let address = options.address.clone();
        let unreachable =
            |error: tonic::transport::Error| CliError::unreachable(&address, &with_causes(&error));
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(unreachable)?
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(RESPONSE_TIMEOUT)
            .http2_keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE);
        let connector = Connector::new(options.tls()?);
        let connected = endpoint.connect_with_connector(connector).await;
        let channel = connected.map_err(unreachable)?;
        let client = AdministrationClient::new(channel.clone());
        Ok(Self {
            client,
            channel,
            address,
            uses_tls: options.ca.is_some(),
        })
    }

    /// Returns advice for a broken connection. A TLS port drops a plaintext or untrusted client
    /// only after the connection has opened.
    fn connection_hint(&self) -> &'static str {
        if self.uses_tls {
            "check that the node is running and that --certificate is valid for the cluster's CA"
        } else {
            "if this is a TLS peer address, pass --ca, --certificate and --key; otherwise check \
             that the node is running and --address is its `cluster.admin.addr`"
        }
    }

    /// Converts the status of a failed call to an error message and exit code.
    pub(super) fn failed(&self, status: &Status) -> CliError {
        let reason = status.message();
        // Only transport errors have a source; a status sent by the node has none.
        let is_broken = status.source().is_some();
        let (code, message) = match status.code() {
            Code::InvalidArgument => (2, reason.to_owned()),
            Code::NotFound => (5, reason.to_owned()),
            Code::FailedPrecondition => (7, reason.to_owned()),
            Code::DeadlineExceeded | Code::Cancelled => (
                6,
                format!("the request to {} timed out; try again", self.address),
            ),
            Code::Unimplemented if reason.is_empty() => (
                1,
                format!(
                    "the node at {} does not support this command; upgrade it",
                    self.address
                ),
            ),
            _ if is_broken => (
                6,
                format!(
                    "the connection to {} failed ({reason}); {}",
                    self.address,
                    self.connection_hint()
                ),
            ),
            _ if reason.starts_with("grpc-status header missing") => (
                6,
                format!(
                    "{} is not an admin API endpoint; set --address to the node's \
                     `cluster.admin.addr`",
                    self.address
                ),
            ),
            _ => (1, reason.to_owned()),
        };
        CliError { message, code }
    }
}

/// Runs an asynchronous command to completion and returns its exit code.
pub(super) fn run(command: impl Future<Output = Result<(), CliError>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let exit_code = match runtime {
        Ok(runtime) => runtime.block_on(command),
        Err(error) => Err(CliError::general(format!("cannot start: {error}"))),
    };
    self::exit_code(exit_code)
}

/// Prints the command's error, if any, and returns its exit code.
pub(super) fn exit_code(exit_code: Result<(), CliError>) -> ExitCode {
    match exit_code {
        Ok(()) => ExitCode::SUCCESS,
        Err(CliError { message, code }) => {
            if !message.is_empty() {
                print_error(&message);
            }
            ExitCode::from(code)
        }
    }
}

/// Prints text to standard output.
pub(super) fn print(text: &str) -> Result<(), CliError> {
    if text.is_empty() || write_line(io::stdout(), text.trim_end()) == ExitCode::SUCCESS {
        return Ok(());
    }
    // The reader has closed standard output, so exit without a message.
    Err(CliError::general(""))
}

/// Prints the JSON document or the text, depending on the output format.
pub(super) fn print_either(output: Output, document: &Value, text: &str) -> Result<(), CliError> {
    match output {
        Output::Json => print_json(document),
        Output::Table => print(text),
    }
}

/// Prints an indented JSON document.
pub(super) fn print_json(document: &Value) -> Result<(), CliError> {
    print(&format!("{document:#}"))
}

/// Prints one event of a stream as a single line of JSON.
pub(super) fn print_event(event: &Value) -> Result<(), CliError> {
    print(&event.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_a_host_and_a_port() {
        for text in ["127.0.0.1:5055", "localhost:1", "[::1]:5055"] {
            assert_eq!(address(text).map(|it| it.to_string()), Ok(text.to_owned()));
        }
        for text in ["", ":5055", "localhost", "http://localhost:5055", "a b:1"] {
            assert!(address(text).is_err(), "{text}");
        }
    }
}
