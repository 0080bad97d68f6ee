//! The final checks, after all faults are healed: histories are linearizable, every node serves all
//! acknowledged content, all nodes agree, and deleting everything leaves the store empty.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::{Response, fixture, wait};

use super::caller::{Caller, Common, Violation};
use super::mover::Series;
use super::owner::Owner;
use super::register::{Call, Verdict};
use super::stage::{PADDING, TestCluster};

/// The CLI exit code for an unknown repository.
const EXIT_NOT_FOUND: i32 = 5;
/// The first client ID for the final reads, chosen not to overlap with the workload's IDs.
const FINAL_CLIENT_ID: usize = 1_000;

/// Statistics from the final checks.
#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) tags: usize,
    /// Writes whose outcome was never known.
    pub(super) open: usize,
    pub(super) searched: Duration,
    pub(super) manifests: usize,
    pub(super) emptied: Duration,
}

/// Runs all final checks.
pub(super) fn check(
    stage: &TestCluster<'_>,
    common: &Common,
    series: &[Series],
    owners: &[Owner<'_>],
) -> Result<Summary, Violation> {
    let mut summary = Summary::default();
    for series in series {
        check_linearizable(common, series, &mut summary)?;
    }
    for owner in owners {
        for node in 0..stage.nodes() {
            check_acknowledged(common, owner, node)?;
        }
        summary.manifests += owner.images.len();
    }
    let names = series.iter().map(|series| series.repository.clone());
    let names: Vec<_> = names
        .chain(owners.iter().map(|owner| owner.repository.clone()))
        .collect();
    check_nodes_agree(common, &names)?;
    let began = Instant::now();
    delete_everything(stage, &names)?;
    summary.emptied = began.elapsed();
    let one = stage.group.check_convergence(stage.settle_timeout);
    one.map_err(Violation)?;
    Ok(summary)
}

/// Reads each tag through each node, then checks that its history, including those reads, is
/// linearizable.
fn check_linearizable(
    common: &Common,
    series: &Series,
    summary: &mut Summary,
) -> Result<(), Violation> {
    let caller = Caller::new(common, 0);
    for history in series.histories() {
        for node in 0..common.clients.len() {
            let read = wait::poll(wait::LONG, || {
                let read = series.call(&caller, &history, FINAL_CLIENT_ID + node, node, Call::Get);
                read.map(|is_answered| is_answered.then_some(()))
                    .transpose()
            });
            read.unwrap_or_else(|| Err(Violation(format!("node {node} does not answer"))))?;
        }
        let began = Instant::now();
        let verdict = history.check();
        summary.searched += began.elapsed();
        summary.tags += 1;
        summary.open += history.size().1;
        if verdict != Verdict::Linearizable {
            let history = history.text(common.journal.began());
            let message = format!("{verdict:?}: {history}");
            return Err(common.violation(&series.repository, &message));
        }
    }
    Ok(())
}

fn get(common: &Common, node: usize, repository: &str, path: &str) -> Result<Response, Violation> {
    let caller = Caller::new(common, 0);
    let response = wait::poll(wait::LONG, || {
        caller.send_once(node, repository, |client| {
            let request = client.repository(repository).request("GET", path);
            (format!("GET {path}"), request)
        })
    });
    response.ok_or_else(|| Violation(format!("node {node} does not answer")))
}

/// Checks that this node serves the owner's acknowledged images byte for byte, and none that it
/// deleted.
fn check_acknowledged(common: &Common, owner: &Owner<'_>, node: usize) -> Result<(), Violation> {
    let repository = &owner.repository;
    let has = |path: String, content: &[u8]| {
        let response = get(common, node, repository, &path)?;
        if response.status == 200 && response.body == content {
            return Ok(());
        }
        let message = format!("{path} through node {node} is not as acknowledged: {response}");
        Err(common.violation(repository, &message))
    };
    for image in &owner.images {
        let manifest = image.document.bytes();
        has(format!("manifests/{}", image.digest), &manifest)?;
        if let Some(tag) = &image.tag {
            has(format!("manifests/{tag}"), &manifest)?;
        }
        for content in &image.blobs {
            has(format!("blobs/{}", fixture::digest(content)), content)?;
        }
    }
    for digest in &owner.deleted {
        let response = get(common, node, repository, &format!("manifests/{digest}"))?;
        if response.status != 404 {
            let message = format!("{digest} was deleted, and is there: {response}");
            return Err(common.violation(repository, &message));
        }
    }
    Ok(())
}

/// Checks that the catalog, tag lists and tagged manifests are identical on all nodes.
fn check_nodes_agree(common: &Common, names: &[String]) -> Result<(), Violation> {
    for name in names {
        let lists = (0..common.clients.len()).map(|node| list(common, node, name));
        let lists = lists.collect::<Result<Vec<_>, _>>()?;
        if lists.windows(2).any(|two| two[0] != two[1]) {
            let message = format!("the tags of {name} differ between nodes: {lists:?}");
            return Err(common.violation(name, &message));
        }
        for tag in lists.first().into_iter().flatten() {
            same_manifest(common, name, tag)?;
        }
    }
    let catalogs = common.clients.iter().map(|client| {
        let catalog = client.get("/v2/_catalog?n=1000").expect(200).json();
        catalog["repositories"].clone()
    });
    let catalogs: Vec<_> = catalogs.collect();
    let listed = catalogs.first().and_then(|catalog| catalog.as_array());
    let listed = listed.into_iter().flatten();
    let listed = listed.filter_map(|name| name.as_str());
    let listed: BTreeSet<_> = listed.filter(|name| *name != PADDING).collect();
    let expected: BTreeSet<_> = names.iter().map(String::as_str).collect();
    if catalogs.windows(2).any(|two| two[0] != two[1]) || listed != expected {
        let message = format!("the catalogs are {catalogs:?}, and not of {names:?}");
        return Err(Violation(message));
    }
    Ok(())
}

fn list(common: &Common, node: usize, name: &str) -> Result<Vec<String>, Violation> {
    let mut tags = Vec::new();
    let mut path = "tags/list?n=1000".to_owned();
    loop {
        let response = get(common, node, name, &path)?;
        if response.status != 200 {
            return Err(common.violation(name, &format!("no tags: {response}")));
        }
        let page = response.json();
        let page = page["tags"].as_array().into_iter().flatten();
        tags.extend(page.filter_map(|tag| tag.as_str()).map(str::to_owned));
        match response.next_page() {
            None => return Ok(tags),
            Some(next) => {
                let prefix = format!("/v2/{name}/");
                let rest = next.strip_prefix(&prefix);
                path = rest.expect("the next page is of the same list").to_owned();
            }
        }
    }
}

/// Checks that a tag resolves to the same manifest on all nodes, and that its blobs are intact.
fn same_manifest(common: &Common, name: &str, tag: &str) -> Result<(), Violation> {
    let path = format!("manifests/{tag}");
    let mut first: Option<Response> = None;
    for node in 0..common.clients.len() {
        let response = get(common, node, name, &path)?;
        let is_same = first
            .as_ref()
            .is_none_or(|first| first.body == response.body);
        if response.status != 200 || !is_same {
            let message = format!("{tag} through node {node} is another: {response}");
            return Err(common.violation(name, &message));
        }
        first.get_or_insert(response);
    }
    let manifest = first.map(|response| response.json()).unwrap_or_default();
    let layers = manifest["layers"].as_array().into_iter().flatten();
    for blob in layers.chain([&manifest["config"]]) {
        let digest = blob["digest"].as_str().unwrap_or_default();
        let response = get(common, 0, name, &format!("blobs/{digest}"))?;
        if response.status != 200 || fixture::digest(&response.body).as_str() != digest {
            let message = format!("{tag} is without its blob {digest}: {response}");
            return Err(common.violation(name, &message));
        }
    }
    Ok(())
}

/// Deletes all repositories and waits until the shared store is empty.
fn delete_everything(stage: &TestCluster<'_>, names: &[String]) -> Result<(), Violation> {
    let objects = || stage.group.objects();
    if objects().finished == 0 {
        return Err(Violation("there are no objects to delete".to_owned()));
    }
    let node = &stage.group.nodes[0];
    let padding = (stage.padding > 0).then_some(PADDING);
    for name in names.iter().map(String::as_str).chain(padding) {
        let CliOutput {
            code,
            stderr: error,
            ..
        } = run_cli(node, &["repository", "delete", name, "--yes"]);
        // The repository does not exist if every padding push failed.
        let is_gone = name == PADDING && code == Some(EXIT_NOT_FOUND);
        if !(is_gone || code == Some(0)) {
            return Err(Violation(format!("{name} cannot be deleted: {error}")));
        }
    }
    let is_empty = || (objects().finished + objects().partial == 0).then_some(());
    if wait::poll(stage.settle_timeout, is_empty).is_none() {
        let message = format!(
            "after {:?} there are {:?} that nothing needs",
            stage.settle_timeout,
            objects()
        );
        return Err(Violation(message));
    }
    Ok(())
}
