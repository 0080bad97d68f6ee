//! The page of an image, index, chart or other artifact.

use std::collections::{BTreeMap, BTreeSet};

use actix_web::HttpResponse;
use askama::Template;
use roadstead_base::error::RegistryError;
use roadstead_config::Role;
use roadstead_gate::scan_queue;
use roadstead_gate::vulnerabilities::Packages;
use roadstead_images::browse::{
    Artifact, Attachment, Batch, ChartFile, ChartText, Child, Kind, Pair, Sbom, Scan, TagChange,
    is_sbom, predicate_label,
};
use roadstead_proto::rpc::state::InUseImage;
use roadstead_proto::{Reference, RepositoryName};

use super::delete;
use crate::parameters::Options;
use crate::ui::page::format::{DigestText, Number};
use crate::ui::vulnerabilities::exception::Status;
use crate::ui::{Layout, Visit, WebError, render};

#[derive(Template)]
#[template(path = "images/artifact.html")]
struct ArtifactPage<'a> {
    layout: Layout,
    name: &'a str,
    tab: &'a str,
    artifact: Artifact,
    scans: Vec<Scan>,
    /// By the ID of a finding, in upper case.
    statuses: BTreeMap<String, Status>,
    is_scan_pending: bool,
    may_rescan: bool,
    sboms: Vec<Sbom>,
    /// The position in `sboms` of the one whose packages are listed.
    shown_sbom: usize,
    packages: Option<Packages>,
    history: Batch<TagChange>,
    manifest: Option<String>,
    chart_file: Option<ChartText>,
    /// The sources that run the image.
    users: Vec<(String, InUseImage)>,
    may_copy: bool,
    may_roll_back: bool,
    /// `None` if the visitor may not block images.
    is_blocked: Option<bool>,
    may_delete_tag: bool,
    may_delete_image: bool,
}

pub(crate) async fn show(
    visit: &Visit<'_>,
    name: &RepositoryName,
    reference: &Reference,
) -> Result<HttpResponse, WebError> {
    let (browser, principal) = (&visit.web.browser, visit.principal()?);
    let mut page = ArtifactPage {
        layout: visit.layout(visit.path.strip_prefix("r/").unwrap_or_default()),
        name: name.as_str(),
        tab: visit.query.get("tab").unwrap_or("overview"),
        artifact: browser.artifact(principal, name, reference).await?,
        scans: Vec::new(),
        statuses: BTreeMap::new(),
        is_scan_pending: false,
        may_rescan: principal.role() >= Some(Role::Operator) && visit.editor().is_ok(),
        sboms: Vec::new(),
        shown_sbom: 0,
        packages: None,
        history: Batch {
            items: Vec::new(),
            next: None,
        },
        manifest: None,
        chart_file: None,
        users: Vec::new(),
        is_blocked: None,
        may_copy: super::copy::is_offered(visit),
        may_roll_back: super::rollback::is_offered(visit, name),
        may_delete_tag: false,
        may_delete_image: false,
    };
    if page.tab == "overview" {
        (page.may_delete_tag, page.may_delete_image) =
            delete::offers(visit, name, &page.artifact.summary).await?;
    }
    page.is_blocked = super::block::state(visit, &page.artifact.summary.digest)?;
    page.users = browser
        .users(principal, name, &page.artifact.summary.digest)
        .await?;
    // Use the digest from here on, because the tag may move while the page is assembled.
    let digest = page
        .artifact
        .summary
        .digest
        .parse()
        .map_err(RegistryError::reference)?;
    match (page.tab, reference) {
        ("overview", _) => page.scans = browser.scans(principal, name, &digest).await?,
        ("vulnerabilities", _) => {
            page.scans = browser.scans(principal, name, &digest).await?;
            let digest = &page.artifact.summary.digest;
            let rulings = browser.rulings(principal, name, digest)?.into_iter();
            page.statuses = rulings
                .map(|(id, it)| (id, Status::of(visit, &it)))
                .collect();
            let queued = scan_queue::describe(&visit.web.metadata, name, digest).await?;
            page.is_scan_pending = queued.iter().any(|scan| scan.is_pending);
        }
        ("sbom", _) => {
            page.sboms = browser.sboms(principal, name, &digest).await?;
            let is_wanted = |it: &Sbom| it.is(visit.query.text("sbom"), visit.query.text("blob"));
            page.shown_sbom = page.sboms.iter().position(is_wanted).unwrap_or(0);
            if let Some(sbom) = page.sboms.get(page.shown_sbom) {
                page.packages = browser.packages(name, sbom).await;
            }
        }
        (tab @ ("readme" | "values"), _) if page.artifact.summary.kind == Kind::Chart => {
            let file = match tab {
                "readme" => ChartFile::Readme,
                _ => ChartFile::Values,
            };
            let text = Box::pin(browser.chart_file(principal, name, &digest, file));
            page.chart_file = Some(text.await?);
        }
        ("manifest", _) => page.manifest = browser.source(principal, name, &digest).await?,
        ("history", Reference::Tag(tag)) => {
            page.history = browser
                .history(principal, name, tag, &visit.query.paging())
                .await?
        }
        _ => return Err(WebError::NotFound),
    }
    render(&page)
}

