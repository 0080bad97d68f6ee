//! This build opens the data directory, store, backup and archive that each release wrote.

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};
use roadstead_tests::archive;
use roadstead_tests::cli::run_cli;
use roadstead_tests::release::{self, CURRENT_LEVEL, RELEASES};

#[test]
fn the_data_directory_opens_and_its_raised_level_survives_a_restore() {
    for release in RELEASES {
        let mut registry = release.unpack();
        registry.run();
        release.check(&registry);
        assert_eq!(release::levels(&registry), [release.level, CURRENT_LEVEL]);
        let status = run_cli(&registry, &["cluster", "status"]).expect_exit(0);
        assert!(status.stdout.contains("raise-feature-level"), "{status:?}");

        let level = CURRENT_LEVEL.to_string();
        run_cli(&registry, &["cluster", "raise-feature-level", &level]).expect_exit(0);
        release::finish_upload(&registry);
        release::back_up(&registry);
        registry.stop();
        release::restore(&registry).expect_exit(0);
        registry.run();
        assert_eq!(release::levels(&registry), [CURRENT_LEVEL; 2]);
        release.check(&registry);
    }
}

#[test]
fn the_backup_restores_at_its_level() {
    for release in RELEASES {
        let mut registry = release.unpack();
        release::restore(&registry).expect_exit(0);
        registry.run();
        assert_eq!(release::levels(&registry), [release.level, CURRENT_LEVEL]);
        release.check(&registry);
        release::finish_upload(&registry);
    }
}

#[test]
fn the_archive_restores_at_its_level() {
    for release in RELEASES.into_iter().filter(|it| it.has_archive()) {
        let mut registry = release.unpack();
        fs::remove_dir_all(registry.metadata()).unwrap();
        archive::restore(&registry, &["--take-over"]).expect_exit(0);
        registry.run();
        assert_eq!(release::levels(&registry), [release.level, CURRENT_LEVEL]);
        release.check(&registry);
        release::finish_upload(&registry);
    }
}

#[test]
fn a_robot_keeps_its_secret_and_its_grants() {
    for release in RELEASES.into_iter().filter(|it| it.level >= 2) {
        let mut registry = release.unpack();
        fs::write(registry.directory().join("htpasswd"), "").unwrap();
        let auth = "htpasswd: {realm: test, path: '{folder}/htpasswd'}";
        registry.variable("REGISTRY_AUTH", &registry.expand_placeholders(auth));
        registry.run();
        let secret = fs::read_to_string(registry.directory().join("secret")).unwrap();
        let credentials = BASE64_STANDARD.encode(format!("robot+ci:{secret}"));
        let list_tags = |repository| {
            let request = registry.repository(repository).request("GET", "tags/list");
            request
                .header("authorization", &format!("Basic {credentials}"))
                .send()
        };
        list_tags("team/app").expect(200);
        list_tags("other").expect_error(403, "DENIED");
    }
}
