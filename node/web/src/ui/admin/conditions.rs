//! Groups conditions for the overview, and finds the page on which each is fixed.

use roadstead_base::conditions::catalog as kinds;
use roadstead_images::browse::short_digest;

use crate::console::Condition;
use crate::ui::Layout;

/// The label of a link, and its path relative to the UI's root.
pub(crate) struct Link {
    pub(crate) label: &'static str,
    pub(crate) path: String,
}

/// The conditions of one kind and severity.
pub(crate) struct Group<'a> {
    pub(crate) title: &'a str,
    pub(crate) first: &'a Condition,
    pub(crate) all: Vec<&'a Condition>,
}

impl<'a> Group<'a> {
    /// Keeps the order in which the kinds first appear.
    pub(crate) fn all_of(conditions: &'a [Condition]) -> Vec<Self> {
        let mut groups = Vec::<Self>::new();
        for condition in conditions {
            let Condition { name, severity, .. } = condition;
            let is_same = |it: &&mut Self| it.first.name == *name && it.first.severity == *severity;
            if let Some(group) = groups.iter_mut().find(is_same) {
                group.all.push(condition);
                continue;
            }
            // A node of a later release can report a kind that is unknown here.
            let kind = kinds::KINDS.iter().find(|kind| kind.name == name);
            groups.push(Self {
                title: kind.map_or(name.as_str(), |kind| kind.title),
                first: condition,
                all: vec![condition],
            });
        }
        groups
    }

    pub(crate) fn has_one_remedy(&self) -> bool {
        self.all.iter().all(|it| it.remedy == self.first.remedy)
    }
}

impl Condition {
    /// Returns the cause with the first twelve digits of each digest.
    pub(crate) fn short_cause(&self) -> String {
        let is_hex = |it: char| it.is_ascii_hexdigit();
        let parts = self.cause.split_inclusive(':').map(|part| {
            let rest = part.trim_start_matches(is_hex);
            match part.len() - rest.len() {
                64 | 128 => [short_digest(&part[..64]), rest].concat(),
                _ => part.to_owned(),
            }
        });
        parts.collect()
    }

    pub(crate) fn is_error(&self) -> bool {
        self.severity == "error"
    }

    /// Returns `None` if no page helps, as for most faults of machines and networks.
    pub(crate) fn link(&self, layout: &Layout) -> Option<Link> {
        let is_admin = layout.is_admin;
        let is = |kinds: &[kinds::Kind]| kinds.iter().any(|kind| kind.name == self.name);
        let link = |label, path: &str| {
            let path = path.to_owned();
            Some(Link { label, path })
        };
        // The subject of a token or of a quota outside projects is not a project.
        let project = self.project.as_deref().filter(|it| !it.contains(':'));
        let tab = |tab| Some(format!("p/{}?tab={tab}", project.filter(|_| is_admin)?));
        if is(&[kinds::DISK_LOW, kinds::DISK_FULL]) {
            link("See what fills the disk", "admin/storage")
        } else if is(&[kinds::GC_STALLED, kinds::ALLOWANCE_FULL]) {
            link("Open storage", "admin/storage")
        } else if is(&[kinds::IN_USE_TRASHED]) {
            link("Open the trash", "trash")
        } else if is(&[kinds::WEBHOOK_FAILING]) {
            let path = tab("webhooks");
            link("Open webhooks", path.as_deref().unwrap_or("admin/delivery"))
        } else if is(&[kinds::IN_USE_REFUSED]) {
            let image = self.cause.split(' ').next()?;
            let (repository, digest) = (image.split([':', '@']).next()?, image.split_once('@')?.1);
            link("Open the image", &format!("r/{repository}@{digest}"))
        } else if is(&[kinds::SCANNER_MISSING, kinds::EXCEPTION_EXPIRING]) {
            let path = tab("policy");
            link("Open the policy", path.as_deref().unwrap_or("admin/policy"))
        } else if !is_admin {
            None
        } else if is(&[kinds::REPLICATION_FAILING]) {
            link("Open replication", "admin/replication")
        } else if is(&[kinds::CREDENTIAL_EXPIRING]) && project == self.project.as_deref() {
            let path = tab("robots");
            link("Open robots", path.as_deref().unwrap_or("admin/robots"))
        } else if is(&[kinds::DEPENDENCY_FAILING, kinds::RESOURCE_INACTIVE])
            && self.cause.to_lowercase().contains("upstream")
        {
            link("Open caches", "admin/caches")
        } else {
            None
        }
    }
}
