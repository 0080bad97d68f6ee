//! Standard gRPC behavior of the admin API: health, reflection, error codes, limits and timely
//! shutdown.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use roadstead_proto::rpc::admin::{
    CancelUploadRequest, DeleteRepositoryRequest, ExplainDigestRequest, ListRepositoriesRequest,
};
use roadstead_tests::cli::run_cli;
use roadstead_tests::{Registry, Setup};
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use super::grpc::{channel, client, wait};

const SERVICE: &str = "roadstead.admin.v1.Administration";

#[test]
fn health_service_reports_serving() {
    let registry = Registry::start(Setup::default());
    wait(async {
        let mut health = HealthClient::new(channel(&registry).await);
        for service in ["", SERVICE] {
            let service = service.to_owned();
            let response = health.check(HealthCheckRequest { service }).await;
            let status = response.expect("an answer").into_inner().status();
            assert_eq!(status, ServingStatus::Serving);
        }
        let service = "nothing".to_owned();
        let response = health.check(HealthCheckRequest { service }).await;
        assert_eq!(response.expect_err("unknown").code(), Code::NotFound);
    });
}

/// The admin API's limit on concurrent connections.
const CONNECTIONS: usize = 64;

#[test]
fn idle_connections_are_limited_and_do_not_affect_pushes() {
    let registry = Registry::start(Setup::default());
    let address = registry.admin_address();
    let connect = || TcpStream::connect(&address).expect("a connection");
    let silent: Vec<TcpStream> = (0..CONNECTIONS).map(|_| connect()).collect();
    // Excess connections are closed immediately and use no resources.
    for _ in 0..200 {
        let mut beyond = connect();
        let deadline = Duration::from_secs(20);
        beyond.set_read_timeout(Some(deadline)).expect("a timeout");
        let read = beyond.read(&mut [0]);
        assert!(matches!(read, Ok(0)) || read.is_err_and(|error| is_closed(&error)));
    }
    let repository = registry.client().repository("served/meanwhile");
    repository.push_image("v1", 7);
    drop(silent);
    // Their slots become available again.
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let status = run_cli(&registry, &["gc", "status"]);
        if status.code == Some(0) {
            break;
        }
        assert!(Instant::now() < deadline, "{status:?}");
    }
}

fn is_closed(error: &std::io::Error) -> bool {
    error.kind() == ErrorKind::ConnectionReset
}

#[test]
fn reflection_describes_every_service() {
    let registry = Registry::start(Setup::default());
    wait(async {
        let mut reflection = ServerReflectionClient::new(channel(&registry).await);
        let methods = super::descriptor::methods().into_iter();
        let mut services: Vec<_> = methods.map(|(service, _)| service).collect();
        services.sort();
        services.dedup();
        let mut questions = vec![MessageRequest::ListServices(String::new())];
        let symbols = services
            .iter()
            .cloned()
            .map(MessageRequest::FileContainingSymbol);
        questions.extend(symbols);
        let requests = questions
            .into_iter()
            .map(|question| ServerReflectionRequest {
                host: String::new(),
                message_request: Some(question),
            });
        let result = reflection.server_reflection_info(futures::stream::iter(requests));
        let mut responses = result.await.expect("an answer").into_inner();
        let (mut found, mut described) = (Vec::new(), 0);
        while let Some(response) = responses.message().await.expect("an answer") {
            match response.message_response {
                Some(MessageResponse::ListServicesResponse(list)) => {
                    found.extend(list.service.into_iter().map(|service| service.name));
                }
                Some(MessageResponse::FileDescriptorResponse(files)) => {
                    assert!(!files.file_descriptor_proto.is_empty());
                    described += 1;
                }
                other => panic!("{other:?}"),
            }
        }
        found.sort();
        assert_eq!(found, services);
        assert_eq!(described, services.len());
    });
}

/// Tests `ADMINISTRATION_CALLS`, as advertised in the HTTP/2 `SETTINGS` frame (RFC 9113, section
/// 6.5).
#[test]
fn server_advertises_its_concurrent_stream_limit() {
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    const SETTINGS: u8 = 4;
    const MAX_CONCURRENT_STREAMS: [u8; 2] = [0, 3];
    let registry = Registry::start(Setup::default());
    let mut stream = TcpStream::connect(registry.admin_address()).expect("a connection");
    let nothing = [0, 0, 0, SETTINGS, 0, 0, 0, 0, 0];
    let begin = [PREFACE, &nothing].concat();
    stream.write_all(&begin).expect("it is taken");
    let mut head = [0; 9];
    stream.read_exact(&mut head).expect("a frame");
    assert_eq!(head[3], SETTINGS);
    let mut settings = vec![0; usize::from(head[2])];
    stream.read_exact(&mut settings).expect("settings");
    let mut settings = settings.chunks(6);
    let calls = settings.find(|setting| setting.starts_with(&MAX_CONCURRENT_STREAMS));
    assert_eq!(calls.expect("it is among them")[2..], [0, 0, 0, 32]);
}

#[test]
fn errors_have_status_codes_and_advice() {
    let registry = Registry::start(Setup::default());
    wait(async {
        let mut client = client(&registry).await;
        let digest = |digest: &str| ExplainDigestRequest {
            digest: digest.to_owned(),
        };
        let error = client.explain_digest(digest("sha256:x")).await;
        assert_eq!(error.expect_err("no digest").code(), Code::InvalidArgument);
        let unknown = roadstead_tests::fixture::unknown(1);
        let error = client.explain_digest(digest(unknown.as_str())).await;
        assert_eq!(error.expect_err("unknown").code(), Code::NotFound);
        for (name, code) in [("UPPER", Code::InvalidArgument), ("none", Code::NotFound)] {
            let repository = name.to_owned();
            let request = DeleteRepositoryRequest {
                repository,
                purge: false,
            };
            let error = client.delete_repository(request).await;
            assert_eq!(error.expect_err("refused").code(), code, "{name}");
        }
        let id = "nonsense".to_owned();
        let error = client.cancel_upload(CancelUploadRequest { id }).await;
        let error = error.expect_err("unknown");
        assert_eq!(error.code(), Code::NotFound);
        assert!(error.message().contains("upload list"), "{error:?}");
        let (last, limit) = (String::new(), u32::MAX);
        let request = ListRepositoriesRequest { last, limit };
        let page = client.list_repositories(request).await;
        assert!(!page.expect("a page").into_inner().has_more);
    });
}

#[test]
fn open_streams_do_not_block_shutdown() {
    let mut registry = Registry::start(Setup::default());
    wait(async {
        let mut health = HealthClient::new(channel(&registry).await);
        let service = SERVICE.to_owned();
        let watched = health.watch(HealthCheckRequest { service }).await;
        let mut watched = watched.expect("a stream").into_inner();
        watched.message().await.expect("a status").expect("one");
        let mut reflection = ServerReflectionClient::new(channel(&registry).await);
        let silent = futures::stream::pending::<ServerReflectionRequest>();
        let held = reflection.server_reflection_info(silent).await;
        let begun = Instant::now();
        assert!(registry.stop().success());
        let taken = begun.elapsed();
        assert!(taken < Duration::from_secs(15), "{taken:?}");
        drop(held);
    });
}
