//! The token that makes root and the node's own user administrators on the local admin port.
//!
//! The node names the token's directory when it refuses a caller. Any process could listen on that
//! port, so the name is not trusted. A client sends a token only to the listener that its file
//! names, over a connection that it opens after reading the file. Each start replaces the token, so
//! either that listener is the node, or the token is no longer valid.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use rustix::fs::{Mode, OFlags};

use crate::accounts::secret::random;
use crate::limits::ADMIN_TOKEN_FILE_BYTES_MAX;

/// The file in the data directory. Its lines are the secret, the address and the network's names.
pub const FILE: &str = "admin.token";

/// Begins the secret.
pub const PREFIX: &str = "rsl_";

/// The trailer in which a refusal names the [`AdminToken::directories`].
pub const DIRECTORY_TRAILER: &str = "roadstead-token-directory-bin";

/// It holds a secret, so it does not implement `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct AdminToken {
    pub secret: String,
    /// The listener that accepts the token.
    pub address: SocketAddr,
    pub directory: PathBuf,
}

impl AdminToken {
    /// Generates the token of a listener that this process has bound.
    pub fn generate(datadir: &Path, address: SocketAddr) -> io::Result<Self> {
        let random = random::<32>().map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self {
            secret: format!("{PREFIX}{random}"),
            address,
            directory: std::path::absolute(datadir)?,
        })
    }

    /// Overwrites the previous token in place, which also works on a full disk.
    pub fn save(&self) -> io::Result<()> {
        let mut file = open(&self.directory, OFlags::WRONLY | OFlags::CREATE)?;
        // Kubernetes makes the files of a volume readable for the pod's group.
        file.set_permissions(Permissions::from_mode(0o600))?;
        let lines = [self.secret.clone(), self.address.to_string()];
        let text = String::from_iter(lines.into_iter().chain(network()).map(|line| line + "\n"));
        file.write_all(text.as_bytes())?;
        file.set_len(text.len() as u64)
    }

    /// Reads the token in `directory`, provided that it is for one of `addresses` in the network
    /// of this process.
    pub fn load(directory: &Path, addresses: &[SocketAddr]) -> Option<Self> {
        let file = open(directory, OFlags::RDONLY).ok()?;
        let text = io::read_to_string(file.take(ADMIN_TOKEN_FILE_BYTES_MAX)).ok()?;
        let (secret, address) = parse(&text, addresses, &network())?;
        Some(Self {
            secret: secret.to_owned(),
            address,
            directory: directory.to_owned(),
        })
    }

    /// Returns where a client can find the file. The second path also leads into the private
    /// `/tmp` of a service.
    pub fn directories(&self) -> [PathBuf; 2] {
        let root = PathBuf::from(format!("/proc/{}/root", std::process::id()));
        let relative = self.directory.strip_prefix("/").unwrap_or(&self.directory);
        [self.directory.clone(), root.join(relative)]
    }

    pub fn accepts(&self, secret: &str) -> bool {
        verify_slices_are_equal(self.secret.as_bytes(), secret.as_bytes()).is_ok()
    }
}

/// Opens the file, but never a link, a pipe or a device of that name.
fn open(directory: &Path, access: OFlags) -> io::Result<File> {
    let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let private = Mode::RUSR | Mode::WUSR;
    let file = File::from(rustix::fs::open(directory.join(FILE), flags, private)?);
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    Ok(file)
}

/// Names this machine and network namespace, as far as the system reveals them. Another container
/// or machine has the same loopback addresses, and may share the data directory.
fn network() -> Vec<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id");
    let namespace = fs::read_link("/proc/self/ns/net");
    let names = [
        boot.map(|id| id.trim().to_owned()),
        namespace.map(|link| link.display().to_string()),
    ];
    names.into_iter().flatten().collect()
}

/// Returns the secret and its listener, if that is one of `addresses` in `network`.
fn parse<'a>(
    text: &'a str,
    addresses: &[SocketAddr],
    network: &[String],
) -> Option<(&'a str, SocketAddr)> {
    let mut lines = text.lines();
    let secret = lines.next().filter(|line| line.starts_with(PREFIX))?;
    let address = lines.next()?.parse().ok()?;
    let is_here = lines.all(|line| network.iter().any(|name| name == line));
    (is_here && addresses.contains(&address)).then_some((secret, address))
}
