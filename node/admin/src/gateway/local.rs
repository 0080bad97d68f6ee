//! Who is an administrator on `cluster.admin.addr` without a login.

use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;

use roadstead_auth::Credentials;
use roadstead_auth::tokens::admin_token;
use roadstead_auth::tokens::admin_token::AdminToken;
use tonic::Status;
use tonic::metadata::MetadataValue;

#[derive(Clone, Default)]
pub enum LocalAdmins {
    #[default]
    Everyone,
    /// Those who can read the token's file.
    Holders(Arc<AdminToken>),
    Nobody,
}

impl LocalAdmins {
    /// Returns whether the caller is one. If not, its credentials decide.
    pub(crate) fn admit(
        &self,
        credentials: &Credentials<'_>,
        has_authenticator: bool,
    ) -> Result<bool, Status> {
        match (self, credentials) {
            (Self::Everyone, Credentials::None) => Ok(true),
            (Self::Everyone, Credentials::Bearer(secret))
                if secret.starts_with(admin_token::PREFIX) =>
            {
                Ok(true)
            }
            (Self::Everyone, _) => Ok(!has_authenticator),
            (Self::Holders(token), Credentials::Bearer(secret)) if token.accepts(secret) => {
                Ok(true)
            }
            (Self::Holders(token), Credentials::Bearer(secret))
                if secret.starts_with(admin_token::PREFIX) =>
            {
                Err(refusal(token, "the admin token is not the current one"))
            }
            (Self::Holders(token), Credentials::None) => {
                Err(refusal(token, "authentication required"))
            }
            (Self::Holders(_) | Self::Nobody, _) => Ok(false),
        }
    }
}

/// Tells the caller where the token is. The CLI begins each command with this refusal.
fn refusal(token: &AdminToken, reason: &str) -> Status {
    let mut status = Status::unauthenticated(format!(
        "{reason}; only root and the node's user need no login, because they can read {}",
        token.directory.join(admin_token::FILE).display()
    ));
    for directory in token.directories() {
        let value = MetadataValue::from_bytes(directory.as_os_str().as_bytes());
        let trailers = status.metadata_mut();
        trailers.append_bin(admin_token::DIRECTORY_TRAILER, value);
    }
    status
}
