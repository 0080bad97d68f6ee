//! `roadstead bundle`: carries images to a registry without a network link.

mod report;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use indicatif::ProgressBar;
use roadstead_base::net::agent::{BUNDLE_AGENT, REPLICATION_AGENT};
use roadstead_bundle::limits::PART_BYTES_MIN;
use roadstead_bundle::{
    Bundle, Creation, Destination, Error, Inventory, Selector, Signer, TrustedKeys,
};
use roadstead_config::parse_size;
use roadstead_proto::rpc::admin::ListImagesInUseRequest;
use roadstead_proto::rpc::admin::in_use_client::InUseClient;
use roadstead_proto::selector::{SyntaxError, check_pattern, check_range};
use roadstead_proto::{RepositoryName, platform};
use roadstead_remote::Client;
use serde_json::json;

use crate::connection::registry::Location;
use crate::connection::remote::{CliError, Options, print_either};
use crate::limits::IN_USE_RESPONSE_BYTES_MAX;
use crate::terminal::progress;
use crate::{format, print_warning};

const EXIT_CODES: &str = "\
Exit codes: 0 success; 1 damaged bundle or other failure; 2 invalid usage; 5 nothing selected;
6 registry unreachable; 7 not logged in, or signature refused; 8 some images failed.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    registry: Location,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the blobs that this registry has, for `create --without` at the sender.
    Inventory {
        /// Repositories to list.
        #[arg(value_name = "PATTERN", default_value = "**")]
        selectors: Vec<Selector>,
    },
    /// Write images, with their signatures and other attachments, to an OCI layout.
    Create(Create),
    /// Push the images of a bundle, or of a file from Docker, Podman, skopeo, crane, ORAS or Hauler.
    Import(Import),
    /// Check a bundle and list its images, without a registry.
    Show(Source),
}

#[derive(Debug, Args)]
struct Create {
    /// REPOSITORY, REPOSITORY:TAG or REPOSITORY@DIGEST. Repositories and tags may be patterns, as in 'shop/**:v*' or 'nginx:/^1\.\d+$/'.
    #[arg(value_name = "IMAGES", required_unless_present_any = ["from_file", "in_use"])]
    selectors: Vec<Selector>,
    /// Leave these tags out of what a pattern selects. Can be repeated.
    #[arg(long, value_name = "PATTERN", value_parser = tag_pattern)]
    except: Vec<String>,
    /// Let patterns select only tags with a version in this range, such as '>=1.20 <2'.
    #[arg(long, value_name = "RANGE", value_parser = range)]
    versions: Option<String>,
    /// Also select the images in a file, one per line, or - for standard input.
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Also select the images that an in-use source reports.
    #[arg(long, value_name = "SOURCE")]
    in_use: Option<String>,
    /// Include only this platform of each index, such as linux/amd64. Can be repeated.
    #[arg(long = "platform", value_name = "PLATFORM", value_parser = platform::parse, value_delimiter = ',')]
    platforms: Vec<String>,
    /// New directory to write, or a file if the name ends with .tar.
    #[arg(short = 'o', long, value_name = "PATH")]
    to: PathBuf,
    /// Omit the blobs in the receiver's inventory, and what its retention would remove. Can be repeated for one receiver.
    #[arg(long, value_name = "INVENTORY")]
    without: Vec<PathBuf>,
    /// Omit the blobs that an earlier bundle has or omits, except for an image that is an argument. Can be repeated.
    #[arg(long, value_name = "BUNDLE")]
    since: Vec<PathBuf>,
    /// Write parts of this size, such as 4GiB.
    #[arg(long, value_name = "SIZE", value_parser = part_size)]
    split: Option<u64>,
    /// Sign the bundle with a private key in PEM format, or - for standard input.
    #[arg(long, value_name = "KEY")]
    sign: Option<PathBuf>,
    /// Show the images and their size without writing a bundle.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
struct Source {
    /// Directory or tar file, which may be compressed with gzip or zstd.
    bundle: PathBuf,
    /// Refuse the bundle unless it is signed by a public key in this PEM file.
    #[arg(long, value_name = "KEY")]
    verify: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct Import {
    #[command(flatten)]
    source: Source,
    /// Put this path before every repository name.
    #[arg(long, value_name = "PATH", value_parser = prefix)]
    prefix: Option<RepositoryName>,
    /// Repository for images of which the layout has only a tag or digest.
    #[arg(long, value_name = "NAME")]
    repository: Option<RepositoryName>,
    /// Import only these images, named as in the bundle. Takes patterns. Can be repeated.
    #[arg(long, value_name = "IMAGES")]
    only: Vec<Selector>,
    /// Also replace tags that are newer in the registry, and set those that retention would remove.
    #[arg(long)]
    force: bool,
    /// Fail an image that the pull gate refuses, and move a tag only after its new image is scanned.
    #[arg(long)]
    require_pullable: bool,
    /// Show what would change without changing it.
    #[arg(long)]
    dry_run: bool,
}

fn part_size(text: &str) -> Result<u64, String> {
    let least = format::size(PART_BYTES_MIN);
    (parse_size(text).filter(|it| *it >= PART_BYTES_MIN))
        .ok_or_else(|| format!("expected a size of at least {least}, such as 4GiB"))
}

fn tag_pattern(text: &str) -> Result<String, SyntaxError> {
    check_pattern(text).map(|()| text.to_owned())
}

fn range(text: &str) -> Result<String, SyntaxError> {
    check_range(text).map(|()| text.to_owned())
}

fn prefix(text: &str) -> Result<RepositoryName, String> {
    let name = text.trim_end_matches('/').parse::<RepositoryName>();
    name.map_err(|error| error.to_string())
}

impl Source {
    fn open(
        &self,
        repository: Option<&RepositoryName>,
        bar: &ProgressBar,
    ) -> Result<Bundle, Error> {
        let keys = self.verify.as_deref().map(TrustedKeys::load).transpose()?;
        Bundle::open(&self.bundle, keys.as_ref(), repository, bar)
    }
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let output = arguments.options.output;
    let bar = match &arguments.command {
        Command::Inventory { .. } => progress::bar(output, 0),
        _ => progress::bytes(output),
    };
    let report = match &arguments.command {
        Command::Inventory { selectors } => Box::pin(arguments.inventory(selectors, &bar)).await,
        Command::Create(create) => Box::pin(arguments.create(create, &bar)).await,
        Command::Import(import) => Box::pin(arguments.import(import, &bar)).await,
        Command::Show(source) => {
            let bundle = source.open("unnamed".parse().ok().as_ref(), &bar);
            let inspection = bundle.and_then(|it| it.inspect(&bar));
            inspection.map(report::inspected).map_err(CliError::from)
        }
    };
    bar.finish_and_clear();
    let report = report?;
    report.warnings.iter().for_each(|it| print_warning(it));
    print_either(output, &report.document, &report.text)?;
    if report.has_failures {
        return Err(CliError::found());
    }
    Ok(())
}

impl Arguments {
    async fn connect(&self, agent: &str) -> Result<Client, CliError> {
        self.registry.connect(&self.options.target()?, agent).await
    }

