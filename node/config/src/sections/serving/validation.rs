//! The `validation` section: the requirements for pushed manifests.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::reading::{As, Place, form};

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Validation {
    /// Accept manifests that reference missing content or any layer URL.
    #[serde(rename = "disabled")]
    pub is_disabled: bool,
    #[serde(rename = "manifests.urls")]
    pub urls: Urls,
    #[serde(rename = "manifests.indexes", with = "As::<Indexes>")]
    pub platforms: Platforms,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct ValidationKeys {
    #[serde(rename = "..validation")]
    validation: Validation,
    /// Deprecated. `true` overrides `disabled`.
    enabled: Option<bool>,
}

/// The URLs allowed in a layer's `urls`. The code that compiles the expressions reports invalid ones.
///
/// If both lists are empty, any layer may have `urls`, whereas Distribution rejects them in that
/// case. The OCI specification allows them, and the registry never fetches them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[schemars(description = "")]
pub struct Urls {
    /// Regular expressions. If set, every layer URL must match one.
    pub allow: Vec<String>,
    /// Regular expressions that no layer URL may match.
    pub deny: Vec<String>,
}

/// Which manifests of an index must exist when the index is pushed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Platforms {
    #[default]
    All,
    None,
    List(Vec<Platform>),
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct Platform {
    /// Architecture, such as `amd64`.
    #[schemars(extend("default" = "", "otherwise" = "any architecture"))]
    pub architecture: String,
    /// Operating system, such as `linux`.
    #[schemars(extend("default" = "", "otherwise" = "any system"))]
    pub os: String,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct IndexKeys {
    /// Which manifests of an index must exist at push: `all`, `none` or `list`.
    #[schemars(extend("default" = "all", "enum" = ["all", "none", "list"], "ignores_case" = true))]
    platforms: String,
    platformlist: Vec<Platform>,
}

form!(Indexes: IndexKeys => Platforms, |keys| Ok(match keys.platforms.as_str() {
    "none" => Platforms::None,
    "list" if !keys.platformlist.is_empty() => Platforms::List(keys.platformlist),
    _ => Platforms::All,
}));

impl ValidationKeys {
    pub(crate) fn finish(self, at: &Place<'_>) -> Validation {
        let mut validation = self.validation;
        if let Some(is_enabled) = self.enabled {
            let effect = match (is_enabled, validation.is_disabled) {
                (false, _) => {
                    "when false has no effect; to disable validation use validation.disabled: true"
                }
                (true, true) => "overrides validation.disabled; remove it",
                (true, false) => "has no effect; remove it",
            };
            at.note("enabled", format!("is deprecated and {effect}"));
            validation.is_disabled &= !is_enabled;
        }
        let list = at.at("manifests.indexes.platformlist");
        let has_items = list.items("").next().is_some();
        if has_items && !matches!(validation.platforms, Platforms::List(_)) {
            list.note("", "has no effect without platforms: list");
        }
        validation
    }
}
