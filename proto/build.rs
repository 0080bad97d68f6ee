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

/// The messages that `--output json` prints. A new field of one of them is printed too.
const PRINTED: &[&str] = &[
    "admin.v1.Backlog",
    "admin.v1.BlobRecord",
    "admin.v1.Collected",
    "admin.v1.CollectionStatus",
    "admin.v1.DeletionProgress",
    "admin.v1.Explanation",
    "admin.v1.Kept",
    "admin.v1.MoveStatus",
    "admin.v1.NodeCache",
    "admin.v1.PersonalToken",
    "admin.v1.ReportInUseResponse",
    "admin.v1.Repository",
    "admin.v1.RepositoryPage",
    "admin.v1.Robot",
    "admin.v1.RobotGrant",
    "admin.v1.SettingDifference",
    "admin.v1.SettingValue",
    "admin.v1.Source",
    "admin.v1.StorePrefixes",
    "admin.v1.Sweep",
    "admin.v1.UnmovedBlob",
    "admin.v1.Upload",
    "admin.v1.UploadPage",
    "admin.v1.VerifyReport",
    "admin.v1.WarmedNode",
    "events.v1.AuditEntry",
    "events.v1.Endpoint",
    "replication.v1.Change",
    "replication.v1.RuleStatus",
    "resources.v1.AccessHolder",
    "resources.v1.AccessSource",
    "sites.v1.Site",
    "state.v1.Comparison",
    "state.v1.Delivery",
];

/// Their fields that are not printed.
const OMITTED: &[&str] = &[
    "admin.v1.CollectionStatus.backup_retention_ms",
    "admin.v1.CollectionStatus.keeps_versions",
    "admin.v1.CollectionStatus.leader",
    "admin.v1.MoveStatus.checked_objects",
    "admin.v1.MoveStatus.stranded_datadir",
    "admin.v1.VerifyReport.has_completed_restore",
    "admin.v1.WarmedNode.digest",
    "events.v1.AuditEntry.cause",
    "state.v1.Comparison.examples",
    "state.v1.Comparison.rule_version",
    "state.v1.Delivery.sequence",
];

/// Their fields that are printed as `null` if they are empty or zero.
const NULLABLE: &[&str] = &[
    "admin.v1.CollectionStatus.alarm",
    "admin.v1.Kept.subject",
    "admin.v1.PersonalToken.last_used_unix_ms",
    "admin.v1.Robot.created_by",
    "admin.v1.Robot.last_used_unix_ms",
    "admin.v1.Robot.login",
    "admin.v1.Robot.previous_expires_at_unix_ms",
    "admin.v1.Robot.previous_last_used_unix_ms",
    "admin.v1.Robot.rotated_by",
    "admin.v1.Sweep.error",
    "resources.v1.AccessHolder.groups_as_of_unix_ms",
    "resources.v1.AccessHolder.name",
    "resources.v1.AccessSource.group",
    "resources.v1.AccessSource.project",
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
    for name in PRINTED {
        prost.message_attribute(format!(".roadstead.{name}"), "#[derive(serde::Serialize)]");
    }
    for name in OMITTED {
        prost.field_attribute(format!(".roadstead.{name}"), "#[serde(skip)]");
    }
    for name in NULLABLE {
        let attribute = r#"#[serde(serialize_with = "crate::rpc::null_if_empty")]"#;
        prost.field_attribute(format!(".roadstead.{name}"), attribute);
    }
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
