//! Keys of the import of a Distribution tree.

use roadstead_proto::rpc::metadata::import_entry::Kind;
use roadstead_proto::rpc::state::{Import, ImportMark};

use super::{Key, Prefix, Table, join, join_prefix};

/// Returns the key of the import's state.
pub fn state() -> Key<Import> {
    Key::new(Table::Import, Vec::new())
}

/// Returns the key of the last imported value of a link file.
pub fn mark(repository: &str, kind: Kind, name: &str) -> Key<ImportMark> {
    Key::new(
        Table::ImportMarks,
        join([repository, kind.as_str_name(), name]),
    )
}

/// Returns the prefix of the marks of a repository's tags.
pub fn tag_marks(repository: &str) -> Prefix<ImportMark> {
    Prefix::new(
        Table::ImportMarks,
        join_prefix([repository, Kind::Tag.as_str_name()]),
    )
}
