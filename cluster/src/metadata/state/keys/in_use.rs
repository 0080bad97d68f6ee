//! Keys of in-use sources and their images, which share the table of counters.

use roadstead_proto::rpc::state::{InUseImage, InUseSource, Presence};

use super::{Key, Prefix, Table, join, join_prefix};

const TABLE: Table = Table::Counters;

/// Returns the key of a source.
pub(crate) fn source(name: &str) -> Key<InUseSource> {
    Key::new(TABLE, join(["in_use_source", name]))
}

/// Returns the prefix of all sources, which are ordered by name.
pub(crate) fn sources() -> Prefix<InUseSource> {
    Prefix::new(TABLE, join_prefix(["in_use_source"]))
}

/// Returns the key of a digest in a source's report.
pub(crate) fn image(source: &str, digest: &str) -> Key<InUseImage> {
    Key::new(TABLE, join(["in_use_image", source, digest]))
}

/// Returns the prefix of a source's digests.
pub(crate) fn images(source: &str) -> Prefix<InUseImage> {
    Prefix::new(TABLE, join_prefix(["in_use_image", source]))
}

/// Returns the key of the reverse index entry from a digest to a source that reports it.
pub(crate) fn used_by(digest: &str, source: &str) -> Key<Presence> {
    Key::new(TABLE, join(["in_use_by", digest, source]))
}

/// Returns the prefix of the sources that report a digest.
pub(crate) fn users(digest: &str) -> Prefix<Presence> {
    Prefix::new(TABLE, join_prefix(["in_use_by", digest]))
}