impl ArtifactPage<'_> {
    /// Returns each tab's ID, its label and whether it is the current one.
    fn tabs(&self) -> Vec<(&'static str, &'static str, bool)> {
        let summary = &self.artifact.summary;
        let attests_sbom = self.artifact.predicate_types.iter().any(|it| is_sbom(it));
        let tabs = [
            ("overview", "Overview", true),
            ("readme", "README", summary.kind == Kind::Chart),
            ("values", "Values", summary.kind == Kind::Chart),
            (
                "vulnerabilities",
                "Vulnerabilities",
                summary.kind.is_image() || !self.scans.is_empty(),
            ),
            (
                "sbom",
                "SBOM",
                summary.kind.is_image() || summary.kind == Kind::Sbom || attests_sbom,
            ),
            ("history", "History", summary.tag.is_some()),
            ("manifest", "Manifest", true),
        ];
        let shown = tabs.into_iter().filter(|(_, _, applies)| *applies);
        shown
            .map(|(id, label, _)| (id, label, id == self.tab))
            .collect()
    }

    /// The repository with the tag or the digest.
    fn image(&self) -> String {
        let summary = &self.artifact.summary;
        match &summary.tag {
            Some(tag) => format!("{}:{tag}", self.name),
            None => format!("{}@{}", self.name, summary.digest),
        }
    }

    /// The gate ignores the findings of attached reports.
    fn status(&self, scan: &Scan, id: &str) -> Option<&Status> {
        let status = self.statuses.get(&id.to_ascii_uppercase());
        status.filter(|_| scan.is_verified)
    }

    fn is_clean(&self) -> bool {
        let verdict = self.artifact.summary.scan.as_ref();
        verdict.is_some_and(|it| it.is_conclusive() && it.worst().is_none())
    }

    fn shown(&self) -> Option<&Sbom> {
        self.sboms.get(self.shown_sbom)
    }

    fn sections(&self) -> [(&'static str, &[Pair]); 4] {
        let artifact = &self.artifact;
        let title = match artifact.summary.kind {
            Kind::Chart => "Chart",
            Kind::Model => "Model",
            _ => "Configuration",
        };
        [
            (title, artifact.config.as_slice()),
            ("Environment", artifact.environment.as_slice()),
            ("Labels", artifact.labels.as_slice()),
            ("Annotations", artifact.annotations.as_slice()),
        ]
    }
}

/// Such as `Attestation: Provenance, SBOM`.
fn kind_label(kind: Kind, predicate_types: &[String]) -> String {
    let known = predicate_types.iter().filter_map(|it| predicate_label(it));
    let known = Vec::from_iter(BTreeSet::from_iter(known));
    if known.is_empty() {
        return kind.label().to_owned();
    }
    format!("{}: {}", Kind::Attestation.label(), known.join(", "))
}

/// The name under which the page lists a part of an artifact.
trait Label {
    fn label(&self) -> String;
}

impl Label for Attachment {
    fn label(&self) -> String {
        kind_label(self.kind, &self.predicate_types)
    }
}

impl Label for Sbom {
    fn label(&self) -> String {
        self.predicate_type
            .as_ref()
            .unwrap_or(&self.artifact_type)
            .to_owned()
    }
}

impl Label for Artifact {
    fn label(&self) -> String {
        kind_label(self.summary.kind, &self.predicate_types)
    }
}

impl Label for Child {
    fn label(&self) -> String {
        self.platform
            .as_deref()
            .unwrap_or(&self.media_type)
            .to_owned()
    }
}
