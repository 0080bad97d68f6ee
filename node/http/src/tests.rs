//! Tests a real server over a real socket, backed by a store with fault injection.

use std::sync::Arc;
use std::time::Duration;

use actix_rt::{Arbiter, System};
use bytes::Bytes;
use roadstead_base::health::Health;
use roadstead_base::integrity::disk_space::Space;
use roadstead_base::integrity::marker::StoreGuard;
use roadstead_base::net::{Bound, Listener};
use roadstead_base::runtime::Arbiters;
use roadstead_base::runtime::limits::Capacity;
use roadstead_base::telemetry::{AccessLog, Metrics};
use roadstead_base::testing;
use roadstead_base::testing::LONG;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::{Metadata, Options};
use roadstead_config::{Address, NodeConfig};
use roadstead_proto::rpc::metadata::ChangeSettings;
use roadstead_proto::rpc::metadata::command::Action as Command;
use roadstead_proto::{Algorithm, Digest, RepositoryName};
use roadstead_registry::upload::{Chunk, Piece, Tools, Upload, Uploads};
use roadstead_registry::{Policy, Registry, Repositories};
use roadstead_storage::faulty::Plan;
use roadstead_storage::{BlobStore, Faulty};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::{interval, timeout};

use crate::{Server, Shared};

mod failures;
mod full;
mod redirecting_store;
mod redirects;

use redirecting_store::RedirectingStore;

/// Concurrency limits of the test server.
const UPLOADS: usize = 16;
const IN_CHUNKS: usize = 16;

/// Disables redirects, so that blobs are streamed through the node.
const STREAMED: (&str, &str) = ("REGISTRY_STORAGE_REDIRECT_DISABLE", "true");

/// Configuration variables in addition to the bucket settings.
type Variables = [(&'static str, &'static str)];

/// A test server and its dependencies.
struct TestServer {
    address: String,
    tools: Tools,
    store: Faulty,
    server: Server,
}

/// Runs `test` against a server whose store supports redirects and fails according to `plan`.
fn serve(plan: Plan, variables: &Variables, test: impl AsyncFnOnce(&TestServer)) {
    let runtime = Runtime::new().expect("threads can be had");
    let directory = tempfile::tempdir().expect("a temporary folder");
    let metadata = System::new().block_on(async {
        let store = Faulty::new(Arc::new(RedirectingStore::default()), plan);
        let metadata = open(&runtime, &directory, store.clone()).await;
        let fixture = TestServer::start(metadata, store, variables, &runtime);
        test(&fixture).await;
        let TestServer { server, tools, .. } = fixture;
        server.stop(false).await;
        tools.metadata.shutdown().await.expect("it ends in order");
        tools.metadata
    });
    drop(runtime);
    // A database that is still closing when the process exits would abort it.
    let closed = System::new().block_on(metadata.close());
    closed.expect("the server has released the metadata");
}

async fn open(runtime: &Runtime, directory: &tempfile::TempDir, store: Faulty) -> Metadata {
    let options = Options {
        datadir: directory.path().to_owned(),
        proposal_timeout: Duration::from_secs(10),
        snapshot_after_entries: 10_000,
        keep_entries: 1_000,
        feature_level_max: roadstead_cluster::FEATURE_LEVEL,
        cluster: None,
    };
    let opening = async move {
        let metadata = Metadata::open(&Board::default(), &options)
            .await
            .expect("the metadata open");
        testing::start_node(&metadata, &store).await;
        metadata
    };
    runtime.spawn(opening).await.expect("it opens")
}

fn repository() -> RepositoryName {
    "a/b".parse().expect("a name")
}

