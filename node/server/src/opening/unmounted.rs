//! Keeps a node from starting below a mount point whose file system is not mounted.
//!
//! It would take the empty directory for a new store, or an old copy for the current one.

use std::fs;
use std::path::{Path, PathBuf};

/// Fails if `/etc/fstab` has a file system for `directory` that is not mounted.
pub(crate) fn check(directory: &Path) -> Result<(), String> {
    let (Ok(table), Ok(mounts), Some(directory)) = (
        fs::read_to_string("/etc/fstab"),
        fs::read_to_string("/proc/self/mounts"),
        resolve(directory),
    ) else {
        return Ok(());
    };
    match missing_mount(&directory, &table, &mounts) {
        Some(point) => Err(format!(
            "{} is below {}, which is in /etc/fstab but not mounted; mount it, or remove that line",
            directory.display(),
            point.display()
        )),
        None => Ok(()),
    }
}

/// Follows the links in that part of a path which exists.
fn resolve(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    path.ancestors().find_map(|ancestor| {
        let rest = path.strip_prefix(ancestor).ok()?;
        Some(ancestor.canonicalize().ok()?.join(rest))
    })
}

/// Returns the mount points of a table in the format of `fstab(5)`, except the optional ones.
fn mount_points(table: &str) -> impl Iterator<Item = PathBuf> {
    table.lines().filter_map(|line| {
        let fields = Vec::from_iter(line.split_whitespace());
        let [source, point, rest @ ..] = fields.as_slice() else {
            return None;
        };
        let mut options = rest.get(1).into_iter().flat_map(|list| list.split(','));
        let is_used = !source.starts_with('#') && !options.any(|option| option == "noauto");
        is_used.then(|| PathBuf::from(point.replace("\\040", " ")))
    })
}

fn missing_mount(directory: &Path, table: &str, mounts: &str) -> Option<PathBuf> {
    let nearest = |table| {
        let around = mount_points(table).filter(|point| directory.starts_with(point));
        around.max_by_key(|point| point.components().count())
    };
    // A chroot or a container may not list its root.
    let mounted = nearest(mounts).unwrap_or_else(|| "/".into());
    nearest(table).filter(|point| !mounted.starts_with(point))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_file_system_that_a_directory_should_be_on() {
        let table = "\
UUID=1 / ext4 defaults 0 1
#nas:/old /srv nfs hard 0 0
nas:/a /mnt/up/ nfs hard 0 0
nas:/b\t/mnt/down\\040here nfs hard,nofail 0 0
/dev/sdb /media vfat user,noauto
nas:/c /data nfs
";
        let mounts =
            "/dev/sda / ext4 rw 0 0\nnas:/a /mnt/up nfs rw 0 0\n/dev/sdc /data/own xfs rw 0 0";
        for (directory, expected) in [
            ("/srv/registry", None),
            ("/mnt/up/registry", None),
            ("/mnt/down here/registry", Some("/mnt/down here")),
            ("/media/registry", None),
            ("/data", Some("/data")),
            ("/data/own/registry", None),
            ("/database", None),
        ] {
            let found = missing_mount(Path::new(directory), table, mounts);
            assert_eq!(found.as_deref(), expected.map(Path::new), "{directory}");
        }
    }
}
