//! A flipped bit in a table file is remembered, and no copy of it is accepted.

use std::path::Path;
use std::{fs, io};

use futures::StreamExt;
use roadstead_proto::rpc::admin::{BackupPiece, backup_piece};
use tempfile::TempDir;

use super::opened;
use crate::metadata::Table;
use crate::network::{TempSnapshot, received, sent};
use crate::store::state::StateStore;

/// Returns a state whose only tag is in a damaged block.
fn damaged() -> (TempDir, StateStore) {
    let (directory, state, applied) = opened();
    let change = ((Table::Tags, b"k".to_vec()), Some(vec![1]));
    state.write([change].into(), &applied).unwrap();
    state.flush_memtables().unwrap();
    let files = state.with_database(|database| database.live_files().unwrap());
    let tags = files.iter().find(|file| file.column_family_name == "tags");
    let name = Path::new(&tags.unwrap().name).file_name().unwrap();
    let path = directory.path().join("1").join(name);
    let mut bytes = fs::read(&path).unwrap();
    bytes[5] ^= 1;
    fs::write(path, bytes).unwrap();
    assert_eq!(state.damage(), None);
    (directory, state)
}

#[test]
fn a_read_remembers_the_damage() {
    let (_directory, state) = damaged();
    state.view(|view| view.get(Table::Tags, b"k")).unwrap_err();
    assert!(state.damage().unwrap().contains("checksum"));
}

#[test]
fn a_verified_checkpoint_fails_and_remembers_the_damage() {
    let (directory, state) = damaged();
    let copy = directory.path().join("copy");
    state.verified_checkpoint(&copy).unwrap_err();
    assert!(state.damage().unwrap().contains("checksum"));
}

#[test]
fn a_restart_forgets_the_damage_only_if_the_files_are_intact() {
    let (directory, state) = damaged();
    state.view(|view| view.get(Table::Tags, b"k")).unwrap_err();
    drop(state);
    let state = StateStore::open(directory.path()).unwrap();
    state.recheck_damage(None).unwrap();
    assert!(state.damage().unwrap().contains("checksum"));

    let (other, intact, _) = opened();
    let record = other.path().join("damaged");
    fs::copy(directory.path().join("damaged"), &record).unwrap();
    intact.recheck_damage(None).unwrap();
    assert_eq!(intact.damage(), None);
    assert!(!record.exists());
}

/// Older releases wrote such backups.
#[tokio::test]
async fn a_backup_of_damaged_files_is_refused() {
    let (directory, state) = damaged();
    let kept = TempSnapshot::below(directory.path());
    let applied = state.checkpoint(&kept.prepare().unwrap()).unwrap();
    let pieces = sent(&applied, kept).map(|piece| {
        let piece = Some(backup_piece::Piece::Snapshot(piece));
        Ok(BackupPiece { piece })
    });
    let refused = received(directory.path(), Box::pin(pieces)).await;
    assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::InvalidData);
}
