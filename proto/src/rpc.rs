//! Generated protobuf types. The `.proto` files document them.
//!
//! Each package has a module for its version, because generated code refers to it by that path.
//! Other code uses the re-export of the current version.

#![allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::clone_on_ref_ptr,
    rustdoc::all,
    reason = "generated from the .proto files"
)]

use serde::{Serialize, Serializer};

/// Serializes a field for which protobuf's default value means that it is absent.
fn null_if_empty<T, S>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Default + PartialEq + Serialize,
    S: Serializer,
{
    (*value != T::default())
        .then_some(value)
        .serialize(serializer)
}

/// The administration service.
pub mod admin {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.admin.v1.rs"));
    }

    /// The encoded file descriptor set, for gRPC reflection.
    pub const DESCRIPTOR: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/admin.bin"));
}

/// Commands and responses of the state machine.
pub mod metadata {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.metadata.v1.rs"));
    }
}

/// The protocol between nodes.
pub mod peer {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.peer.v1.rs"));
    }
}

/// Rows of the state machine.
pub mod state {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.state.v1.rs"));
    }
}

/// The Raft log on disk.
pub mod raft {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.raft.v1.rs"));
    }
}

/// The service for webhooks, the audit log and tag history.
pub mod events {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.events.v1.rs"));
    }
}

/// The scan queue, its verdicts and their service.
pub mod scans {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.scans.v1.rs"));
    }
}

/// The policy document and its service.
pub mod policy {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.policy.v1.rs"));
    }
}

/// Replicated resources and their service.
pub mod resources {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.resources.v1.rs"));
    }

    impl Entry {
        /// Returns the name of the resource.
        pub fn name(&self) -> &str {
            self.resource.as_ref().map_or("", |it| &it.name)
        }

        /// Returns the settings of the resource.
        pub fn spec(&self) -> Option<&resource::Spec> {
            self.resource.as_ref()?.spec.as_ref()
        }
    }
}

/// A pair of sites and its service.
pub mod sites {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.sites.v1.rs"));
    }
}

/// The service for replication to and from other registries.
pub mod replication {
    pub use v1::*;
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/roadstead.replication.v1.rs"));
    }
}
