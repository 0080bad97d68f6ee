//! Implements the new traits, calls the new generic functions, and starts a node from a `Config`.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use roadstead::config::{Config, Loaded};
use roadstead::registry::Policy;
use roadstead::server::Stopped;
use roadstead_cluster::metadata::View;
use roadstead_cluster::reload::{Changes, Reloading};
use roadstead_cluster::resources::Snapshot;
use roadstead_cluster::{FromOutcome, Metadata, read};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;

struct Any;

impl FromOutcome for Any {
    fn from_outcome(outcome: Outcome) -> Option<Self> {
        Some(Self)
    }
}

async fn execute(metadata: &Metadata, action: Action) -> Result<Snapshot, Box<dyn Error>> {
    let Any = metadata.execute(action).await?;
    let query = |view: &dyn View| read::tag(view, "app", "latest");
    let seen = metadata.read_immutable(Duration::ZERO, query).await?;
    let timed = metadata.read_immutable_with_time(Duration::ZERO, query);
    let (seen, now_ms) = timed.await?;
    let resources = metadata.resources()?;
    Ok(metadata.read_local(|view| resources.updated(view))?)
}

fn follow(path: PathBuf) -> Result<bool, String> {
    let files = Reloading::watch("setting", vec![path], |contents| Ok(contents.len()))?;
    let mut changes = Changes::new(0);
    Ok(changes.observe(*files.get()) && !changes.is_pending() && *changes.current() > 0)
}

async fn configure(file: &Path, metadata: &Metadata) -> Result<Loaded, Box<dyn Error>> {
    let mut loaded = Config::load(Some(file), std::env::vars())?;
    loaded.config.storage.is_read_only = true;
    let config = &loaded.config;
    let policy: Policy = Policy::new(config)?;
    let purging = &config.storage.upload_purging;
    roadstead::gc::sync_settings(metadata, &config.collection, purging).await?;
    Ok(loaded)
}

const RUN: fn(Loaded) -> Result<(), Stopped> = roadstead::server::run;
