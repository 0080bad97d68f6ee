//! The commands that write or check a node's configuration.

pub(crate) mod health;
pub(crate) mod htpasswd;
pub(crate) mod init;
pub(crate) mod tls_files;
