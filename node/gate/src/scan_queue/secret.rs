//! The secret that identifies scanners.

use roadstead_cluster::boxed;
use std::path::Path;

use roadstead_config::text::decode;

use super::limits::SECRET_BYTES_MIN;

/// Reads the secrets in a file, one per line. There is at least one.
#[boxed]
pub async fn read(path: &Path) -> Result<Vec<String>, String> {
    let shown = path.display();
    let bytes = tokio::fs::read(path).await;
    let text = decode(&bytes.map_err(|error| format!("cannot read {shown}: {error}"))?);
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let secrets: Vec<_> = lines.map(str::to_owned).collect();
    let is_valid = |secret: &String| {
        secret.len() >= SECRET_BYTES_MIN && secret.bytes().all(|byte| byte.is_ascii_graphic())
    };
    if secrets.is_empty() || !secrets.iter().all(is_valid) {
        return Err(format!(
            "{shown} must contain a secret of at least {SECRET_BYTES_MIN} ASCII characters without \
             spaces; create one with `openssl rand -hex 32`"
        ));
    }
    Ok(secrets)
}
