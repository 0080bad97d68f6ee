//! `roadstead accounts`: carries the projects, accounts and policy to another site.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use prost::Message;
use roadstead_base::format::time;
use roadstead_base::net::admin_api::REQUEST_BYTES_MAX;
use roadstead_cluster::FEATURE_LEVEL;
use roadstead_config::text;
use roadstead_proto::Algorithm;
use roadstead_proto::rpc::resources::{
    AccountsExport, ApplyAccountsRequest, ExportAccountsRequest,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tempfile::NamedTempFile;

use super::{Effects, confirm, report};
use crate::connection::remote::{CliError, EXIT_CODES, Options, print, print_either};
use crate::terminal::prompt;
use crate::terminal::prompt::Confirmation;

const FORMAT: &str = "roadstead-accounts-v1";

/// The largest export in base64 and UTF-16, as PowerShell would save it.
const FILE_BYTES_MAX: usize = 3 * REQUEST_BYTES_MAX;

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
    /// Export the projects, users, groups, robots and policy, with the hashes of their secrets.
    Export {
        /// File to write, or - for standard output.
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// Make the projects, users, groups, robots and policy equal to the export of another site.
    ///
    /// Removes those that the export lacks, but never images. Exits with status 3 if the file is invalid.
    Apply {
        /// File that `accounts export` wrote, or - for standard input.
        file: PathBuf,
        /// Leave an account of this site as it is, such as alice or robot+ci. Repeatable.
        #[arg(long, value_name = "USER")]
        keep: Vec<String>,
        /// Accept the first export from a registry, or the first since its restore.
        #[arg(long)]
        new_origin: bool,
        /// Report what would change without changing it.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// The file of an export. Only `data` is applied; the origin and the time repeat it for people.
#[derive(Serialize, Deserialize)]
struct Envelope {
    format: String,
    origin: String,
    exported: String,
    digest: String,
    /// An [`AccountsExport`] in base64.
    data: String,
}

pub(crate) async fn run(Arguments { options, command }: Arguments) -> Result<(), CliError> {
    match command {
        Command::Export { file } => {
            let node = options.connect().await?;
            let response = node
                .resources()
                .export_accounts(ExportAccountsRequest {})
                .await;
            let export = node.reply(response)?;
            check(&export).map_err(CliError::general)?;
            if file == Path::new("-") {
                return print(&encode(&export));
            }
            let name = file.display().to_string();
            let failed = |error| CliError::general(format!("{name}: {error}"));
            if file.is_file() && !is_export_or_empty(&read(&file).map_err(failed)?) {
                prompt::require_to_replace(&file, "an export of accounts")?;
            }
            write(&file, &encode(&export)).map_err(failed)?;
            let document = json!({ "file": name, "origin": export.origin, "exported_at_unix_ms": export.exported_at_unix_ms });
            let text =
                format!("wrote {name}; keep it private, because it has the hashes of passwords");
            print_either(options.output, &document, &text)
        }
        Command::Apply {
            file,
            keep,
            new_origin,
            dry_run,
            confirmation,
        } => {
            let export = read(&file)
                .map_err(|error| error.to_string())
                .and_then(|it| decode(&it));
            let export = export
                .map_err(|reason| CliError::config(format!("{}: {reason}", file.display())))?;
            let request = ApplyAccountsRequest {
                export: Some(export),
                keep,
                new_origin,
                dry_run,
            };
            let node = options.connect().await?;
            if !dry_run && confirmation.is_needed() {
                let preview = ApplyAccountsRequest {
                    dry_run: true,
                    ..request.clone()
                };
                let plan = node.resources().apply_accounts(preview).await;
                let plan = plan.map_err(|status| node.rejected(&status))?;
                confirm(confirmation, plan.get_ref()).await?;
            }
            let applied = node.resources().apply_accounts(request).await;
            let results = applied.map_err(|status| node.rejected(&status))?;
            report(
                options.output,
                results.get_ref(),
                Effects::default(),
                dry_run,
            )
        }
    }
}

fn check(export: &AccountsExport) -> Result<(), String> {
    // This program would drop the fields that it does not know.
    if export.feature_level > FEATURE_LEVEL {
        return Err("the export is from a newer release; upgrade this program".to_owned());
    }
    if export.encoded_len() > REQUEST_BYTES_MAX {
        return Err(format!(
            "an export can have at most {REQUEST_BYTES_MAX} bytes of data"
        ));
    }
    Ok(())
}

fn encode(export: &AccountsExport) -> String {
    let data = export.encode_to_vec();
    let envelope = Envelope {
        format: FORMAT.to_owned(),
        origin: export.origin.clone(),
        exported: time(export.exported_at_unix_ms),
        digest: Algorithm::Sha256.digest(&data).to_string(),
        data: STANDARD.encode(data),
    };
    format!("{:#}\n", json!(envelope))
}

fn decode(bytes: &[u8]) -> Result<AccountsExport, String> {
    let decoded = || {
        let envelope: Envelope = serde_json::from_str(&text::decode(bytes)).ok()?;
        let data = STANDARD.decode(envelope.data).ok()?;
        let is_intact = envelope.format == FORMAT
            && Algorithm::Sha256.digest(&data).as_str() == envelope.digest;
        AccountsExport::decode(&data[..]).ok().filter(|_| is_intact)
    };
    let export = decoded()
        .ok_or("this is not the complete and unchanged output of `roadstead accounts export`")?;
    check(&export).map(|()| export)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    input.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn is_export_or_empty(bytes: &[u8]) -> bool {
    bytes.is_empty() || text::decode(bytes).contains(FORMAT)
}

/// Replaces a file with one that only its owner can read.
fn write(path: &Path, text: &str) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::other("exists and is not a regular file"));
    }
    let mut file = NamedTempFile::new_in(path.parent().unwrap_or(path))?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_survives_windows_but_no_loss_of_data() {
        let export = AccountsExport {
            origin: "east/1".to_owned(),
            exported_at_unix_ms: 5,
            ..AccountsExport::default()
        };
        let text = encode(&export);
        assert!(text.contains("CgZlYXN0LzEQBQ=="), "{text}");
        let saved = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let wide = Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [text.as_bytes(), saved.as_bytes(), &wide] {
            assert_eq!(decode(bytes).as_ref(), Ok(&export));
        }
        for length in 0..text.len() - 1 {
            assert!(decode(&text.as_bytes()[..length]).is_err());
        }
        assert!(decode(text.replace("EQBQ==", "E=").as_bytes()).is_err());
    }
}
