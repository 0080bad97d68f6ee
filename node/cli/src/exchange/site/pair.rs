//! `roadstead site pair`: sets up both halves of a pair.

use std::fs;

use clap::Args;
use roadstead_auth::accounts::robots::Secret;
use roadstead_base::format::count;
use roadstead_client::connection::{Target, unusable};
use roadstead_config::text;
use roadstead_proto::rpc::resources::resource_result::Effect;
use roadstead_proto::rpc::resources::{
    ApplyAccountsRequest, ExportAccountsRequest, ResourceResults,
};
use roadstead_proto::rpc::sites::{PairSiteRequest, PairSiteResponse, SiteStatus};
use serde_json::json;
use url::Url;

use super::{client, describe, document, settled, status};
use crate::accounts::resources::kind_of;
use crate::connection::contexts::Contexts;
use crate::connection::remote::{CliError, Node, Options, print_either};
use crate::print_note;
use crate::terminal::prompt::Confirmation;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Context of the other site. Its projects, accounts and policy are replaced.
    #[arg(long, value_name = "CONTEXT")]
    with: String,
    /// URL at which the other site reaches this site's registry [default: on its context's host].
    #[arg(long, value_name = "URL")]
    url: Option<Url>,
    /// URL at which this site reaches the other site's registry [default: on its context's host].
    #[arg(long, value_name = "URL")]
    with_url: Option<Url>,
    /// Show what would be replaced, and test the connections, without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

struct Side {
    name: String,
    node: Node,
    status: SiteStatus,
    url: String,
    default_url: String,
    ca: String,
    /// With which it authenticates at the other site.
    secret: Secret,
}

impl Side {
    async fn new(
        name: String,
        node: Node,
        target: &Target,
        url: Option<Url>,
    ) -> Result<Self, CliError> {
        let status = status(&node).await?;
        let ca = target
            .ca
            .as_ref()
            .map(|path| fs::read(path).map_err(unusable(path)));
        Ok(Self {
            name,
            node,
            url: url.map(String::from).unwrap_or_default(),
            default_url: own_url(&status.registry_url, &target.address).unwrap_or_default(),
            ca: text::decode(&ca.transpose()?.unwrap_or_default()),
            secret: Secret::generate().map_err(|error| CliError::general(error.to_string()))?,
            status,
        })
    }

    fn request(&self, other: &Self, is_primary: bool) -> PairSiteRequest {
        let terms = [self, other].into_iter().flat_map(|it| &it.status.sites);
        PairSiteRequest {
            name: self.name.clone(),
            other_name: other.name.clone(),
            other_cluster_id: other.status.cluster_id.clone(),
            is_primary,
            term: terms.map(|it| it.term).max().unwrap_or(0) + 1,
            secret_hash: other.secret.hash.clone(),
            secret: self.secret.text.clone(),
            url: other.url.clone(),
            default_url: other.default_url.clone(),
            ca: other.ca.clone(),
            dry_run: false,
        }
    }

    async fn join(&self, request: PairSiteRequest) -> Result<PairSiteResponse, CliError> {
        self.node.reply(client(&self.node).pair_site(request).await)
    }
}

/// Both sites may have the same `http.host`, so a site's own name is that of its admin API.
fn own_url(registry_url: &str, admin_address: &str) -> Option<String> {
    let mut url = Url::parse(registry_url).ok()?;
    url.set_host(Some(admin_address.rsplit_once(':')?.0)).ok()?;
    Some(url.into())
}

/// Returns why pairing could replace newer accounts with older ones, or with none.
fn objection([name, other]: [&str; 2], [ours, theirs]: [&SiteStatus; 2]) -> Option<String> {
    let reverse = format!("run `roadstead site pair --context {other} --with {name}`");
    Some(match (ours.sites.first(), theirs.sites.first()) {
        (Some(own), _) if own.role != "primary" => format!(
            "{name} is not the primary of its pair; to keep its accounts, first run `roadstead site \
             promote --force --context {name}`"
        ),
        (Some(own), Some(its))
            if theirs.other_cluster_id == ours.cluster_id
                && (its.term < own.term || its.term == own.term && its.role != "primary") =>
        {
            return None;
        }
        (_, Some(_)) => format!(
            "{other} already belongs to a pair, and may have newer accounts; to keep them, {reverse}, \
             or else run `roadstead site unpair --context {other}` first"
        ),
        (None, None) if theirs.has_repositories && !ours.has_repositories => {
            format!("{name} is empty, and must not replace the accounts of {other}; {reverse}")
        }
        _ => return None,
    })
}

/// Lists what the first transfer replaces.
fn replaced(plan: &ResourceResults) -> Vec<String> {
    let lost = plan.results.iter();
    let lost = lost.filter(|it| matches!(it.effect(), Effect::Updated | Effect::Deleted));
    let lines = lost.map(|it| match it.effect() {
        Effect::Deleted => format!("delete {} {}", kind_of(it), it.name),
        _ => format!("replace {} {} ({})", kind_of(it), it.name, it.summary),
    });
    let warnings = plan.warnings.iter();
    lines
        .chain(warnings.map(|it| format!("note that {it}")))
        .collect()
}

