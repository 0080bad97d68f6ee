//! Column families: the set is fixed, and newer tables share one without seeing each other.

use rocksdb::{DB, Options};

use crate::metadata::Table;
use crate::store::state::StateStore;

#[test]
fn column_families_match_the_first_release() {
    let directory = tempfile::tempdir().unwrap();
    drop(StateStore::open(directory.path()).unwrap());
    let names = DB::list_cf(&Options::default(), directory.path().join("1")).unwrap();
    assert_eq!(
        names.join(" "),
        "default repositories tags tagged_by manifests manifest_in contents deletions blobs \
         committed links linked_in references referrers objects uploads candidates reclaimable \
         events cursors requests members settings clock unheld raft"
    );
}

#[test]
fn a_column_family_from_a_later_release_does_not_prevent_opening() {
    let directory = tempfile::tempdir().unwrap();
    drop(StateStore::open(directory.path()).unwrap());
    let (options, path) = (Options::default(), directory.path().join("1"));
    let names = DB::list_cf(&options, &path).unwrap();
    DB::open_cf(&options, &path, names)
        .unwrap()
        .create_cf("later", &options)
        .unwrap();
    drop(StateStore::open(directory.path()).unwrap());
    assert!(
        DB::list_cf(&options, &path)
            .unwrap()
            .contains(&"later".to_owned())
    );
}

#[test]
fn tables_in_the_shared_family_are_isolated_and_hashed() {
    let directory = tempfile::tempdir().unwrap();
    let state = StateStore::open(directory.path()).unwrap();
    let applied = state.applied().unwrap();
    let tables = Table::ALL.into_iter().filter(|it| it.feature_level() > 1);
    let rows = |table: Table| {
        [&b""[..], b"a", b"ab", b"\xff"].map(|key| (key.to_vec(), Vec::from(table.name())))
    };
    for table in tables.clone() {
        let before = state.hash().unwrap();
        let changes = rows(table).map(|(key, row)| ((table, key), Some(row)));
        state.write(changes.into(), &applied).unwrap();
        assert_ne!(state.hash().unwrap(), before);
    }
    for table in tables {
        let rows = rows(table);
        state.view(|view| {
            assert_eq!(view.get(table, b"a").unwrap().unwrap(), rows[1].1);
            assert_eq!(view.scan(table, b"", b"", 9).unwrap(), rows);
            assert_eq!(view.scan(table, b"a", b"aa", 9).unwrap(), rows[2..3]);
            assert_eq!(view.scan_to(table, b"a", b"b", 9).unwrap(), rows[1..3]);
        });
        state
            .write([((table, b"a".to_vec()), None)].into(), &applied)
            .unwrap();
        assert_eq!(state.view(|view| view.get(table, b"a")).unwrap(), None);
    }
}
