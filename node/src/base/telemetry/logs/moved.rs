//! Applies filters that name a module of an earlier release to that module's current path.

const CRATE: &str = "roadstead::";

/// Each released module that has moved, with its current path.
const MOVED: &[(&str, &str)] = &[
    ("archive", "maintenance::archive"),
    ("audit", "content::audit"),
    ("blob_cache", "content::blob_cache"),
    ("browse", "manage::browse"),
    ("descriptions", "manage::descriptions"),
    ("error", "base::error"),
    ("export", "exchange::export"),
    ("gate", "supply_chain::gate"),
    ("gc", "maintenance::gc"),
    ("health", "base::health"),
    ("images", "content::image_deletion"),
    ("import", "exchange::import"),
    ("in_use", "content::in_use"),
    ("integrity", "base::integrity"),
    ("live", "base::live_settings"),
    ("moving", "maintenance::store_move"),
    ("net", "base::net"),
    ("notifications", "exchange::notifications"),
    ("policies", "maintenance::repository_policy"),
    ("proxy", "exchange::pull_through"),
    ("pull", "supply_chain::manifest_pull"),
    ("pull_rules", "content::gate_rules"),
    ("registry", "content::registry"),
    ("remote", "base::remote_registry"),
    ("replication", "exchange::replication"),
    ("resources", "manage::resources"),
    ("runtime", "base::runtime"),
    ("scanner", "supply_chain::scan_worker"),
    ("scanning", "supply_chain::scan_queue"),
    ("secrets", "base::secrets"),
    ("signatures", "supply_chain::signatures"),
    ("spool", "base::download_spool"),
    ("store", "base::store"),
    ("telemetry", "base::telemetry"),
    ("trash", "manage::trash"),
    ("verify", "maintenance::verify"),
    ("vulnerabilities", "supply_chain::vulnerabilities"),
    ("warming", "content::cache_warming"),
];

/// Returns the filter with an additional directive for each moved module that it selects.
///
/// A target selects every module whose path starts with it, so `roadstead::scan` selects two.
pub(super) fn with_current_paths(filter: &str) -> String {
    let mut added = Vec::new();
    for directive in filter.split(',') {
        let Some(rest) = directive.trim().strip_prefix(CRATE) else {
            continue;
        };
        let (target, level) = rest.split_at(rest.find(['[', '=']).unwrap_or(rest.len()));
        for (former, current) in MOVED {
            let inner = match target.strip_prefix(former) {
                Some(inner) if inner.starts_with("::") => inner,
                _ if !target.is_empty() && former.starts_with(target) => "",
                _ => continue,
            };
            added.push((target.len(), format!("{CRATE}{current}{inner}{level}")));
        }
    }
    // Of two directives for one path the later wins, so the more specific target goes last.
    added.sort_by_key(|(specificity, _)| *specificity);
    // A directive that names the current path takes precedence.
    added.push((0, filter.to_owned()));
    Vec::from_iter(added.into_iter().map(|(_, directive)| directive)).join(",")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tracing::Level;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    /// Returns whether the filter enables debug events of the module.
    macro_rules! enables {
        ($filter:expr, $module:literal) => {{
            let filter = super::super::parse($filter, $filter).unwrap();
            tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
                tracing::enabled!(target: concat!("roadstead::", $module), Level::DEBUG)
            })
        }};
    }

    #[test]
    fn every_current_path_is_a_module() {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        for (_, current) in MOVED {
            let file = source.join(current.replace("::", "/")).with_extension("rs");
            assert!(file.is_file(), "{current}");
        }
    }

    #[test]
    fn released_paths_select_what_they_did() {
        for (filter, is_enabled) in [
            ("info", false),
            ("info,roadstead::gc=debug", true),
            ("roadstead::gc", true),
            ("roadstead::gc::sweeper=debug", true),
            ("roadstead::gc::scanner=debug", false),
            ("roadstead::gcs=debug", false),
            ("roadstead::archive=debug", false),
            ("debug,roadstead::gc=info", false),
            ("roadstead::gc::sweeper=off,roadstead::gc=debug", false),
            ("roadstead::gc=debug,roadstead::gc=info", false),
            ("roadstead::maintenance=debug", true),
            ("roadstead::maintenance::gc=off,roadstead::gc=debug", false),
        ] {
            let found = enables!(filter, "maintenance::gc::sweeper");
            assert_eq!(found, is_enabled, "{filter}");
        }
    }

    #[test]
    fn a_partial_name_selects_all_matches_and_the_longer_name_wins() {
        assert!(enables!(
            "roadstead::scan=debug",
            "supply_chain::scan_queue"
        ));
        assert!(enables!(
            "roadstead::scan=debug",
            "supply_chain::scan_worker"
        ));
        let filter = "roadstead::pull_rules=off,roadstead::pull=debug";
        assert!(enables!(filter, "supply_chain::manifest_pull"));
        assert!(!enables!(filter, "content::gate_rules"));
    }
}
