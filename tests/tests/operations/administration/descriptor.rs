//! The services and methods of the admin API, read from its descriptor set.

use prost::Message;
use prost_types::FileDescriptorSet;
use roadstead_proto::rpc::admin::DESCRIPTOR;

/// Returns the full service name and the name of every method on the admin port.
pub(super) fn methods() -> Vec<(String, String)> {
    let sets = [
        DESCRIPTOR,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ];
    let files = sets.map(|set| {
        FileDescriptorSet::decode(set)
            .expect("a descriptor set")
            .file
    });
    let mut found = Vec::new();
    // The peer services are in the set only because they share messages with the others.
    for file in files
        .iter()
        .flatten()
        .filter(|it| it.package() != "roadstead.peer.v1")
    {
        for service in &file.service {
            let name = format!("{}.{}", file.package(), service.name());
            found.extend(
                service
                    .method
                    .iter()
                    .map(|it| (name.clone(), it.name().to_owned())),
            );
        }
    }
    found
}