impl TestServer {
    fn start(metadata: Metadata, store: Faulty, variables: &Variables, runtime: &Runtime) -> Self {
        let usual = [
            ("REGISTRY_STORAGE", "s3"),
            ("REGISTRY_STORAGE_S3_BUCKET", "b"),
            ("REGISTRY_CLUSTER_DATADIR", "elsewhere"),
            ("REGISTRY_LOG_ACCESSLOG_DISABLED", "true"),
            ("REGISTRY_HEALTH_STORAGEDRIVER_ENABLED", "false"),
        ];
        let variables = usual.iter().chain(variables);
        let variables = variables.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let loaded = NodeConfig::load(None, variables).expect("the configuration is right");
        let config = loaded.config;
        let shared_store: Arc<dyn BlobStore> = Arc::new(store.clone());
        let metrics = Arc::new(Metrics::new());
        let tools = Tools {
            metadata: metadata.clone(),
            store: Arc::clone(&shared_store),
            guard: StoreGuard::new(metadata.clone(), Arc::clone(&shared_store)),
            metrics: Arc::clone(&metrics),
            space: Space::default(),
        };
        let capacity = Capacity {
            connections: 64,
            uploads: UPLOADS,
            in_chunks: IN_CHUNKS,
        };
        let arbiters = Arbiters::new(vec![Arbiter::current()]);
        let registry = Registry::new(
            metadata,
            Arc::clone(&shared_store),
            Uploads::start(tools.clone(), arbiters.clone(), capacity.uploads),
            Repositories::new(tools.metadata.clone(), arbiters),
            Policy::of(&config).expect("the rules are right"),
            tools.space.clone(),
            tools.guard.clone(),
        );
        let health = Health::start(&config.health, shared_store, runtime.handle());
        let access_log = AccessLog::start(&config.log);
        let shared = Shared::new(
            registry,
            health,
            metrics,
            access_log,
            &config.http,
            capacity,
        );
        let bound = Bound::bind(&Address::loopback(0)).expect("a free port");
        let address = bound.address.to_string();
        let listener = Listener::plain(&bound).expect("the socket can be copied");
        let server = Server::start(listener, &config.http, &Arc::new(shared));
        Self {
            address,
            tools,
            store,
            server: server.expect("it starts"),
        }
    }

    /// Stores a blob, as a push would.
    async fn push(&self, data: impl Into<Bytes>) -> Digest {
        let data = data.into();
        let digest = Algorithm::Sha256.digest(&data);
        let mut upload = Upload::begin(&self.tools, &repository(), Algorithm::Sha256)
            .await
            .expect("it begins");
        let (sender, body) = mpsc::channel(2);
        for piece in [Piece::Data(data), Piece::End] {
            sender.send(piece).await.expect("there is room");
        }
        let chunk = Chunk {
            start: None,
            length: None,
            body,
        };
        upload.append(chunk).await.expect("the chunk fits");
        upload.commit(&digest).await.expect("it commits");
        digest
    }

    async fn change(&self, change: ChangeSettings) {
        let changed = self.tools.metadata.propose(Command::ChangeSettings(change));
        changed.await.expect("the settings change");
    }

    /// Sends one request on a new connection and returns the response, which may be truncated.
    async fn request(&self, method: &str, path: &str, headers: &[&str]) -> Response {
        Response::of(&self.bytes(method, path, headers).await)
    }

    /// Sends one request and returns all bytes received until the server closes the connection.
    async fn bytes(&self, method: &str, path: &str, headers: &[&str]) -> Vec<u8> {
        let mut lines = vec![format!("{method} {path} HTTP/1.1"), "Host: r".to_owned()];
        lines.extend(headers.iter().map(|line| (*line).to_owned()));
        let request = lines.join("\r\n") + "\r\n\r\n";
        let exchange = async {
            let mut stream = TcpStream::connect(&self.address).await?;
            stream.write_all(request.as_bytes()).await?;
            let mut bytes = Vec::new();
            stream.read_to_end(&mut bytes).await.map(|_| bytes)
        };
        let bytes = timeout(LONG, exchange).await.expect("the connection ends");
        bytes.expect("it can be read")
    }

    async fn blob(&self, method: &str, digest: &Digest, headers: &[&str]) -> Response {
        let path = format!("/v2/a/b/blobs/{digest}");
        let close = ["Connection: close"];
        let headers = [&close[..], headers].concat();
        self.request(method, &path, &headers).await
    }

    /// Polls `path` until it responds with `status`.
    async fn wait_for_status(&self, path: &str, status: u16) {
        let waiting = async {
            let mut ticker = interval(Duration::from_millis(20));
            while self
                .request("GET", path, &["Connection: close"])
                .await
                .status
                != status
            {
                ticker.tick().await;
            }
        };
        let waited = timeout(LONG, waiting).await;
        waited.unwrap_or_else(|_| panic!("{path} does not become {status}"));
    }
}

/// A response, whose body may be shorter than its declared length.
#[derive(Debug)]
struct Response {
    status: u16,
    head: String,
    body: Vec<u8>,
}

impl Response {
    fn of(bytes: &[u8]) -> Self {
        let end = bytes.windows(4).position(|window| window == b"\r\n\r\n");
        let (head, body) = bytes.split_at(end.expect("a whole head") + 4);
        let head = String::from_utf8(head.to_vec()).expect("text");
        let status = head.split(' ').nth(1).and_then(|word| word.parse().ok());
        Self {
            status: status.expect("a status"),
            head,
            body: body.to_vec(),
        }
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| {
            let (key, value) = line.split_once(": ")?;
            key.eq_ignore_ascii_case(name).then_some(value)
        })
    }
}
