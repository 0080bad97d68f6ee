//! Fuzz checks of the archive's formats.

use futures::{FutureExt, TryStreamExt};
use prost::Message;
use roadstead_cluster::BACKUP_FORMAT;
use roadstead_fuzzing::{Parser, accepted, file_with, samples};
use roadstead_proto::rpc::admin::backup_piece::Piece;
use roadstead_proto::rpc::admin::{BackupHead, BackupPiece};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{Command, DeleteTag};
use roadstead_proto::rpc::raft::entry::Payload;
use roadstead_proto::rpc::raft::{Blank, Entry, LogId, Membership};
use roadstead_storage::{ObjectInfo, ObjectKey};

use super::backup_file::{self, Backup};
use super::layout::{Base, Segment, Timeline};
use super::segment;

const FIRST_INDEX: u64 = 7;

roadstead_fuzzing::parsers! {
    fuzz_segments: SEGMENTS,
    fuzz_archive_keys: KEYS,
    fuzz_backups: BACKUPS,
}

/// The number of entries less one, then the content. The checksum is computed, so that mutations
/// reach the decoder.
const SEGMENTS: Parser = Parser {
    seeds: || {
        let command = Command {
            action: Some(Action::DeleteTag(DeleteTag::default())),
            ..Command::default()
        };
        let payloads = [
            Payload::Command(command),
            Payload::Blank(Blank {}),
            Payload::Membership(Membership::default()),
        ];
        let entry = |(index, payload)| Entry {
            log_id: Some(LogId { term: 1, index }),
            payload: Some(payload),
        };
        let entries: Vec<_> = (FIRST_INDEX..).zip(payloads).map(entry).collect();
        vec![
            [vec![0], encode(&entries[..1])].concat(),
            [vec![2], encode(&entries)].concat(),
        ]
    },
    check: |input| {
        let Some((&span, content)) = input.split_first() else {
            return false;
        };
        let Some(entries) = decode(span, content) else {
            return false;
        };
        assert_eq!(entries.len(), usize::from(span) + 1);
        assert_eq!(decode(span, &content[..content.len() - 1]), None);
        assert_eq!(decode(span, &encode(&entries)), Some(entries));
        true
    },
};

fn encode(entries: &[Entry]) -> Vec<u8> {
    let encoded = entries
        .iter()
        .flat_map(Entry::encode_length_delimited_to_vec);
    segment::FIRST_LINE.iter().copied().chain(encoded).collect()
}

fn decode(span: u8, content: &[u8]) -> Option<Vec<Entry>> {
    let name = Segment {
        first: FIRST_INDEX,
        last: FIRST_INDEX + u64::from(span),
        key: segment::checksum(content).parse().expect("a valid key"),
        size: content.len() as u64,
    };
    accepted(segment::decode(&name, &content.to_vec().into()))
}

const KEYS: Parser = Parser {
    seeds: || {
        let timeline = "00000003_00000000-0000-0000-0000-000000000007_2_000000ff";
        samples(&[
            format!("index/{timeline}.base.00000000000000000009.5"),
            format!("log/{timeline}.00000000000000000012.10.ab"),
        ])
    },
    check: |input| {
        let Some(key) = accepted(ObjectKey::parse(&String::from_utf8_lossy(input))) else {
            return false;
        };
        let Some((timeline, _)) = Timeline::of(&key) else {
            return false;
        };
        let head = timeline.head_key().expect("a valid key");
        assert_eq!(Timeline::of(&head), Some((timeline, vec!["head"])));
        let object = ObjectInfo {
            key,
            size: 1,
            unfinished: false,
        };
        match (Base::parse(&object), Segment::parse(&object)) {
            (Some(base), segment) => assert_eq!((base.timeline, segment), (timeline, None)),
            (None, Some(segment)) => assert!(segment.first <= segment.last),
            (None, None) => return false,
        }
        true
    },
};

const BACKUPS: Parser = Parser {
    seeds: || {
        let head = BackupHead {
            format: BACKUP_FORMAT,
            name: "a".to_owned(),
            ..BackupHead::default()
        };
        let pieces = [Piece::Head(head), Piece::Snapshot(Default::default())];
        let pieces = pieces.map(|piece| BackupPiece { piece: Some(piece) });
        vec![write_backup(&pieces)]
    },
    check: |input| {
        let Some(pieces) = read_backup(input) else {
            return false;
        };
        assert_ne!(
            read_backup(&input[..input.len() - 1]).as_ref(),
            Some(&pieces)
        );
        assert_eq!(read_backup(&write_backup(&pieces)), Some(pieces));
        true
    },
};

fn write_backup(pieces: &[BackupPiece]) -> Vec<u8> {
    let encoded = pieces
        .iter()
        .flat_map(BackupPiece::encode_length_delimited_to_vec);
    backup_file::FIRST_LINE
        .iter()
        .copied()
        .chain(encoded)
        .collect()
}

fn read_backup(content: &[u8]) -> Option<Vec<BackupPiece>> {
    let mut backup = accepted(Backup::open(file_with(content).path()))?;
    let head = BackupPiece {
        piece: Some(Piece::Head(accepted(backup.head())?)),
    };
    let rest = backup.pieces().try_collect::<Vec<_>>().now_or_never();
    Some([vec![head], accepted(rest.expect("reading never yields"))?].concat())
}
