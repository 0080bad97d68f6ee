//! `roadstead import harbor`: takes over the settings and images of a running Harbor.

mod images;
mod plan;

use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use console::Term;
use roadstead_base::net::outbound;
use roadstead_config::text::secret_line;
use roadstead_harbor::api::{Account, Harbor};
use url::Url;

use crate::connection::registry::Location;
use crate::connection::remote::{CliError, Options};
use crate::limits::SECRET_BYTES_MAX;
use crate::terminal::prompt;

const EXIT_CODES: &str = "\
Exit codes: 0 success; 1 failure; 2 invalid usage; 3 invalid export of hashes; 6 Harbor or the node
is unreachable; 7 Harbor or the node refused; 8 complete, but with problems.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES, group = ArgGroup::new("step").required(true))]
pub(crate) struct Arguments {
    /// Address of Harbor, such as `https://harbor.example.com`.
    #[arg(value_name = "URL")]
    url: String,
    /// Name of a Harbor administrator.
    #[arg(long, short)]
    username: String,
    /// Read the password from standard input.
    #[arg(long)]
    password_stdin: bool,
    /// CA certificate of Harbor, in addition to the system's CAs.
    #[arg(long, value_name = "FILE")]
    harbor_ca: Option<PathBuf>,
    /// Send the password to an http:// address, without encryption.
    #[arg(long)]
    allow_http: bool,
    /// Write Harbor's settings as resource files, and a report, to this new or empty directory.
    #[arg(long, value_name = "DIRECTORY", group = "step")]
    plan: Option<PathBuf>,
    /// With --plan: export of Harbor's hashes, so that robots and users keep their secrets.
    #[arg(long, value_name = "FILE")]
    hashes: Option<PathBuf>,
    /// Copy the images that are missing here or have changed, with their push and pull times.
    #[arg(long, group = "step")]
    images: bool,
    /// With --images: move the copies of what Harbor has deleted to the trash.
    #[arg(long)]
    prune: bool,
    /// Compare both registries, and succeed only if every image has the same digest and is complete.
    #[arg(long, group = "step")]
    check: bool,
    /// With --images or --check: leave out this project or image. Can be repeated.
    #[arg(long, value_name = "NAME", conflicts_with = "plan")]
    exclude: Vec<String>,
    /// With --check: accept that the charts in Harbor's ChartMuseum are not here.
    #[arg(long, conflicts_with_all = ["plan", "images"])]
    without_chartmuseum: bool,
    #[command(flatten)]
    registry: Location,
}

pub(crate) async fn run(options: &Options, arguments: Arguments) -> Result<(), CliError> {
    if arguments.hashes.is_some() && arguments.plan.is_none() {
        return Err(CliError::usage("--hashes can only be used with --plan"));
    }
    if arguments.prune && !arguments.images {
        return Err(CliError::usage("--prune can only be used with --images"));
    }
    let account = arguments.account()?;
    let hashes = arguments.hashes.as_deref();
    let prepared = arguments
        .plan
        .as_deref()
        .map(|directory| plan::prepare(directory, hashes));
    let prepared = prepared.transpose()?;
    let harbor = Harbor::connect(account).await?;
    let node = options.connect().await?;
    if let Some(prepared) = prepared {
        return Box::pin(plan::run(&harbor, &node, options.output, prepared)).await;
    }

    Box::pin(images::run(&harbor, &node, options, &arguments)).await
}

impl Arguments {
    fn account(&self) -> Result<Account, CliError> {
        let url = address(&self.url, self.allow_http).map_err(CliError::usage)?;
        if self.username.is_empty() || self.username.contains(':') {
            return Err(CliError::usage("--username must be a name without ':'"));
        }
        Ok(Account {
            url,
            username: self.username.clone(),
            password: self.password()?,
            ca: self.harbor_ca.clone(),
        })
    }

    fn password(&self) -> Result<String, CliError> {
        let read = if self.password_stdin && !io::stdin().is_terminal() {
            io::read_to_string(io::stdin().take(SECRET_BYTES_MAX))
        } else if prompt::is_interactive() {
            let terminal = Term::stderr();
            let asked = terminal.write_str("Harbor password: ");
            asked.and_then(|()| terminal.read_secure_line())
        } else {
            return Err(CliError::usage(
                "cannot prompt for a password without a terminal; pass --password-stdin",
            ));
        };
        let text =
            read.map_err(|it| CliError::general(format!("failed to read the password: {it}")))?;
        match secret_line(&text) {
            "" => Err(CliError::usage("the password is empty")),
            password => Ok(password.to_owned()),
        }
    }
}

/// Parses Harbor's address. The errors do not quote it, because it may contain a password.
fn address(text: &str, allows_http: bool) -> Result<Url, &'static str> {
    const EXPECTED: &str =
        "expected Harbor's address without a path, such as https://harbor.example.com";
    let scheme = if text.contains("://") { "" } else { "https://" };
    let url = Url::parse(&format!("{scheme}{text}")).map_err(|_| EXPECTED)?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(
            "the address must not contain credentials; use --username and --password-stdin",
        );
    }
    if url.path() != "/" || url.query().is_some() || url.fragment().is_some() {
        return Err(EXPECTED);
    }
    match url.scheme() {
        "https" => Ok(url),
        "http" if allows_http || outbound::is_loopback(&url) => Ok(url),
        "http" => {
            Err("http:// would send the password unencrypted; use https://, or pass --allow-http")
        }
        _ => Err(EXPECTED),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_for_loopback_unless_allowed() {
        for (text, allows_http, expected) in [
            (
                "harbor.example.com:8443",
                false,
                Some("https://harbor.example.com:8443/"),
            ),
            (
                "http://127.0.0.1:8080",
                false,
                Some("http://127.0.0.1:8080/"),
            ),
            (
                "http://harbor.example.com",
                true,
                Some("http://harbor.example.com/"),
            ),
            ("http://harbor.example.com", false, None),
            ("http://localhost.example.com", false, None),
            ("https://admin:secret@harbor.example.com", false, None),
            ("https://harbor.example.com/harbor/projects", false, None),
            ("ftp://harbor.example.com", true, None),
        ] {
            let url = address(text, allows_http).ok();
            assert_eq!(url.as_ref().map(Url::as_str), expected, "{text}");
        }
    }
}
