//! What a copy or a check found, and its report.

use std::fmt::Write;

use roadstead_base::format::{count, size};
use serde::Serialize;
use serde_json::{Value, json};

use crate::api::printable;

pub(crate) const CHARTS: &str = "Charts in Harbor's ChartMuseum are not copied. Fetch each version with `helm pull`, push it with `helm push FILE oci://REGISTRY/PROJECT/charts`, and change its users to that address.";

pub(crate) const ONLY_COPIES: &str = "Harbor's proxy caches may have the only copies of these. Check the address and credentials of the upstream with `roadstead upstream test`. Copy the images that it no longer has to an ordinary project with `crane copy`, and then pass --exclude for them or for the cache. Copy by digest, never by tag: Harbor may delete a cached image when a client requests a tag that the upstream lacks.";

/// What no check compares.
const NOT_EXAMINED: [&str; 4] = [
    "settings and accounts",
    "the bytes of blobs",
    "Notary v1 signatures",
    "labels and scan results",
];

/// The report lists findings in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Excluded,
    ProxyCache,
    ChartsNotCopied,
    Pruned,
    OnlyHere,
    Kept,
    Description,
    Expiring,
    // The kinds from here on are problems.
    NoProject,
    NoUpstream,
    OnlyCopies,
    Charts,
    NameInUse,
    Exposed,
    InvalidName,
    Withheld,
    Failed,
    Missing,
    Incomplete,
    Different,
    Stale,
}

impl Kind {
    fn is_problem(self) -> bool {
        self >= Self::NoProject
    }

    /// Says what the findings of this kind mean, and what to do.
    fn heading(self) -> &'static str {
        match self {
            Self::Excluded => "Left out with --exclude, and not examined.",
            Self::ChartsNotCopied => CHARTS,
            Self::Charts => {
                "Charts in Harbor's ChartMuseum, which are gone after the switch. Fetch each version with `helm pull`, push it with `helm push FILE oci://REGISTRY/PROJECT/charts`, and change its users to that address. Then pass --without-chartmuseum."
            }
            Self::ProxyCache => {
                "Skipped proxy caches. Here they serve only what their upstreams still have."
            }
            Self::Pruned => "Moved to the trash, because Harbor has deleted them.",
            Self::OnlyHere => {
                "No longer in Harbor, or never there. Retention counts their tags. --images --prune moves the import's copies to the trash, unless they are in use."
            }
            Self::Kept => {
                "Kept, because they were pushed here. --check reports them until both registries have the same digest."
            }
            Self::Description => "Descriptions that differ from Harbor's.",
            Self::Expiring => {
                "Untagged images expire here. To keep them, set gc.untagged.policy to keep."
            }
            Self::NoProject => {
                "Projects that do not exist here. Write a plan with --plan, apply its access/ directory, and run --images."
            }
            Self::NoUpstream => {
                "Proxy caches that have no upstream here, so that their pulls would fail. Apply a new plan or write an Upstream for each, or else pass --exclude."
            }
            Self::OnlyCopies => ONLY_COPIES,
            Self::NameInUse => {
                "Projects whose names are in use here. Free the names, then write and apply a new plan."
            }
            Self::Exposed => {
                "Private in Harbor, but not here. Nothing is copied to where anyone could pull it. Make the project private, and remove anonymous access rules that cover it."
            }
            Self::InvalidName => "Names that are invalid here. Rename or delete them in Harbor.",
            Self::Withheld => {
                "Withheld by Harbor's gate, which also judges each platform and SBOM. While Harbor is writable, sign, scan or delete them there. Or turn off Deployment security in the project's configuration, run --images, and turn it on again before the next --plan."
            }
            Self::Failed => {
                "Failed. Correct the cause, and run the command again. If an image is damaged in Harbor or has schema 1, replace or delete it there while Harbor is writable, or pass --exclude for the image or its damaged attachment."
            }
            Self::Missing => "Missing here. Run --images, unless another remedy is shown.",
            Self::Incomplete => "Incomplete here. Run --images.",
            Self::Different => {
                "Tags with another digest here. --images updates a copy. To replace a tag that was pushed here, delete it first."
            }
            Self::Stale => {
                "Copied tags that Harbor has deleted. Retention would keep them in place of tags that Harbor has. Run --images --prune, or delete them here."
            }
        }
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Finding {
    kind: Kind,
    /// A project, a repository or an image.
    name: String,
    detail: String,
}

/// The counts describe what was read from Harbor, so they omit skipped projects.
#[derive(Debug, Default)]
pub struct Findings {
    pub(crate) repositories: usize,
    pub(crate) tags: usize,
    pub(crate) untagged: usize,
    pub(crate) copied_tags: usize,
    pub(crate) copied_manifests: usize,
    pub(crate) copied_bytes: u64,
    /// Counts each image at once. The other counts wait for the end of their repository.
    pub(crate) written: u64,
    list: Vec<Finding>,
}

impl Findings {
    pub(crate) fn add(&mut self, kind: Kind, name: &str, detail: &str) {
        self.list.push(Finding {
            kind,
            name: name.replace(char::is_control, "?"),
            detail: printable(detail),
        });
    }