    async fn inventory(
        &self,
        selectors: &[Selector],
        bar: &ProgressBar,
    ) -> Result<report::Report, CliError> {
        // Like replication, an account that may push also sees images that wait for their scan.
        let client = self.connect(REPLICATION_AGENT).await?;
        let (inventory, unread) = Inventory::take(&client, selectors, bar).await?;
        let warn = |row: &roadstead_bundle::Row| {
            let reason = row.reason.as_deref().unwrap_or_default();
            format!("{} is not listed: {reason}", row.name)
        };
        let text = inventory.to_string();
        Ok(report::Report {
            document: json!({ "inventory": text, "unlisted": unread }),
            text,
            warnings: unread.iter().map(warn).collect(),
            has_failures: false,
        })
    }

    async fn create(&self, create: &Create, bar: &ProgressBar) -> Result<report::Report, CliError> {
        let mut creation = Creation {
            selectors: create.selectors.clone(),
            arguments: create.selectors.clone(),
            platforms: create.platforms.clone(),
            known: Inventory::default(),
            destination: Destination::new(&create.to, create.split)?,
            signer: create.sign.as_deref().map(Signer::load).transpose()?,
            is_dry_run: create.dry_run,
        };
        if let Some(path) = &create.from_file {
            creation.selectors.extend(Selector::load(path)?);
        }
        for selector in &mut creation.selectors {
            selector.narrow(&create.except, create.versions.as_deref());
        }
        for path in &create.without {
            creation.known.add_file(path)?;
        }
        for path in &create.since {
            creation.known.add_bundle(path)?;
        }
        if let Some(source) = create.in_use.clone() {
            let node = self.options.connect().await?;
            let mut client = InUseClient::new(node.channel.clone())
                .max_decoding_message_size(IN_USE_RESPONSE_BYTES_MAX);
            let listed = client.list_images_in_use(ListImagesInUseRequest { source });
            for image in node.reply(listed.await)?.images {
                creation.selectors.push(Selector::in_use(&image)?);
            }
        }
        if creation.selectors.is_empty() {
            return Err(CliError::not_found("the file or source names no images"));
        }
        let client = self.connect(BUNDLE_AGENT).await?;
        let created = roadstead_bundle::create(&client, &creation, bar).await?;
        if created.is_empty() {
            return Err(CliError::not_found(
                "no image that you may pull matches the selection; name images without their host",
            ));
        }
        Ok(report::created(&created))
    }

    async fn import(&self, import: &Import, bar: &ProgressBar) -> Result<report::Report, CliError> {
        // Checking the parts takes long, so a missing login is reported first.
        let client = self.connect(BUNDLE_AGENT).await?;
        let mut bundle = import.source.open(import.repository.as_ref(), bar)?;
        bundle.select(&import.only)?;
        if let Some(repository) = &import.repository {
            bundle.check_fallback(repository)?;
        }
        let options = roadstead_bundle::Import {
            prefix: import.prefix.clone(),
            is_forced: import.force,
            requires_pullable: import.require_pullable,
            is_dry_run: import.dry_run,
        };
        let imported = roadstead_bundle::import(&client, bundle, &options, bar).await;
        if matches!(imported, Err(Error::Registry(_))) && !import.dry_run {
            bar.suspend(|| print_warning("the import is incomplete; run it again to continue"));
        }
        Ok(report::imported(imported?))
    }
}
