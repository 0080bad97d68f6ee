//! What both the plan and the copy read from Harbor's API.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::segment;

/// An item of a list. Harbor numbers them in the order of their creation.
pub(crate) trait Item: DeserializeOwned {
    /// The database column of the number, which `q` and `sort` need.
    const COLUMN: &'static str = "id";

    fn id(&self) -> i64;
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Project {
    #[serde(rename = "project_id")]
    pub(crate) id: i64,
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) creation_time: String,
    /// The upstream of a proxy cache, or zero.
    #[serde(default)]
    pub(crate) registry_id: i64,
    #[serde(default)]
    pub(crate) metadata: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) cve_allowlist: Allowlist,
}

impl Project {
    pub(crate) fn is_proxy_cache(&self) -> bool {
        self.registry_id > 0
    }

    /// Returns a switch of the metadata as Harbor reads it, or `None` if it was never set.
    pub(crate) fn switch(&self, key: &str) -> Option<bool> {
        let value = self.metadata.get(key)?;
        Some(value.eq_ignore_ascii_case("true") || value == "1")
    }
}

impl Item for Project {
    const COLUMN: &'static str = "project_id";

    fn id(&self) -> i64 {
        self.id
    }
}

#[derive(Deserialize)]
pub(super) struct Chart {
    pub(super) name: String,
    #[serde(default)]
    pub(super) total_versions: u64,
}

/// The vulnerabilities that Harbor's gate ignores.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Allowlist {
    /// Seconds since 1970.
    pub(crate) expires_at: Option<i64>,
    pub(crate) items: Vec<Allowed>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Allowed {
    pub(crate) cve_id: String,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Repository {
    pub(crate) id: i64,
    /// Starts with the project's name.
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) description: String,
}

impl Repository {
    /// Returns the repository's path in the API, in which slashes are encoded twice.
    pub(crate) fn path(&self) -> String {
        let (project, name) = self.name.split_once('/').unwrap_or((&self.name, ""));
        let (project, name) = (segment(project), segment(&segment(name)));
        format!("projects/{project}/repositories/{name}")
    }
}

impl Item for Repository {
    const COLUMN: &'static str = "repository_id";

    fn id(&self) -> i64 {
        self.id
    }
}
