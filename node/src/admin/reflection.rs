//! gRPC reflection for the admin port.

use roadstead_proto::rpc::admin::DESCRIPTOR;
use tonic_reflection::pb::{v1 as reflection_v1, v1alpha as reflection_v1alpha};

use super::methods::SERVICES;

/// Returns a reflection builder that lists only the services on this port. The descriptor also
/// contains the peer services, because they share messages with these.
pub(super) fn reflection() -> tonic_reflection::server::Builder<'static> {
    let mut builder = tonic_reflection::server::Builder::configure();
    for (name, _) in SERVICES {
        builder = builder.with_service_name(*name);
    }
    builder
        .register_encoded_file_descriptor_set(DESCRIPTOR)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        // Each reflection version registers only its own descriptor, but lists both services.
        .register_encoded_file_descriptor_set(reflection_v1::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(reflection_v1alpha::FILE_DESCRIPTOR_SET)
}
