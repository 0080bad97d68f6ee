//! `roadstead login`, `logout` and `context`: saved connections to the admin API.

mod web;

use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use console::Term;
use roadstead_client::connection::{Target, unusable};
use roadstead_config::text::secret_line;
use roadstead_config::{ADMINISTRATION_PORT, Address, REMOTE_ADMIN_PORT};
use roadstead_proto::rpc::admin::sessions_client::SessionsClient;
use roadstead_proto::rpc::admin::{CallerIdentity, SignInRequest, SignInResponse, SignOutRequest};
use serde_json::json;

use super::contexts::Contexts;
use super::remote::{CliError, EXIT_CODES, Node, Options, print, print_either};
use crate::limits::SECRET_BYTES_MAX;
use crate::print_error;
use crate::terminal::prompt;
use crate::terminal::table::{Table, left};

const RECOVERY_HINT: &str = "\nA cluster's peer port needs no login and no quorum: pass --address \
    HOST:7400 with --ca, --certificate and --key (docs/guides/administration.md)";

#[derive(Debug, Args)]
pub(crate) struct Login {
    /// Admin API, as https://HOST:PORT (default port 5056), or http://127.0.0.1:5055 on a node.
    url: String,
    /// User name, or robot+NAME. Not needed with a personal token or a client certificate.
    #[arg(long, short)]
    username: Option<String>,
    /// Read the password, personal token or robot secret from standard input.
    #[arg(long)]
    password_stdin: bool,
    /// Sign in with a browser, as with OpenID Connect, and paste the code that it shows.
    #[arg(long, conflicts_with_all = ["username", "password_stdin"])]
    web: bool,
    /// CA certificate of the server [default: the one saved for this address, or the system's CAs].
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Client certificate, such as an operator certificate for a peer address.
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,
    /// Private key of the client certificate.
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// Name of the saved context [default: HOST:PORT].
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Logout {
    /// Context to delete [default: the current one].
    name: Option<String>,
}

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
    /// List the saved contexts.
    List,
    /// Make a context the current one.
    Use {
        /// Context name.
        name: String,
    },
    /// Connect to the local node by default again, and keep the saved contexts.
    Unset,
}

/// Returns whether a URL uses TLS, and its address.
fn parse_url(url: &str) -> Option<(bool, Address)> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("https", url));
    let (is_tls, port) = match scheme.to_ascii_lowercase().as_str() {
        "https" => (true, REMOTE_ADMIN_PORT),
        "http" => (false, ADMINISTRATION_PORT),
        _ => return None,
    };
    let rest = rest.trim_end_matches('/');
    let address = Address::parse(rest).or_else(|| Address::parse(&format!("{rest}:{port}")));
    Some((is_tls, address.filter(|it| it.host().is_some())?))
}

impl Login {
    fn target(&self) -> Result<Target, CliError> {
        // The URL is not quoted, because it may contain a password.
        let (tls, address) = parse_url(&self.url).ok_or_else(|| {
            CliError::usage("expected a URL with only a host and port, such as https://HOST:5056")
        })?;
        if !tls && (self.ca.is_some() || self.certificate.is_some()) {
            return Err(CliError::usage("--ca and --certificate need an https URL"));
        }
        // Later commands run in other directories.
        let absolute = |path: &Option<PathBuf>| match path {
            Some(path) => std::path::absolute(path).map(Some).map_err(unusable(path)),
            None => Ok(None),
        };
        Ok(Target {
            address: address.to_string(),
            tls,
            ca: absolute(&self.ca)?,
            certificate: absolute(&self.certificate)?,
            key: absolute(&self.key)?,
            ..Target::default()
        })
    }

    /// Reads the user name and secret, and returns them as a header value.
    fn basic_credentials(&self) -> Result<String, CliError> {
        let failed = |error| CliError::general(format!("failed to read the credentials: {error}"));
        let mut user = self.username.clone().unwrap_or_default();
        let secret = if self.password_stdin && !io::stdin().is_terminal() {
            io::read_to_string(io::stdin().take(SECRET_BYTES_MAX)).map_err(failed)?
        } else if prompt::is_interactive() {
            let terminal = Term::stderr();
            if user.is_empty() {
                terminal
                    .write_str("Username (empty for a token): ")
                    .map_err(failed)?;
                io::stdin().read_line(&mut user).map_err(failed)?;
            }
            terminal.write_str("Password or token: ").map_err(failed)?;
            terminal.read_secure_line().map_err(failed)?
        } else {
            return Err(CliError::usage(
                "cannot prompt for a password without a terminal; pass --password-stdin",
            ));
        };
        let secret = secret_line(&secret);
        if secret.is_empty() {
            return Err(CliError::usage("the password is empty"));
        }
        // A token names its own user, so any name will do.
        let is_token = secret.starts_with("rsp_") || secret.starts_with("eyJ");
        let user = match user.trim() {
            "" if is_token => "token",
            "" => return Err(CliError::usage("a password needs --username")),
            user if user.contains(':') => {
                return Err(CliError::usage(
                    "a user name cannot contain ':'; omit a prefix such as `ldap:`",
                ));
            }
            user => user,
        };
        Ok(format!(
            "Basic {}",
            STANDARD.encode(format!("{user}:{secret}"))
        ))
    }
}

