//! Golden encodings of every command, response, key and row.
//!
//! These bytes are stored permanently: commands in the Raft log, and rows and responses in the
//! state and in snapshots. Nodes of different versions read each other's data. A line of these
//! golden values must therefore never be changed or removed: new semantics need a new variant, and
//! a new field needs a new line. If a test here fails, fix the code and not the expected value. Use
//! `UPDATE_EXPECT=1` only to add new lines.
//!
//! Each sample sets every field. A new variant does not compile until it has a sample, because the
//! samples are listed by matches without a wildcard.

mod command_encodings;
mod commands;
mod descriptions;
mod exports;
mod fields;
mod gate;
mod pair;
mod pushes;
mod resources;
mod responses;
mod rows;
mod scans;
mod selectors;
mod store_move;
mod traffic;
mod trash;
mod webhooks;

use std::fmt::Debug;

use prost::Message;
use roadstead_cluster::metadata::state::view::Memory;
use roadstead_cluster::metadata::{Transaction, apply};
use roadstead_proto::rpc::metadata::Command;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::state::Caller;

/// Formats bytes as hexadecimal, 24 bytes per line.
fn hex(bytes: &[u8]) -> String {
    let line = |bytes: &[u8]| -> String { bytes.iter().map(|it| format!("{it:02x}")).collect() };
    let lines: Vec<_> = bytes.chunks(24).map(line).collect();
    lines.join("\n    ")
}

/// Returns the encoding of a message, after checking that it decodes to the same message.
fn encoded<M: Message + Default + PartialEq + Debug>(message: &M) -> String {
    let bytes = message.encode_to_vec();
    let decoded = M::decode(bytes.as_slice()).expect("a message that decodes");
    assert_eq!(&decoded, message);
    hex(&bytes)
}

/// Applies actions to an empty state. Returns that state, and the encoding of each response.
fn replay(actions: impl IntoIterator<Item = Action>) -> (Memory, String) {
    let (mut state, mut lines) = (Memory::default(), String::new());
    for (now_ms, action) in (1..).zip(actions) {
        let caller = Caller {
            user: "u".into(),
            ..Caller::default()
        };
        let command = Command {
            now_ms,
            unix_ms: now_ms,
            origin: None,
            caller: Some(Box::new(caller)),
            action: Some(action),
            step_items: 0,
        };
        let mut transaction = Transaction::new(&state);
        let response = apply(&mut transaction, &command).expect("a valid command");
        lines += &format!("{}\n", encoded(&response));
        state.write(transaction.into_changes());
    }
    (state, lines)
}
