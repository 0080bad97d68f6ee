//! Common retention rules, whose forms need no regular expression.

use serde_json::{Value, json};

use super::rules::REPOSITORIES;
use crate::ui::page::fields::{Field, Input};

pub(crate) struct Preset {
    pub(crate) key: &'static str,
    pub(crate) label: &'static str,
    pub(super) fields: &'static [Field],
    /// The new rule, without its repositories.
    pub(super) rule: fn() -> Value,
}

pub(crate) static PRESETS: [Preset; 2] = [
    Preset {
        key: "releases",
        label: "Patch releases",
        fields: &[
            REPOSITORIES,
            Field::new("keep.last", "Keep the highest patch releases of each minor version", Input::Number)
                .hint("The rule applies to tags such as `1.4.2` and `v1.4.2`. All others stay")
                .required(),
        ],
        rule: || {
            json!({
                "tags": [r"/^v?\d+\.\d+\.\d+$/"],
                "keep": { "last": 3, "order": "version", "per": "minor" },
            })
        },
    },
    Preset {
        key: "branches",
        label: "Branch builds",
        fields: &[
            REPOSITORIES,
            Field::new("keep.last", "Keep the newest builds of each branch", Input::Number)
                .hint("The rule applies to tags of a branch and a commit, such as `main-3f9c2ab`. All others stay")
                .required(),
            Field::new("keep.groups", "Only of the newest branches", Input::Number)
                .hint("Older branches lose all their builds. Leave it empty to keep every branch"),
            Field::new("except", "Except these tags", Input::List).hint("They all stay. The suggestion covers the main branch, versions and dates"),
        ],
        rule: || {
            json!({
                "tags": ["/^(?<group>.+)-[0-9a-f]{7,40}$/"],
                "except": ["main-*", "master-*", "release-*", "*.*", "*-20??????*"],
                "keep": { "last": 5, "per": "group", "groups": 20 },
            })
        },
    },
];
