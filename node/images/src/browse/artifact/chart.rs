//! The README and the default values of a Helm chart.

mod archive;

use roadstead_auth::Principal;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_projects::descriptions::to_html;
use roadstead_proto::{Digest, Reference, RepositoryName};
use tokio::time::timeout;

use super::document::Document;
use crate::browse::limits::{CHART_BYTES_MAX, CHART_HTML_BYTES_MAX, STORE_TIMEOUT};
use crate::browse::{Browser, Error, Summary};

/// Helm wrote the second before version 3.7.
const CONTENT_TYPES: [&str; 2] = [
    "application/vnd.cncf.helm.chart.content.v1.tar+gzip",
    "application/tar+gzip",
];

#[derive(Debug, Clone, Copy)]
pub enum ChartFile {
    Readme,
    Values,
}

impl ChartFile {
    fn name(self) -> &'static str {
        match self {
            Self::Readme => "README.md",
            Self::Values => "values.yaml",
        }
    }
}

/// What is shown for a file.
#[derive(Debug)]
pub enum ChartText {
    /// Safe to embed in a page.
    Html(String),
    Plain(String),
    /// Why nothing is shown.
    Notice(String),
}

impl Browser {
    /// Returns a file of a chart that an ordinary client may pull. It does not count as a pull.
    #[boxed]
    pub async fn chart_file(
        &self,
        principal: &Principal,
        name: &RepositoryName,
        reference: &Reference,
        file: ChartFile,
    ) -> Result<ChartText, Error> {
        let notice = move |reason: &str| {
            ChartText::Notice(format!("{} is not shown because {reason}.", file.name()))
        };
        let (manifest, content) = self.read_manifest(principal, name, reference, find).await?;
        let Some(content) = content else {
            return Ok(notice("the manifest lists no chart archive"));
        };
        if self
            .gate
            .decision(name, reference, &manifest)
            .await?
            .stops()
            || self.registry.pull_rules().is_blocked(name, &content)?
        {
            return Ok(notice("the policy does not allow pulling this chart"));
        }
        let load = async {
            let turn = self.charts.acquire().await;
            let read = self.registry.read_blob(name, &content, CHART_BYTES_MAX);
            (turn, read.await)
        };
        let (_turn, bytes) = match timeout(STORE_TIMEOUT, load).await {
            Ok((turn, Ok((bytes, size)))) if size <= CHART_BYTES_MAX => (turn, bytes),
            Ok((_, Ok(_))) => {
                let reason = format!("the chart is larger than {} MiB", CHART_BYTES_MAX >> 20);
                return Ok(notice(&reason));
            }
            Ok((_, Err(error))) => {
                return Ok(notice(&format!("the chart cannot be read: {error}")));
            }
            Err(_) => return Ok(notice("reading the chart timed out")),
        };
        let show = move || match (archive::extract(&bytes, file), file) {
            (Ok(text), ChartFile::Readme) => match to_html(&text) {
                html if html.len() <= CHART_HTML_BYTES_MAX => ChartText::Html(html),
                _ => notice("it is too large when rendered"),
            },
            (Ok(text), ChartFile::Values) => ChartText::Plain(text),
            (Err(problem), _) => notice(&problem.to_string()),
        };
        Ok(self.queries.run(show).await?)
    }
}

/// Returns the digests of the manifest and of its chart archive.
fn find(
    view: &dyn View,
    repository: &str,
    summary: Summary,
) -> Result<(String, Option<Digest>), Fault> {
    let document = Document::brief(view, repository, &summary.digest)?;
    let mut layers = document.layers().iter();
    let content = layers.rfind(|it| CONTENT_TYPES.contains(&it.media_type()));
    Ok((summary.digest, content.map(|it| it.digest.clone())))
}
