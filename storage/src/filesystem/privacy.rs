//! Keeps other users of the machine out of the directories that hold password hashes.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Returns the mode without the access of those who may only read. A group that may write is how
/// nodes with different users share a directory. A mode that already excludes others was chosen by
/// the operator. Returns `None` if everyone may write, because any user may then be such a node.
fn private_mode(mode: u32) -> Option<u32> {
    if mode & 0o002 != 0 {
        None
    } else if mode & 0o007 == 0 || mode & 0o020 != 0 {
        Some(mode & !0o007)
    } else {
        Some(mode & !0o077)
    }
}

/// Closes a directory, if it exists, to the users who may only read it.
///
/// # Errors
///
/// If every user can still enter it, for example because it belongs to another user.
pub fn make_private(directory: &Path) -> io::Result<()> {
    let mode = match fs::metadata(directory) {
        Ok(found) if found.is_dir() => found.permissions().mode(),
        // Whoever uses the directory reports why it is unusable.
        _ => return Ok(()),
    };
    match private_mode(mode) {
        Some(private) if private == mode => Ok(()),
        Some(private) => fs::set_permissions(directory, Permissions::from_mode(private)),
        None => Err(io::Error::other("every user may write to it")),
    }
}

/// Like [`make_private`], but only logs a failure, which must not stop a node.
pub fn make_private_or_warn(directory: &Path) {
    if let Err(error) = make_private(directory) {
        tracing::warn!(
            directory = %directory.display(),
            %error,
            "other users can read password hashes; run `chmod o-rwx` on the directory"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_those_who_write_or_were_chosen_keep_their_access() {
        for (mode, expected) in [
            (0o755, Some(0o700)),
            (0o2755, Some(0o2700)),
            (0o2775, Some(0o2770)),
            (0o750, Some(0o750)),
            (0o700, Some(0o700)),
            (0o1777, None),
        ] {
            assert_eq!(private_mode(mode), expected, "{mode:o}");
        }
    }
}
