//! Generates the protobuf types and services. `protox` parses the files, so that no `protoc` is
//! needed.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const FILES: &[&str] = &[
    "proto/admin.proto",
    "proto/browse.proto",
    "proto/cache.proto",
    "proto/credentials.proto",
    "proto/descriptions.proto",
    "proto/diagnostics.proto",
    "proto/events.proto",
    "proto/gate.proto",
    "proto/images.proto",
    "proto/metadata.proto",
    "proto/migration.proto",
    "proto/pair.proto",
    "proto/peer.proto",
    "proto/policy.proto",
    "proto/state.proto",
    "proto/store_move.proto",
    "proto/raft.proto",
    "proto/recovery.proto",
    "proto/replication.proto",
    "proto/resources.proto",
    "proto/robots.proto",
    "proto/scans.proto",
    "proto/sessions.proto",
    "proto/settings.proto",
    "proto/sites.proto",
    "proto/space.proto",
    "proto/signatures.proto",
    "proto/traffic.proto",
    "proto/users.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    let descriptors = protox::compile(FILES, ["proto"])?;
    let mut prost = prost_build::Config::new();
    // Maps must iterate in one order on every node: `apply` is deterministic.
    prost.btree_map(["."]);
    // The log, the state and responses share a manifest's body instead of copying it.
    prost.bytes(["."]);
    // Keeps commands, and the futures that hold them, small.
    prost.boxed(".roadstead.metadata.v1.Command.caller");
    prost.boxed(".roadstead.metadata.v1.Command.action.finish_scan");
    prost.boxed(".roadstead.metadata.v1.Command.action.copy_accounts");
    prost.boxed(".roadstead.metadata.v1.Command.action.change_pair");
    prost.boxed(".roadstead.peer.v1.NodeStatus.report");
    tonic_prost_build::configure().compile_fds_with_config(descriptors, prost)?;

    // The descriptor set for gRPC reflection includes the comments.
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_source_info(true).include_imports(true);
    compiler.open_file("proto/admin.proto")?;
    compiler.open_file("proto/browse.proto")?;
    compiler.open_file("proto/cache.proto")?;
    compiler.open_file("proto/credentials.proto")?;
    compiler.open_file("proto/descriptions.proto")?;
    compiler.open_file("proto/diagnostics.proto")?;
    compiler.open_file("proto/events.proto")?;
    compiler.open_file("proto/images.proto")?;
    compiler.open_file("proto/migration.proto")?;
    compiler.open_file("proto/policy.proto")?;
    compiler.open_file("proto/recovery.proto")?;
    compiler.open_file("proto/replication.proto")?;
    compiler.open_file("proto/resources.proto")?;
    compiler.open_file("proto/robots.proto")?;
    compiler.open_file("proto/scans.proto")?;
    compiler.open_file("proto/sessions.proto")?;
    compiler.open_file("proto/sites.proto")?;
    compiler.open_file("proto/space.proto")?;
    compiler.open_file("proto/store_move.proto")?;
    compiler.open_file("proto/users.proto")?;
    let descriptor_path = PathBuf::from(env::var("OUT_DIR")?).join("admin.bin");
    fs::write(descriptor_path, compiler.encode_file_descriptor_set())?;

    for file in FILES {
        println!("cargo::rerun-if-changed={file}");
    }
    Ok(())
}