    pub fn problems(&self) -> usize {
        self.list.iter().filter(|it| it.kind.is_problem()).count()
    }

    pub fn progress(&self, is_check: bool) -> String {
        if is_check {
            return self.summary(is_check);
        }
        let (images, bytes) = (count(self.written, "image"), size(self.copied_bytes));
        format!("Copied {images} and {bytes}")
    }

    fn summary(&self, is_check: bool) -> String {
        let read = format!(
            "{} and {} in {} {}",
            count(self.tags as u64, "tag"),
            count(self.untagged as u64, "untagged image"),
            self.repositories,
            if self.repositories == 1 {
                "repository"
            } else {
                "repositories"
            },
        );
        if is_check {
            return format!("Compared {read}");
        }
        format!(
            "Compared {read}; copied {}, {} and {}",
            count(self.copied_tags as u64, "tag"),
            count(self.copied_manifests as u64, "manifest"),
            size(self.copied_bytes),
        )
    }

    /// Returns the report as JSON and as text. `error` is why the run stopped early, if it did.
    pub fn report(&mut self, is_check: bool, error: Option<&str>) -> (Value, String) {
        self.list.sort();
        let (mut text, problems) = (String::new(), self.problems());
        for group in self.list.chunk_by(|a, b| a.kind == b.kind) {
            let _ = writeln!(text, "{}", group[0].kind.heading());
            for Finding { name, detail, .. } in group {
                let separator = if detail.is_empty() { "" } else { ": " };
                let _ = writeln!(text, "  {name}{separator}{detail}");
            }
            text.push('\n');
        }
        let kept = self.list.iter().filter(|it| it.kind == Kind::Kept).count();
        let has_exclusions = self
            .list
            .iter()
            .any(|finding| finding.kind == Kind::Excluded);
        let verdict = match (error, problems) {
            (Some(_), _) => "Stopped before the end. Run the command again.".to_owned(),
            (None, 0) if is_check && has_exclusions => {
                "Each that is not excluded has the same digest here, and is complete.".to_owned()
            }
            (None, 0) if is_check => "Each has the same digest here, and is complete.".to_owned(),
            (None, 0) if kept > 0 => {
                format!(
                    "All images are here, but Harbor's digest was not given to {}.",
                    count(kept as u64, "tag")
                )
            }
            (None, 0) if has_exclusions => "All other images are here.".to_owned(),
            (None, 0) => "All images are here.".to_owned(),
            (None, _) => format!("Not complete: {}.", count(problems as u64, "problem")),
        };
        let _ = writeln!(text, "{}.\n{verdict}", self.summary(is_check));
        if is_check {
            let _ = writeln!(text, "Not examined: {}.", NOT_EXAMINED.join("; "));
        }
        let select = |is_problem| {
            Vec::from_iter(
                self.list
                    .iter()
                    .filter(|it| it.kind.is_problem() == is_problem),
            )
        };
        let document = json!({
            "is_complete": error.is_none() && problems == 0,
            "error": error,
            "repositories": self.repositories,
            "tags": self.tags,
            "untagged": self.untagged,
            "copied_tags": self.copied_tags,
            "copied_manifests": self.copied_manifests,
            "copied_bytes": self.copied_bytes,
            "problems": select(true),
            "notes": select(false),
            "not_examined": NOT_EXAMINED,
        });
        (document, text)
    }
}
