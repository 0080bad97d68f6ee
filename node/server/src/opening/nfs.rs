//! Checks the mount options of an NFS directory that several nodes share.
//!
//! The check only warns, because the mount table cannot show for certain that a setup is wrong.

use std::fs;
use std::path::Path;

/// Warns if the mount caches negative lookups. Blobs that another node has just written would
/// appear to be missing on this node for up to a minute.
pub(crate) fn warn_of_negative_lookup_cache(root: &Path) {
    let Ok(mounts) = fs::read_to_string("/proc/self/mountinfo") else {
        return;
    };
    let root = fs::canonicalize(root).unwrap_or_else(|_| root.to_owned());
    if caches_negative_lookups(&root, &mounts) {
        tracing::warn!(
            "{} is on NFS with negative lookup caching; mount it with `lookupcache=positive`, or \
             blobs just pushed to other nodes may appear to be missing",
            root.display()
        );
    }
}

/// Returns whether `root` is on NFS with negative lookup caching, according to a mount table in the
/// format of `proc_pid_mountinfo(5)`.
fn caches_negative_lookups(root: &Path, mounts: &str) -> bool {
    let mounts = mounts.lines().filter_map(|line| {
        let (mount_fields, kind) = line.split_once(" - ")?;
        let (point, mut kind) = (mount_fields.split(' ').nth(4)?, kind.split(' '));
        let is_nfs = matches!(kind.next()?, "nfs" | "nfs4");
        Some((Path::new(point), is_nfs, kind.nth(1)?))
    });
    // Of two mounts at the same point, the later hides the earlier.
    let mount = mounts
        .filter(|(point, ..)| root.starts_with(point))
        .max_by_key(|(point, ..)| point.components().count());
    mount.is_some_and(|(_, is_nfs, options)| is_nfs && !options.contains("lookupcache="))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_negative_lookup_caching_from_mount_options() {
        let mounts = "\
22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
30 22 0:40 / /mnt rw shared:9 - nfs4 s:/a rw,vers=4.2,hard
31 30 0:41 / /mnt/right rw shared:9 master:1 - nfs s:/b rw,vers=3,lookupcache=pos,hard
32 30 0:42 / /mnt/hidden rw - nfs s:/b rw
33 30 0:43 / /mnt/hidden rw - xfs /dev/sdb rw
";
        for (root, expected) in [
            ("/srv", false),
            ("/mnt", true),
            ("/mnt/registry/a", true),
            ("/mnt/right/registry", false),
            ("/mnt/hidden", false),
            ("/mntx", false),
        ] {
            let found = caches_negative_lookups(Path::new(root), mounts);
            assert_eq!(found, expected, "{root}");
        }
    }
}
