//! Support for commands that contact a running node: connection, output and exit codes.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use futures::future::LocalBoxFuture;
pub(crate) use roadstead_client::connection::Channel;
use roadstead_client::connection::Target;
pub(crate) use roadstead_client::error::CliError;
pub(crate) use roadstead_client::node::Node;
use roadstead_config::{ADMINISTRATION_PORT, Address};
use serde_json::Value;

use super::contexts::{Contexts, variable};
use crate::{print_error, write_line};

const ADDRESS_VARIABLE: &str = "ROADSTEAD_ADMIN_ADDR";

/// Lists the options that commands share after a command's own in its help.
const SHARED: usize = 100;

/// The exit code summary in the help of these commands.
pub(crate) const EXIT_CODES: &str = "\
Exit codes: 0 success; 1 failure; 2 invalid usage; 5 not found; 6 node unreachable;
7 refused (not logged in, role missing, paused or read-only).";

/// Options of every command that connects to a node.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(crate) connection: Connection,
    /// Output format.
    #[arg(long, global = true, display_order = SHARED, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// The options that select a node.
#[derive(Debug, Args)]
pub(crate) struct Connection {
    /// Context that `roadstead login` saved [default: $ROADSTEAD_CONTEXT, or the current one].
    #[arg(long, global = true, display_order = SHARED, value_name = "NAME", conflicts_with = "ca")]
    context: Option<String>,
    /// Admin or peer address of a node [default: that of the context, or 127.0.0.1:5055].
    #[arg(long, global = true, display_order = SHARED, value_name = "HOST:PORT", env = ADDRESS_VARIABLE, value_parser = address)]
    address: Option<Address>,
    /// Cluster CA certificate, for connecting to a peer address over TLS.
    #[arg(long, global = true, display_order = SHARED, value_name = "FILE", requires_all = ["certificate", "key"])]
    ca: Option<PathBuf>,
    /// Client certificate.
    #[arg(long, global = true, display_order = SHARED, value_name = "FILE", requires_all = ["ca", "key"])]
    certificate: Option<PathBuf>,
    /// Private key of the client certificate.
    #[arg(long, global = true, display_order = SHARED, value_name = "FILE", requires_all = ["ca", "certificate"])]
    key: Option<PathBuf>,
}

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Table,
    Json,
}

impl Options {
    /// Builds options from an address and the certificates in a node's configuration.
    pub(crate) fn of(address: Address, tls: Option<&roadstead_config::Tls>) -> Self {
        let connection = Connection {
            context: None,
            address: Some(address),
            ca: tls.map(|tls| tls.ca.clone()),
            certificate: tls.map(|tls| tls.certificate.clone()),
            key: tls.map(|tls| tls.key.clone()),
        };
        Self {
            connection,
            output: Output::Table,
        }
    }

    /// Returns whether a saved context, rather than a flag or the default, provides the address.
    pub(crate) fn uses_context(&self) -> Result<bool, CliError> {
        let is_local = self.target()?.address == Address::loopback(ADMINISTRATION_PORT).to_string();
        Ok(self.connection.address.is_none() && !is_local)
    }

    pub(crate) fn target(&self) -> Result<Target, CliError> {
        self.connection.target()
    }

    /// Connects to the node that the options name.
    pub(crate) async fn connect(&self) -> Result<Node, CliError> {
        Node::open(&self.target()?).await
    }

    /// Returns the name of the context that provides the target, if one does.
    pub(crate) fn context(&self) -> Result<Option<String>, CliError> {
        Ok(match &self.connection.context {
            Some(name) => Some(name.clone()),
            None if self.uses_context()? => Contexts::load()?.selected(),
            None => None,
        })
    }
}

impl Connection {
    /// Decides where to connect. Saved credentials go only to the address that they were saved for,
    /// unless the command line names both a context and another address.
    pub(crate) fn target(&self) -> Result<Target, CliError> {
        let given = self.address.as_ref().map(Address::to_string);
        if let Some(name) = &self.context {
            let mut target = Contexts::load()?.get(name)?.clone();
            // A flag must win over the environment, which may point to another registry.
            let inherited = variable(ADDRESS_VARIABLE).and_then(|text| Address::parse(&text));
            if let Some(address) = given.filter(|_| self.address != inherited) {
                target.address = address;
            }
            return Ok(target);
        }
        let mut saved = Contexts::default();
        if self.ca.is_none() && given.is_some() {
            // A damaged file must not prevent a connection that does not need it.
            saved = Contexts::load().unwrap_or_default();
        } else if self.ca.is_none() {
            saved = Contexts::load()?;
            if let Some(name) = saved.selected() {
                return saved.get(&name).cloned();
            }
        }
        let address = given.unwrap_or_else(|| Address::loopback(ADMINISTRATION_PORT).to_string());
        Ok(saved.at(&address).cloned().unwrap_or_else(|| Target {
            address,
            tls: self.ca.is_some(),
            ca: self.ca.clone(),
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            ..Target::default()
        }))
    }
}

fn address(text: &str) -> Result<Address, String> {
    let found = Address::parse(text).filter(|address| address.host().is_some());
    found.ok_or_else(|| "expected a host and port, such as `127.0.0.1:5055`".to_owned())
}

/// Runs an asynchronous command to completion and returns its exit code.
pub(crate) fn run(command: impl Future<Output = Result<(), CliError>>) -> ExitCode {
    block_on(Box::pin(command))
}

/// Not generic, so that all commands share one copy of the runtime's code.
fn block_on(command: LocalBoxFuture<'_, Result<(), CliError>>) -> ExitCode {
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
pub(crate) fn exit_code(exit_code: Result<(), CliError>) -> ExitCode {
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
pub(crate) fn print(text: &str) -> Result<(), CliError> {
    if text.is_empty() || write_line(io::stdout(), text.trim_end()) == ExitCode::SUCCESS {
        return Ok(());
    }
    // The reader has closed standard output, so exit without a message.
    Err(CliError::general(""))
}

/// Prints the JSON document or the text, depending on the output format.
pub(crate) fn print_either(output: Output, document: &Value, text: &str) -> Result<(), CliError> {
    match output {
        Output::Json => print_json(document),
        Output::Table => print(text),
    }
}

/// Prints an indented JSON document.
pub(crate) fn print_json(document: &Value) -> Result<(), CliError> {
    print(&format!("{document:#}"))
}

/// Prints one event of a stream as a single line of JSON.
pub(crate) fn print_event(event: &Value) -> Result<(), CliError> {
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
