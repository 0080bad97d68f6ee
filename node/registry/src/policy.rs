//! Defines `Policy`, the configured restrictions on what clients can do.

pub mod gate_rules;
pub(crate) mod push;

use std::sync::Arc;

use regex::Regex;
use roadstead_base::error::RegistryError;
use roadstead_config::{NodeConfig, Platforms, Reads, Validation};
use roadstead_proto::manifest::{Content, Requirement};
use roadstead_proto::{Manifest, MediaType};

use crate::Registry;
use crate::limits::QUOTED_PATH_MAX;

/// The settings and rules that requests are checked against.
#[derive(Debug, Clone)]
pub struct Policy {
    is_delete_enabled: bool,
    is_read_only: bool,
    may_redirect: bool,
    is_validation_disabled: bool,
    allowed_urls: Vec<Regex>,
    denied_urls: Vec<Regex>,
    platforms: Platforms,
    classes: Vec<String>,
    reads: Reads,
    /// The maximum number of names on a page of `_catalog`.
    pub catalog_entries_max: usize,
    /// The maximum number of tags on a page, if the client specifies a page size.
    pub tags_max: usize,
}

/// Proof that the node is not read-only. The operator's use cases take it, so that a new caller
/// cannot omit the check.
#[derive(Debug, Clone, Copy)]
pub struct WriteAccess(());

impl WriteAccess {
    /// Fails if `storage.maintenance.readonly` is set.
    pub fn check(is_read_only: bool) -> Result<Self, RegistryError> {
        if is_read_only {
            Err(RegistryError::ReadOnly)
        } else {
            Ok(Self(()))
        }
    }
}

impl Policy {
    /// Builds the policy from the configuration.
    ///
    /// # Errors
    /// Returns a message that names the key whose regular expression is invalid.
    pub fn of(config: &NodeConfig) -> Result<Self, String> {
        let Validation {
            is_disabled,
            urls,
            platforms,
        } = &config.validation;
        Ok(Self {
            is_delete_enabled: config.storage.is_delete_enabled,
            is_read_only: config.storage.is_read_only,
            may_redirect: config.storage.may_redirect_to_either(),
            is_validation_disabled: *is_disabled,
            allowed_urls: compile("validation.manifests.urls.allow", &urls.allow)?,
            denied_urls: compile("validation.manifests.urls.deny", &urls.deny)?,
            platforms: platforms.clone(),
            classes: config.classes.clone(),
            reads: config
                .cluster
                .group
                .as_ref()
                .map(|group| group.reads)
                .unwrap_or_default(),
            catalog_entries_max: config.catalog.entries_per_page_max as usize,
            tags_max: config.tags.tags_per_page_max as usize,
        })
    }

    /// Returns the settings for reads without quorum.
    pub fn reads(&self) -> Reads {
        self.reads
    }

    /// Fails if the registry is read-only.
    pub fn check_write(&self) -> Result<(), RegistryError> {
        self.write_access().map(drop)
    }

    /// Like [`Self::check_write`], but returns the proof.
    pub fn write_access(&self) -> Result<WriteAccess, RegistryError> {
        WriteAccess::check(self.is_read_only)
    }

    /// Fails if the registry is read-only or deletes are disabled.
    pub fn check_delete(&self) -> Result<(), RegistryError> {
        self.check_write()?;
        if self.is_delete_enabled {
            Ok(())
        } else {
            Err(RegistryError::DeleteDisabled)
        }
    }

    /// Returns whether blob downloads may be redirected to the store.
    pub(crate) fn may_redirect(&self) -> bool {
        self.may_redirect
    }

    /// Returns whether the content of `requirement` must exist for the manifest to be accepted.
    pub fn demands(&self, requirement: &Requirement<'_>) -> bool {
        if self.is_validation_disabled || requirement.is_optional {
            return false;
        }
        if !requirement.is_child {
            return true;
        }
        match &self.platforms {
            Platforms::All => true,
            Platforms::None => false,
            // A child without a platform could be one of the listed platforms, so it is required.
            Platforms::List(wanted) => requirement.platform.is_none_or(|platform| {
                wanted.iter().any(|wanted| {
                    (wanted.architecture.is_empty() || wanted.architecture == platform.architecture)
                        && (wanted.os.is_empty() || wanted.os == platform.os)
                })
            }),
        }
    }

    /// Applies `policy.repository.classes`. `is_granted` reports whether the client's token covers
    /// a class. An index has no class.
    pub(crate) fn check_class(
        &self,
        body: &[u8],
        declared: Option<&MediaType>,
        is_granted: impl Fn(&str) -> bool,
    ) -> Result<(), RegistryError> {
        if self.classes.is_empty() {
            return Ok(());
        }
        let Content::Image { config, .. } = Manifest::parse(body, declared)?.content else {
            return Ok(());
        };
        let class = match config.media_type.as_str() {
            "application/vnd.docker.container.image.v1+json"
            | "application/vnd.oci.image.config.v1+json" => Some("image"),
            "application/vnd.docker.plugin.v1+json" => Some("plugin"),
            _ => None,
        };
        let reason = match class.filter(|class| self.classes.iter().any(|it| it == class)) {
            Some(class) if is_granted(class) => return Ok(()),
            Some(class) => format!("the token does not grant the repository class `{class}`"),
            None => format!(
                "`policy.repository.classes` does not allow the config type `{}`",
                config.media_type
            ),
        };
        Err(RegistryError::denied(reason))
    }

    /// Checks the `urls` of foreign layers against the configured rules, if there are any.
    pub fn check_urls(&self, manifest: &Manifest) -> Result<(), RegistryError> {
        let has_rules = !self.allowed_urls.is_empty() || !self.denied_urls.is_empty();
        if self.is_validation_disabled || !has_rules {
            return Ok(());
        }
        for url in manifest.layers().iter().flat_map(|layer| &layer.urls) {
            let is_allowed = self.allowed_urls.is_empty()
                || self.allowed_urls.iter().any(|rule| rule.is_match(url));
            if !is_allowed || self.denied_urls.iter().any(|rule| rule.is_match(url)) {
                let shown: String = url.chars().take(QUOTED_PATH_MAX).collect();
                return Err(RegistryError::ManifestForbidden(format!(
                    "layer URL `{shown}` is not allowed by `validation.manifests.urls`"
                )));
            }
        }
        Ok(())
    }
}

impl Registry {
    /// Returns a handle that ignores read-only mode, which restricts clients but not the
    /// pull-through cache.
    pub fn writable(&self) -> Self {
        let mut registry = self.clone();
        Arc::make_mut(&mut registry.policy).is_read_only = false;
        registry
    }
}

fn compile(key: &str, patterns: &[String]) -> Result<Vec<Regex>, String> {
    let compile = |(index, pattern): (usize, &String)| {
        Regex::new(pattern).map_err(|error| {
            format!("{key}[{index}]: `{pattern}` is not a regular expression: {error}")
        })
    };
    patterns.iter().enumerate().map(compile).collect()
}
