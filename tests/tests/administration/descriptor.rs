//! The services and methods of the admin API, read from its descriptor set.

use prost::Message;
use roadstead_proto::rpc::admin::DESCRIPTOR;

// The parts of `google/protobuf/descriptor.proto` that name methods.

#[derive(Message)]
struct FileSet {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

#[derive(Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "6")]
    services: Vec<Service>,
}

#[derive(Message)]
struct Service {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    methods: Vec<Method>,
}

#[derive(Message)]
struct Method {
    #[prost(string, tag = "1")]
    name: String,
}

/// Returns the full service name and the name of every method on the admin port.
pub(super) fn methods() -> Vec<(String, String)> {
    let sets = [
        DESCRIPTOR,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ];
    let files = sets.map(|set| FileSet::decode(set).expect("a descriptor set").files);
    let mut found = Vec::new();
    // The peer services are in the set only because they share messages with the others.
    for file in files
        .iter()
        .flatten()
        .filter(|it| it.package != "roadstead.peer.v1")
    {
        for service in &file.services {
            let name = format!("{}.{}", file.package, service.name);
            found.extend(
                service
                    .methods
                    .iter()
                    .map(|it| (name.clone(), it.name.clone())),
            );
        }
    }
    found
}
