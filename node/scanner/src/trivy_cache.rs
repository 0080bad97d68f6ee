//! The directory in which Trivy keeps its databases.

use std::path::{Path, PathBuf};

use tokio::fs;

use crate::workspace::failed;

/// Returns the cache that the environment selects, if it has a database.
pub(crate) fn find() -> Option<PathBuf> {
    let below = |variable: &str, path: &str| {
        let value = std::env::var_os(variable).filter(|value| !value.is_empty())?;
        Some(Path::new(&value).join(path))
    };
    below("TRIVY_CACHE_DIR", "")
        .or_else(|| below("XDG_CACHE_HOME", "trivy"))
        .or_else(|| below("HOME", ".cache/trivy"))
        .filter(|cache| cache.join("db/metadata.json").exists())
}

/// Moves a database between directories. Running scans keep the file that they have opened.
pub(crate) async fn install(from: &Path, to: &Path, database: &str) -> Result<(), String> {
    fs::create_dir_all(to).await.map_err(failed)?;
    for file in [database, "metadata.json"] {
        let moved = fs::rename(from.join(file), to.join(file)).await;
        moved.map_err(|error| format!("cannot install {file} from the archive: {error}"))?;
    }
    Ok(())
}
