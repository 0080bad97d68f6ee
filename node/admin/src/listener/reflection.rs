//! gRPC reflection for the admin port.

use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use roadstead_base::net::admin_api::PUBLIC_MESSAGE_BYTES_MAX;
use roadstead_proto::rpc::admin::DESCRIPTOR;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic_reflection::pb::{v1 as reflection_v1, v1alpha as reflection_v1alpha};

use crate::gateway::methods::SERVICES;

/// Adds both versions of the reflection service. Each decodes the descriptors on its first request,
/// because that is slow and few clients need it.
pub(crate) fn add_to(routes: Routes) -> Routes {
    let v1 = Lazy::new(|| {
        let service = builder().build_v1().expect("valid descriptors");
        service.max_decoding_message_size(PUBLIC_MESSAGE_BYTES_MAX)
    });
    let v1alpha = Lazy::new(|| {
        let service = builder().build_v1alpha().expect("valid descriptors");
        service.max_decoding_message_size(PUBLIC_MESSAGE_BYTES_MAX)
    });
    routes.add_service(v1).add_service(v1alpha)
}

/// Returns a reflection builder that lists only the services on this port. The descriptor also
/// contains the peer services, because they share messages with these.
fn builder() -> tonic_reflection::server::Builder<'static> {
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

/// A generated service that is built on its first request.
#[derive(Clone)]
struct Lazy<S>(Arc<LazyLock<S>>);

impl<S> Lazy<S> {
    fn new(build: fn() -> S) -> Self {
        Self(Arc::new(LazyLock::new(build)))
    }
}

impl<S: NamedService> NamedService for Lazy<S> {
    const NAME: &'static str = S::NAME;
}

impl<R, S: Service<R> + Clone> Service<R> for Lazy<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        // Generated services are always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> Self::Future {
        S::clone(&self.0).call(request)
    }
}
