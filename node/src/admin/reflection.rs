//! gRPC reflection for the admin port.

use roadstead_proto::rpc::admin::{
    DESCRIPTOR, browse_server, cache_server, credentials_server, descriptions_server,
    diagnostics_server, images_server, in_use_server, migration_server, probe_server,
    recovery_server, robots_server, sessions_server, space_server, store_moves_server,
    trash_server, users_server,
};
use roadstead_proto::rpc::events::events_server;
use roadstead_proto::rpc::policy::policies_server;
use roadstead_proto::rpc::replication::replication_server;
use roadstead_proto::rpc::resources::resources_server;
use roadstead_proto::rpc::scans::vulnerabilities_server;
use tonic_reflection::pb::{v1 as reflection_v1, v1alpha as reflection_v1alpha};

use super::SERVICE;

/// Returns a reflection builder that lists only the services on this port. The descriptor also
/// contains the peer services, because they share messages with these.
pub(super) fn reflection() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .with_service_name(SERVICE)
        .with_service_name(browse_server::SERVICE_NAME)
        .with_service_name(cache_server::SERVICE_NAME)
        .with_service_name(credentials_server::SERVICE_NAME)
        .with_service_name(recovery_server::SERVICE_NAME)
        .with_service_name(diagnostics_server::SERVICE_NAME)
        .with_service_name(descriptions_server::SERVICE_NAME)
        .with_service_name(events_server::SERVICE_NAME)
        .with_service_name(images_server::SERVICE_NAME)
        .with_service_name(in_use_server::SERVICE_NAME)
        .with_service_name(trash_server::SERVICE_NAME)
        .with_service_name(policies_server::SERVICE_NAME)
        .with_service_name(migration_server::SERVICE_NAME)
        .with_service_name(replication_server::SERVICE_NAME)
        .with_service_name(resources_server::SERVICE_NAME)
        .with_service_name(probe_server::SERVICE_NAME)
        .with_service_name(robots_server::SERVICE_NAME)
        .with_service_name(sessions_server::SERVICE_NAME)
        .with_service_name(space_server::SERVICE_NAME)
        .with_service_name(store_moves_server::SERVICE_NAME)
        .with_service_name(users_server::SERVICE_NAME)
        .with_service_name(vulnerabilities_server::SERVICE_NAME)
        .with_service_name(tonic_health::pb::health_server::SERVICE_NAME)
        .with_service_name(reflection_v1::server_reflection_server::SERVICE_NAME)
        .with_service_name(reflection_v1alpha::server_reflection_server::SERVICE_NAME)
        .register_encoded_file_descriptor_set(DESCRIPTOR)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        // Each reflection version registers only its own descriptor, but lists both services.
        .register_encoded_file_descriptor_set(reflection_v1::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(reflection_v1alpha::FILE_DESCRIPTOR_SET)
}
