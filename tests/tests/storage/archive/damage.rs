//! An incomplete archive is reported with its last restorable point.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use roadstead_tests::archive::{assert_pulls, restore};
use roadstead_tests::cli::run_cli;
use roadstead_tests::release::back_up;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, directory};

use super::fixture::{bases, offered_time, segments, synchronous, wipe};

fn corrupt(file: &Path) {
    let mut content = fs::read(file).expect("it exists");
    let middle = content.len() / 2;
    content[middle] ^= 0xff;
    fs::write(file, content).expect("it is writable");
}

#[test]
fn corrupt_or_missing_segments_are_never_skipped() {
    let mut registry = Registry::start(synchronous());
    let app = registry.repository("app");
    let image = app.push_image("before", 1);
    let intact = segments(&registry).len();
    app.push_image("after", 2);
    registry.stop();
    wipe(&mut registry);
    let later = segments(&registry).split_off(intact);

    corrupt(&later[0]);
    let store = directory::snapshot(&registry.data());
    let time = offered_time(restore(&registry, &[]), "checksum mismatch");
    assert_eq!(
        offered_time(restore(&registry, &["--at", "0s"]), "checksum mismatch"),
        time
    );
    assert_eq!(directory::snapshot(&registry.data()), store);
    // First a hole, and finally a missing tail.
    for segment in later {
        fs::remove_file(segment).unwrap();
        assert_eq!(offered_time(restore(&registry, &[]), "are missing"), time);
    }

    restore(&registry, &["--at", &time]).expect_exit(0);
    registry.run();
    assert_pulls(&app, "before", &image);
    app.get_manifest("after").expect(404);
}

#[test]
fn corrupt_base_is_replaced_by_an_older_one_and_its_segments() {
    let mut registry = Registry::start(synchronous().variable("ROADSTEAD_ARCHIVE_BASE_BYTES", "1"));
    let app = registry.repository("app");
    let image = until("a second base is written", LONG, || {
        let image = app.push_image("v1", 1);
        (bases(&registry).len() > 1).then_some(image)
    });
    registry.stop();
    wipe(&mut registry);
    let bases = bases(&registry);
    let first = fs::read(&bases[0]).unwrap();
    bases.iter().for_each(|base| corrupt(base));
    restore(&registry, &[]).expect_failure(1, &["no restorable point", "is corrupt"]);
    fs::write(&bases[0], first).unwrap();
    assert!(
        restore(&registry, &[])
            .expect_exit(0)
            .stdout
            .contains("is corrupt")
    );
    registry.run();
    assert_pulls(&app, "v1", &image);
}

#[test]
fn damaged_metadata_is_reported_and_never_backed_up() {
    let mut registry = Registry::start(synchronous());
    let image = registry.repository("app").push_image("v1", 1);
    // This writes the tag to a table file, whose properties name its column family.
    back_up(&registry);
    let mut files = directory::files(&registry.metadata().join("state")).into_iter();
    let tags = files.find(|file| {
        let content = fs::read(file).unwrap_or_default();
        String::from_utf8_lossy(&content).contains("nametags")
    });
    let tags = fs::File::options().write(true).open(tags.unwrap()).unwrap();
    tags.write_all_at(b"damage", 10).unwrap();

    let file = registry.directory().join("second");
    run_cli(&registry, &["cluster", "backup", &file.to_string_lossy()])
        .expect_failure(1, &["checksum mismatch"]);
    assert!(!file.exists());
    until("doctor reports the damage", LONG, || {
        let report = run_cli(&registry, &["doctor"]).stdout;
        report.contains("its metadata is damaged").then_some(())
    });
    wipe(&mut registry);
    restore(&registry, &["--take-over"]).expect_exit(0);
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);
}

#[test]
fn running_node_repairs_a_gap() {
    let mut registry =
        Registry::start(synchronous().variable("ROADSTEAD_ARCHIVE_MAINTENANCE_MS", "200"));
    let image = registry.repository("app").push_image("v1", 1);
    fs::remove_file(&segments(&registry)[1]).unwrap();
    until("a new base is written", LONG, || {
        (bases(&registry).len() > 1).then_some(())
    });
    wipe(&mut registry);
    restore(&registry, &["--take-over"]).expect_exit(0);
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);
}

#[test]
fn outdated_archive_is_not_taken_for_the_latest_state() {
    let mut registry = Registry::start(Setup::default());
    let image = registry.repository("app").push_image("v1", 1);
    registry.stop();
    let heartbeats = registry.data().join("roadstead/v1/heartbeats");
    let archived = directory::files(&heartbeats);
    registry.variable("REGISTRY_ARCHIVE_ENABLED", "false");
    registry.run();
    until("the node writes a heartbeat", LONG, || {
        let mut files = directory::files(&heartbeats).into_iter();
        files.find(|file| !archived.contains(file))
    });
    wipe(&mut registry);
    let time = offered_time(restore(&registry, &[]), "without archiving");
    restore(&registry, &["--at", &time, "--take-over"]).expect_exit(0);
    registry.run();
    assert_pulls(&registry.repository("app"), "v1", &image);
}

/// Damages the archive of a running node in each way. `repair` must make it restorable again.
fn survives_damage(setup: impl Fn() -> Setup, repair: impl Fn(&mut Registry)) {
    let damages: [fn(Vec<PathBuf>, Vec<PathBuf>); 3] = [
        |_, segments| corrupt(&segments[2]),
        |bases, _| corrupt(&bases[0]),
        |bases, _| fs::remove_file(&bases[0]).expect("a snapshot"),
    ];
    for damage in damages {
        let mut registry = Registry::start(setup());
        let app = registry.repository("app");
        let images = [1, 2].map(|seed| (seed.to_string(), app.push_image(&seed.to_string(), seed)));
        let known = bases(&registry);
        damage(known.clone(), segments(&registry));
        repair(&mut registry);
        until("a new base is in use", LONG, || {
            let base = bases(&registry).pop().filter(|it| !known.contains(it))?;
            let name = base.file_name()?.to_str()?.split('.').next()?.to_owned();
            base.with_file_name(name + ".head").exists().then_some(())
        });
        wipe(&mut registry);
        restore(&registry, &["--take-over"]).expect_exit(0);
        registry.run();
        for (tag, image) in &images {
            assert_pulls(&app, tag, image);
        }
    }
}

#[test]
fn running_node_reads_its_archive_back_and_repairs_it() {
    let setup = || synchronous().variable("ROADSTEAD_ARCHIVE_MAINTENANCE_MS", "100");
    survives_damage(setup, |_| {});
}

#[test]
fn synchronous_node_repairs_its_archive_before_it_stops() {
    survives_damage(synchronous, |registry| assert!(registry.stop().success()));
}

#[test]
fn verify_reports_a_damaged_archive_and_has_it_repaired() {
    survives_damage(synchronous, |registry| {
        let found = run_cli(registry, &["verify"]).expect_exit(8);
        assert!(found.stdout.contains("archive: "), "{found:?}");
        until("the archive is intact", LONG, || {
            (run_cli(registry, &["verify"]).code == Some(0)).then_some(())
        });
    });
}
