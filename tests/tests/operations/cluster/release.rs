//! This build opens the data directory, store, backup, archive and bundle that each release wrote.

use std::fs;
use std::os::unix::process::ExitStatusExt;

use base64::prelude::{BASE64_STANDARD, Engine};
use roadstead_tests::cli::{run_cli, run_cli_events};
use roadstead_tests::release::{self, CURRENT_LEVEL, FLOOR, RELEASES, bundle};
use roadstead_tests::{Registry, Setup, archive};

use crate::access::auth::fixture::{basic, client};

#[test]
fn the_data_directory_opens_and_its_raised_level_survives_a_restore() {
    for release in RELEASES {
        let mut registry = release.unpack();
        registry.run();
        release.check(&registry);
        assert_eq!(release::levels(&registry), [FLOOR, CURRENT_LEVEL]);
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
fn a_kill_during_the_raise_loses_nothing() {
    for point in ["log-appended", "proposed"] {
        let mut kills = 0;
        loop {
            let mut registry = release::unpack();
            registry.variable("ROADSTEAD_CRASH", &format!("{point}:{}", kills + 1));
            if registry.try_run().is_ok() {
                break;
            }
            assert_eq!(registry.wait_for_exit().signal(), Some(9));
            kills += 1;
            registry.variable("ROADSTEAD_CRASH", "");
            registry.run();
            assert_eq!(release::levels(&registry), [FLOOR, CURRENT_LEVEL]);
            RELEASES[0].check(&registry);
        }
        // A node records its start, and then raises the level.
        assert!(kills >= 2, "{point}: {kills}");
    }
}

#[test]
fn the_backup_restores() {
    for release in RELEASES {
        let mut registry = release.unpack();
        release::restore(&registry).expect_exit(0);
        registry.run();
        assert_eq!(release::levels(&registry), [FLOOR, CURRENT_LEVEL]);
        release.check(&registry);
        release::finish_upload(&registry);
    }
}

#[test]
fn the_archive_restores() {
    for release in RELEASES.into_iter().filter(|it| it.has_archive()) {
        let mut registry = release.unpack();
        fs::remove_dir_all(registry.metadata()).unwrap();
        archive::restore(&registry, &["--take-over"]).expect_exit(0);
        registry.run();
        assert_eq!(release::levels(&registry), [FLOOR, CURRENT_LEVEL]);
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
        if release.level >= 3 {
            registry.variable("REGISTRY_ACCESS_RULES", "[]");
        }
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

#[test]
fn a_user_keeps_the_password_and_the_role_of_a_group() {
    for release in RELEASES.into_iter().filter(|it| it.level >= 3) {
        let mut registry = release.unpack();
        registry.variable("REGISTRY_ACCESS_RULES", "[]");
        registry.run();
        let alice = client(&registry, &basic("alice", release::PASSWORD));
        let list_tags = |repository| alice.repository(repository).tags("");
        list_tags("shop/web").expect(200);
        list_tags("other").expect_error(403, "DENIED");
    }
}

#[test]
fn the_trash_restores_and_secrets_decrypt() {
    for release in RELEASES.into_iter().filter(|it| it.level >= 3) {
        let mut registry = release.unpack();
        registry.run();
        run_cli(&registry, &["trash", "restore", "shop/web:removed"]).expect_exit(0);
        let web = registry.repository("shop/web");
        web.get_manifest("removed").expect(200);

        // Applying a resource again decrypts its stored secrets.
        let file = registry.directory().join("hub.yml").display().to_string();
        let exported = run_cli(&registry, &["get", "upstreams", "-o", "yaml"]).expect_exit(0);
        fs::write(
            &file,
            exported.stdout.replace("name: hub", "name: hub\nttl: 1h"),
        )
        .unwrap();
        run_cli(&registry, &["apply", "-f", &file]).expect_exit(0);
    }
}

#[test]
fn imported_and_overlapping_secrets_stay_valid() {
    for release in RELEASES.into_iter().filter(|it| it.level >= 4) {
        let mut registry = release.unpack();
        registry.variable("REGISTRY_ACCESS_RULES", "[]");
        registry.run();
        let [previous, current] = release::ROTATED_SECRETS
            .map(|file| fs::read_to_string(registry.directory().join(file)).unwrap());
        for (name, secret) in [
            ("bob", release::IMPORTED_SECRET),
            ("robot$lab+harbor", release::IMPORTED_SECRET),
            ("robot+lab+ci", &previous),
            ("robot+lab+ci", &current),
        ] {
            let client = client(&registry, &basic(name, secret));
            let list_tags = |repository| client.repository(repository).tags("");
            list_tags("lab/api").expect(200);
            list_tags("bank/api").expect_error(403, "DENIED");
        }
    }
}

#[test]
fn an_old_file_restores_no_deleted_account_or_replaced_password() {
    for release in RELEASES.into_iter().filter(|it| it.level >= 5) {
        let mut registry = release.unpack();
        registry.run();
        release::apply_former_accounts(&registry);
        for (name, password, status) in [
            ("carol", release::RESET_PASSWORD, 200),
            ("carol", release::PASSWORD, 401),
            ("dave", release::PASSWORD, 401),
        ] {
            let client = client(&registry, &basic(name, password));
            client.get("/v2/").expect(status);
        }
        let groups = run_cli(&registry, &["get", "groups", "-o", "yaml"]).expect_exit(0);
        assert!(!groups.stdout.contains("carol"), "{groups:?}");
    }
}

#[test]
fn only_the_pull_rule_that_copied_a_tag_deletes_it() {
    for release in RELEASES.into_iter().filter(|it| it.level >= 5) {
        let source = Registry::start(Setup::default());
        let app = source.repository("mill/app");
        app.push_image("v2", 1);
        app.push_image("old", 2);
        app.delete_manifest("old").expect(202);
        let mut registry = release.unpack();
        registry.run();
        // Removal would wait for these sources, which have been silent since the release.
        for source in ["production", "staging", "edge"] {
            run_cli(&registry, &["in-use", "delete", source]).expect_exit(0);
        }
        let copy = registry.repository("mill/app");
        for (rule, status) in [("unrelated", 200), ("origin", 404)] {
            release::apply_pull_rule(&registry, rule, &source.address());
            run_cli_events(&registry, &["replication", "run", rule]);
            copy.get_manifest("old").expect(status);
            // The source lacks this tag too, but has never deleted it.
            copy.get_manifest("v1").expect(200);
        }
    }
}

#[test]
fn the_bundle_verifies_and_imports() {
    for release in RELEASES.into_iter().filter(|it| it.has_bundles()) {
        bundle::import(&release.unpack(), &Registry::start(Setup::default()));
    }
}

#[test]
fn an_increment_omits_the_blobs_of_the_inventory_or_the_bundle() {
    for release in RELEASES.into_iter().filter(|it| it.has_bundles()) {
        let mut registry = release.unpack();
        registry.run();
        bundle::check_increments(&registry);
    }
}

#[test]
fn the_accounts_export_applies() {
    for release in RELEASES.into_iter().filter(|it| it.level >= 6) {
        let fixture = release.unpack();
        let site = release::empty_site(fixture.binary());
        release::apply_accounts(&fixture, &site);
        for (password, status) in [(release::RESET_PASSWORD, 200), (release::PASSWORD, 401)] {
            client(&site, &basic("carol", password))
                .get("/v2/")
                .expect(status);
        }
    }
}

#[test]
fn the_setup_directory_updates_and_keeps_its_keys() {
    for release in RELEASES.into_iter().filter(|it| it.level >= 6) {
        let fixture = release.unpack();
        let key = fixture
            .directory()
            .join(release::SETUP)
            .join("nodes/a.test/secrets.key");
        let before = fs::read(&key).unwrap();
        release::init(&fixture, "--update");
        assert_eq!(
            release::init(&fixture, "--update"),
            "The setup is up to date.\n"
        );
        assert_eq!(fs::read(&key).unwrap(), before);
    }
}