pub(super) async fn run(
    node: Node,
    options: &Options,
    arguments: Arguments,
) -> Result<(), CliError> {
    let name = options.context()?.ok_or_else(|| {
        CliError::usage(
            "run `roadstead login --name NAME` for each site, and name this one with --context",
        )
    })?;
    let target = Contexts::load()?.get(&arguments.with)?.clone();
    let ours = Side::new(name, node, &options.target()?, arguments.url).await?;
    let other = Node::open(&target).await?;
    let theirs = Side::new(arguments.with, other, &target, arguments.with_url).await?;
    let (first, second) = (ours.request(&theirs, true), theirs.request(&ours, false));
    let mut lines = Vec::new();
    for (side, request) in [(&ours, &first), (&theirs, &second)] {
        let test = PairSiteRequest {
            dry_run: true,
            ..request.clone()
        };
        let PairSiteResponse {
            rule,
            url,
            is_adopted,
        } = side.join(test).await?;
        let verb = if is_adopted { "adopt" } else { "create" };
        lines.push(format!(
            "{}: {verb} rule {rule}, which copies its images to {url}",
            side.name
        ));
    }
    let (name, other) = (&ours.name, &theirs.name);
    if let Some(reason) = objection([name, other], [&ours.status, &theirs.status]) {
        return Err(CliError::refused(reason));
    }
    let is_new = theirs.status.sites.is_empty();
    if is_new {
        let plan = transfer(&ours, &theirs, true).await?;
        let created = plan
            .results
            .iter()
            .filter(|it| it.effect() == Effect::Created);
        lines.push(format!(
            "{other}: create {}",
            count(created.count() as u64, "resource")
        ));
        lines.extend(
            replaced(&plan)
                .iter()
                .map(|line| format!("{other}: {line}")),
        );
        lines.push(format!(
            "{other}: replace its personal tokens with those of {name}"
        ));
    }
    if arguments.dry_run {
        return print_either(
            options.output,
            &json!({ "steps": lines }),
            &lines.join("\n"),
        );
    }
    print_note(&lines.join("\n"));
    arguments
        .confirmation
        .ask(&format!("Pair {name} with {other}?"))
        .await?;

    // No rule starts before its target has the accounts, and accepts its secret.
    ours.join(PairSiteRequest {
        secret: String::new(),
        ..first.clone()
    })
    .await?;
    if is_new {
        transfer(&ours, &theirs, false).await?;
    }
    theirs.join(second).await?;
    let is_adopted = ours.join(first).await?.is_adopted;
    if is_adopted && ours.status.sites.is_empty() {
        print_note(
            "the pair now carries the accounts; stop the timer or CronJob that ran `roadstead accounts \
             apply`, delete its user and the robot that the rules used, and apply the files of those \
             rules no more",
        );
    }
    let (status, is_current) = settled(&ours.node, 1).await?;
    print_either(options.output, &document(&status), &describe(&status))?;
    let unconfirmed = || {
        CliError::general(format!(
            "{other} has not confirmed the accounts; see `roadstead site status`"
        ))
    };
    is_current.then_some(()).ok_or_else(unconfirmed)
}

async fn transfer(from: &Side, to: &Side, dry_run: bool) -> Result<ResourceResults, CliError> {
    let export = from
        .node
        .resources()
        .export_accounts(ExportAccountsRequest {})
        .await;
    let export = from.node.reply(export)?;
    let request = ApplyAccountsRequest {
        export: Some(export),
        keep: Vec::new(),
        new_origin: true,
        dry_run,
    };
    let applied = to.node.resources().apply_accounts(request).await;
    Ok(applied
        .map_err(|status| to.node.rejected(&status))?
        .into_inner())
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::sites::Site;

    use super::*;

    fn site(id: &str, pair: Option<(&str, &str, u64)>, has_repositories: bool) -> SiteStatus {
        SiteStatus {
            cluster_id: id.to_owned(),
            other_cluster_id: pair.map_or("", |it| it.0).to_owned(),
            sites: Vec::from_iter(pair.map(|(_, role, term)| Site {
                role: role.to_owned(),
                term,
                ..Site::default()
            })),
            has_repositories,
            ..SiteStatus::default()
        }
    }

    #[test]
    fn only_the_site_with_the_newest_accounts_can_pair() {
        let (primary, follower) = (Some(("w", "primary", 2)), Some(("w", "follower", 2)));
        for (ours, is_used, theirs, is_allowed) in [
            (None, true, None, true),
            (None, false, None, false),
            (None, true, Some(("old", "primary", 2)), false),
            (None, true, Some(("e", "follower", 2)), false),
            (primary, true, None, true),
            (primary, true, Some(("e", "follower", 2)), true),
            (primary, true, Some(("e", "primary", 1)), true),
            (primary, true, Some(("e", "primary", 2)), false),
            (primary, true, Some(("third", "follower", 1)), false),
            (follower, true, None, false),
        ] {
            let sites = [&site("e", ours, is_used), &site("w", theirs, true)];
            let found = objection(["east", "west"], sites);
            assert_eq!(
                found.is_none(),
                is_allowed,
                "{ours:?} {theirs:?}: {found:?}"
            );
        }
    }

    #[test]
    fn a_site_keeps_the_port_and_path_of_the_shared_name() {
        for (shared, admin, expected) in [
            (
                "https://registry.example.com/",
                "west.example.com:5056",
                "https://west.example.com/",
            ),
            (
                "http://0.0.0.0:5000/x/",
                "[::1]:5056",
                "http://[::1]:5000/x/",
            ),
        ] {
            assert_eq!(own_url(shared, admin).as_deref(), Some(expected));
        }
    }
}
