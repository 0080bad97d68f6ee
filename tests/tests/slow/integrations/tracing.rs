//! Traces as the Rotel collector receives them.

use std::process::Command;

use roadstead_tests::cli::run_cli;
use roadstead_tests::process::free_port;
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, Registry, Setup, fixture};

use super::service::Service;

const CLIENT_SPAN: &str = "00f067aa0ba902b7";

struct Collector {
    service: Service,
    grpc: String,
    http: String,
}

impl Collector {
    fn start() -> Self {
        let [grpc, http] = [free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
        let mut command = Command::new(std::env::var_os("ROTEL").unwrap_or("rotel".into()));
        command.args(
            "start --exporter blackhole --debug-log traces --debug-log-verbosity detailed"
                .split(' '),
        );
        command.args(["--otlp-grpc-endpoint", &grpc, "--otlp-http-endpoint", &http]);
        Self {
            service: Service::start(&mut command, &http),
            grpc: format!("http://{grpc}"),
            http: format!("http://{http}"),
        }
    }

    /// Waits for spans with these names, each a child of the one before, below the client's span.
    fn wait_for(&self, trace: u8, names: &[&str]) {
        until(&format!("the collector has {names:?}"), LONG, || {
            let output = self.service.output();
            let spans = output
                .split("Span #")
                .filter(|span| field(span, "Trace ID") == Some(&trace_id(trace)));
            names
                .iter()
                .try_fold(CLIENT_SPAN, |parent, name| {
                    let is_next = |span: &&str| {
                        field(span, "Parent ID") == Some(parent)
                            && field(span, "Name") == Some(name)
                    };
                    field(spans.clone().find(is_next)?, "ID")
                })
                .map(drop)
        });
    }

    /// Counts the spans with this name. They end before their parent, so they arrive no later.
    fn count(&self, trace: u8, name: &str) -> usize {
        let output = self.service.output();
        let is_counted = |span: &&str| {
            field(span, "Trace ID") == Some(&trace_id(trace)) && field(span, "Name") == Some(name)
        };
        output.split("Span #").filter(is_counted).count()
    }
}

fn field<'a>(span: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = span.lines().filter_map(|line| line.split_once(':'));
    Some(fields.find(|(key, _)| key.trim() == name)?.1.trim())
}

fn trace_id(trace: u8) -> String {
    format!("{trace:032x}")
}

fn traceparent(trace: u8, is_sampled: bool) -> String {
    format!(
        "00-{}-{CLIENT_SPAN}-0{}",
        trace_id(trace),
        u8::from(is_sampled)
    )
}

#[test]
fn one_trace_covers_http_storage_and_the_forwarded_proposal() {
    let collector = Collector::start();
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        node.variable("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.grpc);
        node.variable("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc");
        node.variable("OTEL_BSP_SCHEDULE_DELAY", "50");
        node.spawn();
    }
    group.wait_until_ready();
    let follower = group.client((group.leader() + 1) % 3).repository("app");
    let digest = fixture::digest(b"blob");
    let put = follower
        .start_upload()
        .final_put(digest.as_str())
        .body("blob");
    put.header("traceparent", &traceparent(1, true))
        .send()
        .expect(201);
    let get = follower.request("GET", &format!("blobs/{digest}"));
    get.header("traceparent", &traceparent(2, true))
        .send()
        .expect(200);

    let (put, get) = (
        "PUT /v2/{name}/blobs/uploads/{id}",
        "GET /v2/{name}/blobs/{digest}",
    );
    collector.wait_for(1, &[put, "storage finish"]);
    collector.wait_for(1, &[put, "raft forward", "raft commit"]);
    collector.wait_for(2, &[get, "raft read barrier"]);
    collector.wait_for(2, &[get, "storage read"]);

    // No manifest references the blob, so a HEAD also needs cluster time and the grace period.
    let head = follower.request("HEAD", &format!("blobs/{digest}"));
    head.header("traceparent", &traceparent(3, true))
        .send()
        .expect(200);
    collector.wait_for(3, &["HEAD /v2/{name}/blobs/{digest}", "raft read barrier"]);
    assert_eq!(collector.count(3, "raft read barrier"), 1);
}

#[test]
fn a_lookup_reuses_the_read_barrier_of_its_authentication() {
    let collector = Collector::start();
    let mut group = Group::prepare(3);
    for node in &mut group.nodes {
        let config = std::fs::read_to_string(node.config()).expect("a readable file");
        let rule = "{repositories: ['**'], actions: [pull, push], anonymous: true}";
        node.write_config(&format!("{config}access:\n  rules: [{rule}]\n"));
        node.variable("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.grpc);
        node.variable("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc");
        node.variable("OTEL_BSP_SCHEDULE_DELAY", "50");
        node.spawn();
    }
    group.wait_until_ready();
    let follower = group
        .client((group.leader() + 1) % 3)
        .repository("shop/app");
    follower.push_image("v1", 1);
    // Only the barriers of the lookup are traced.
    let barriers_of_lookup = |trace| {
        let get = follower.request("GET", "manifests/v1");
        get.header("traceparent", &traceparent(trace, true))
            .send()
            .expect(200);
        collector.wait_for(trace, &["GET /v2/{name}/manifests/{reference}"]);
        collector.count(trace, "raft read barrier")
    };
    assert_eq!(barriers_of_lookup(1), 1);

    // With a resource, authentication has to wait for the latest state.
    let project = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&project, "kind: Project\nname: bank\n").expect("a writable file");
    let path = project.path().to_str().expect("a plain path");
    run_cli(&group.nodes[0], &["apply", "-f", path]).expect_exit(0);
    follower.tags("").expect(200);
    assert_eq!(barriers_of_lookup(2), 0);
}

#[test]
fn sampled_spans_are_sent_over_http_before_the_node_exits() {
    let collector = Collector::start();
    for (trace, exporter, is_sampled) in [(1, "none", true), (2, "otlp", false), (3, "otlp", true)]
    {
        let setup = Setup::default()
            .variable("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.http)
            .variable("OTEL_BSP_SCHEDULE_DELAY", "3600000")
            .variable("OTEL_TRACES_EXPORTER", exporter);
        let mut registry = Registry::start(setup);
        let request = registry.client().request("GET", "/v2/");
        request
            .header("traceparent", &traceparent(trace, is_sampled))
            .send()
            .expect(200);
        assert!(registry.stop().success());
    }
    collector.wait_for(3, &["GET /v2/"]);
    let output = collector.service.output();
    assert!(output.contains("service.name: Str(roadstead)"));
    assert!(!output.contains(&trace_id(1)) && !output.contains(&trace_id(2)));
}
