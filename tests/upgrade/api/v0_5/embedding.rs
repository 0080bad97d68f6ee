//! Calls the new generic functions and trait methods.

use std::iter;
use std::path::PathBuf;

use roadstead_cluster::conditions::{Board, PROCESS};
use roadstead_cluster::metadata::{Fault, View, sightings, step_bytes};
use roadstead_cluster::reload::Reloading;
use roadstead_cluster::{Metadata, resources, scans, usage};
use roadstead_proto::rpc::resources::{Kind, Resource};
use roadstead_proto::rpc::state::PrefixUsage;
use roadstead_storage::{Action, Error, Observer};

fn watch(path: PathBuf) -> Result<Reloading<usize>, String> {
    let board: Board = PROCESS.clone();
    Reloading::watch_on(&board, "setting", vec![path], |contents| Ok(contents.len()))
}

fn wait_for_a_change(metadata: &Metadata) -> impl Future<Output = ()> + Send + 'static {
    metadata.next_applied()
}

fn browse(view: &dyn View) -> Result<(), Fault> {
    let deleted: Option<Resource> = resources::deleted::get(view, Kind::User, "alice")?;
    let sbom: Option<(String, String)> = scans::inventory(view, "shop/web", "digest", "trivy")?;
    let is_kept: bool = sightings::is_kept(view, "shop/web", "digest", 0)?;
    let removals = step_bytes::next_removals(view, "shop/web", &mut iter::empty(), 10)?;
    let free: Vec<(&str, u64)> = usage::room_for(view, "shop/web", "digest")?;
    let usage = usage::Usage::from(PrefixUsage::default());
    Ok(())
}

fn report(observer: &dyn Observer, action: Action, error: &Error) {
    observer.observe_result(action, 0, Some(error));
}
