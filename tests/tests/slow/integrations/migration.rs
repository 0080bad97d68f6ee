//! Import from Distribution and export to it, on the filesystem.

use roadstead_tests::distribution::round_trip;

#[test]
fn images_move_in_both_directions() {
    let root = tempfile::tempdir().unwrap();
    let storage = |name| {
        format!(
            "filesystem:\n  rootdirectory: {}/{name}",
            root.path().display()
        )
    };
    round_trip(&storage("old"), &storage("new"));
}