pub(crate) async fn login(arguments: Login) -> Result<(), CliError> {
    let mut target = arguments.target()?;
    target.check_confidential()?;
    // Report a damaged file or an untrusted server before asking for a password.
    let saved = Contexts::load()?;
    // A new login to a saved address trusts the same CA, unless the server no longer uses it.
    let saved_ca = saved.at(&target.address).and_then(|known| known.ca.clone());
    if target.tls && target.ca.is_none() && saved_ca.is_some() {
        target.ca = saved_ca;
        if target.connect().await.is_err() {
            target.ca = None;
        }
    }
    drop(target.connect().await?);
    let response = if arguments.web {
        web::sign_in(&target).await?
    } else {
        let has_user = arguments.username.is_some() || arguments.password_stdin;
        if has_user || arguments.certificate.is_none() {
            target.authorization = Some(arguments.basic_credentials()?);
        }
        sign_in(&target).await?
    };
    let identity = response.identity.unwrap_or_default();
    // A password is never saved. A port that needs no credentials has not checked what was sent.
    let is_token = ["token:", "secret:", "workload-token"]
        .iter()
        .any(|prefix| identity.credential.starts_with(prefix));
    target.authorization = match response.session.as_str() {
        "" => target.authorization.filter(|_| is_token),
        session => Some(format!("Bearer {session}")),
    };
    target.user.clone_from(&identity.user);
    let name = arguments.name.unwrap_or_else(|| target.address.clone());
    let text = format!(
        "logged in to {} as {}; the current context is {name}",
        target.url(),
        describe(&identity)
    );
    Contexts::update(|saved| {
        saved.contexts.insert(name.clone(), target);
        saved.current = Some(name);
        Ok(())
    })?;
    print(&text)
}

async fn sign_in(target: &Target) -> Result<SignInResponse, CliError> {
    let node = Node::open(target).await?;
    let mut client = SessionsClient::new(node.channel.clone());
    let response = client.sign_in(SignInRequest {}).await;
    let response = response.map_err(|status| failed(&node, target, &status))?;
    Ok(response.into_inner())
}

/// Explains why a call of a login failed.
fn failed(node: &Node, target: &Target, status: &tonic::Status) -> CliError {
    match status.code() {
        tonic::Code::Unauthenticated => CliError::refused(status.message()),
        // The port has accepted a connection, but does not speak gRPC without TLS.
        _ if !target.tls && std::error::Error::source(status).is_some() => {
            CliError::unreachable(format!(
                "{} is not an admin API endpoint; instead of the registry's port, use that of \
                 `cluster.admin.addr`, usually http://127.0.0.1:{ADMINISTRATION_PORT}. From other \
                 machines, use that of `cluster.admin.listen`, usually https://HOST:{REMOTE_ADMIN_PORT}",
                target.url()
            ))
        }
        tonic::Code::Unavailable if target.certificate.is_none() => {
            let mut error = node.failed(status);
            error.message += RECOVERY_HINT;
            error
        }
        _ => node.failed(status),
    }
}

fn describe(CallerIdentity { user, role, .. }: &CallerIdentity) -> String {
    match user.as_str() {
        "" => format!("an anonymous {role}"),
        user if role.is_empty() => format!("{user} (project member)"),
        user => format!("{user} ({role})"),
    }
}

pub(crate) async fn logout(Logout { name }: Logout) -> Result<(), CliError> {
    let saved = Contexts::load()?;
    let name = name.or_else(|| saved.selected()).ok_or_else(|| {
        CliError::usage("there is no current context; name one from `roadstead context list`")
    })?;
    let target = saved.get(&name)?;
    Contexts::update(|saved| {
        saved.contexts.remove(&name);
        saved.current.take_if(|current| *current == name);
        Ok(())
    })?;
    let authorization = target.authorization.as_deref().unwrap_or_default();
    if authorization.starts_with("Bearer ") {
        end_session(target).await.inspect_err(|_| {
            print_error(&format!(
                "deleted the context {name}, but its session stays valid until it expires"
            ));
        })?;
    }
    print(&format!("logged out of {name}"))
}

async fn end_session(target: &Target) -> Result<(), CliError> {
    let node = Node::open(target).await?;
    let mut client = SessionsClient::new(node.channel.clone());
    match client.sign_out(SignOutRequest {}).await {
        // An unknown session has already ended.
        Err(status) if status.code() != tonic::Code::Unauthenticated => Err(node.failed(&status)),
        _ => Ok(()),
    }
}

pub(crate) fn context(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    let select = |name: Option<String>, text: &str| {
        let document = json!({ "current": name });
        Contexts::update(|saved| {
            name.as_deref().map(|name| saved.get(name)).transpose()?;
            saved.current = name;
            Ok(())
        })?;
        print_either(options.output, &document, text)
    };
    match command {
        Command::List => list(&options),
        Command::Use { name } => {
            let text = format!("the current context is {name}");
            select(Some(name), &text)
        }
        Command::Unset => select(None, "commands now connect to the local node"),
    }
}

fn list(options: &Options) -> Result<(), CliError> {
    let saved = Contexts::load()?;
    let selected = saved.selected();
    let mut table = Table::new(&["NAME", "URL", "USER", "CURRENT"].map(left));
    let mut rows = Vec::new();
    for (name, target) in &saved.contexts {
        let (url, user) = (target.url(), target.user.clone());
        let is_current = selected.as_ref() == Some(name);
        rows.push(json!({ "name": name, "url": url, "user": user, "is_current": is_current }));
        let mark = if is_current { "yes" } else { "" };
        table.row([name.clone(), url, user, mark.to_owned()]);
    }
    print_either(
        options.output,
        &json!({ "contexts": rows }),
        &table.to_string(),
    )
}

pub(crate) async fn show(options: &Options) -> Result<(), CliError> {
    let target = options.target()?;
    let identity = Node::open(&target).await?.identity().await?;
    let document = json!({
        "url": target.url(),
        "user": identity.user,
        "role": identity.role,
        "credential": identity.credential,
    });
    let text = format!("connected to {} as {}", target.url(), describe(&identity));
    print_either(options.output, &document, &text)
}
