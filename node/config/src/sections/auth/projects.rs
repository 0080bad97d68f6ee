//! `access.projects`: who may create projects besides administrators.

use schemars::JsonSchema;
use serde::Deserialize;

use super::access::{Canonical, UserOrAll};
use crate::reading::As;
use crate::values::Size;

/// The terms on which users create their own projects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Creation {
    /// Users who may create [projects](../guides/projects.md). `*` is every user except workloads.
    #[serde(rename = "creators.users", with = "As::<Vec<UserOrAll>>")]
    pub users: Vec<String>,
    /// Groups whose members may create projects.
    #[serde(rename = "creators.groups", with = "As::<Vec<Canonical>>")]
    pub groups: Vec<String>,
    /// Quota of the projects that they create. Unlimited if unset.
    #[serde(with = "As::<Option<Size>>")]
    pub quota: Option<u64>,
    /// Projects that each of them may create.
    #[schemars(range(min = 1), extend("default" = 10))]
    pub limit: u32,
}
