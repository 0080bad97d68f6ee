//! `roadstead init --local`: a registry with an administrator, for this machine alone.

use std::path::Path;

use roadstead_auth::accounts::secret;
use roadstead_config::{ADMIN_GROUP, ADMINISTRATION_PORT, FileKind, REMOTE_ADMIN_PORT};
use serde_json::json;

use super::{Arguments, Files};
use crate::connection::remote::CliError;

/// Adds the files, and returns the steps that follow.
pub(super) fn generate(
    arguments: &Arguments,
    (users, password): (&str, &str),
    files: &mut Files,
) -> Result<String, CliError> {
    let failed = |error: &dyn std::fmt::Display| CliError::general(error.to_string());
    let directory = std::path::absolute(&arguments.directory).map_err(|it| failed(&it))?;
    if directory.to_str().is_none() {
        return Err(CliError::usage("the directory's path must be valid UTF-8"));
    }
    files.add("htpasswd", users);
    for name in ["secrets.key", "scanner.secret"] {
        let key = secret::random::<32>().map_err(|it| failed(&it))?;
        files.add(name, key + "\n");
    }
    let (port, admin) = (arguments.port, &arguments.admin);
    let admin_port = match arguments.admin_port {
        REMOTE_ADMIN_PORT => ADMINISTRATION_PORT,
        chosen => chosen,
    };
    files.add("config.yml", config(&directory, admin, [port, admin_port]));
    files.add(
        "config.schema.json",
        format!("{:#}\n", FileKind::Config.json_schema()),
    );
    let file = |name: &str| quoted(&arguments.directory.join(name).to_string_lossy());
    let (config, saved, user) = (file("config.yml"), file("admin-password"), quoted(admin));
    let scanner_secret = file("scanner.secret");
    Ok(format!(
        "\
Start the registry:
  roadstead serve {config}

Then open http://localhost:{port}/ui/ and sign in:
  user      {admin}
  password  {password}
To add an administrator, add a user to the group {ADMIN_GROUP} under Admin > Groups,
or run `roadstead group add-member {ADMIN_GROUP} USER`.

Log in to push images, and to use the command line:
  docker login localhost:{port} --username {user} --password-stdin < {saved}
  roadstead login http://127.0.0.1:{admin_port} --username {user} --password-stdin < {saved}

Scanning is not set up. To scan images, install Trivy and run:
  roadstead scanner --registry http://localhost:{port} --secret-file {scanner_secret}

Keep secrets.key with your backups: stored credentials cannot be read without it.
Only this machine can reach it. For other machines, run `roadstead init --host NAME`."
    ))
}

/// Returns a word for a shell.
fn quoted(text: &str) -> String {
    if text
        .chars()
        .all(|it| it.is_alphanumeric() || "/._-+@".contains(it))
    {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "'\\''"))
}

/// Values are written as JSON, which is valid YAML for any text.
fn config(directory: &Path, admin: &str, [port, admin_port]: [u16; 2]) -> String {
    let file = |name: &str| json!(directory.join(name).to_string_lossy());
    format!(
        "\
# yaml-language-server: $schema=config.schema.json
version: 0.1
storage:
  filesystem:
    rootdirectory: {blobs}
  delete:
    enabled: true
gc:
  backupretention: 48h
auth:
  htpasswd:
    realm: Roadstead
    # Add further users with `roadstead user create`.
    path: {htpasswd}
access:
  # Whatever no rule or project allows is denied.
  rules:
    - repositories: [\"**\"]
      # This user can always sign in. Add further people to the group, in the web UI.
      users: [{admin}]
      groups: [{ADMIN_GROUP}]
      actions: [admin]
secrets:
  # Encrypts the credentials of caches, replication rules and webhooks.
  keyfile: {secrets_key}
scanning:
  # Pass this file to `roadstead scanner`.
  secretfile: {scanner_secret}
http:
  addr: 127.0.0.1:{port}
cluster:
  datadir: {metadata}
  admin:
    addr: 127.0.0.1:{admin_port}
    # Commands need a login, so that the audit log names their user.
    requireauth: true
",
        admin = json!(admin),
        blobs = file("data/blobs"),
        metadata = file("data/metadata"),
        htpasswd = file("htpasswd"),
        secrets_key = file("secrets.key"),
        scanner_secret = file("scanner.secret"),
    )
}
