//! This build opens the data directory, store and backup that the previous release wrote.

use roadstead_tests::asked::ask;
use roadstead_tests::release;

#[test]
fn the_data_directory_opens_and_its_raised_level_survives_a_restore() {
    let mut registry = release::unpack();
    registry.run();
    release::check(&registry);
    assert_eq!(release::levels(&registry), [1, 3]);
    let status = ask(&registry, &["cluster", "status"]).ended(0);
    assert!(status.out.contains("raise-feature-level"), "{status:?}");

    ask(&registry, &["cluster", "raise-feature-level", "2"]).ended(0);
    release::finish_upload(&registry);
    release::back_up(&registry);
    registry.stop();
    release::restore(&registry).ended(0);
    registry.run();
    assert_eq!(release::levels(&registry), [2, 3]);
    release::check(&registry);
}

#[test]
fn the_backup_restores_at_level_1() {
    let mut registry = release::unpack();
    release::restore(&registry).ended(0);
    registry.run();
    assert_eq!(release::levels(&registry), [1, 3]);
    release::check(&registry);
    release::finish_upload(&registry);
}
