//! An HTTP server on loopback whose responses a test decides.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use roadstead_tests::fixture::Document;
use roadstead_tests::wait::{LONG, poll};

#[derive(Debug, Clone)]
pub(super) struct Request {
    /// The method and target, such as `GET /v2/`.
    pub(super) line: String,
    pub(super) authorization: String,
    pub(super) host: String,
    /// The names are in lower case.
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

impl Request {
    pub(super) fn method(&self) -> &str {
        self.line.split_once(' ').unwrap_or_default().0
    }

    /// The path and the query.
    pub(super) fn target(&self) -> &str {
        self.line.split_once(' ').unwrap_or_default().1
    }
}

#[derive(Clone, Default)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) headers: BTreeMap<&'static str, String>,
    pub(super) body: Vec<u8>,
    /// The last byte of the body waits until this is set.
    pub(super) gate: Option<Arc<AtomicBool>>,
}

impl Reply {
    pub(super) fn status(status: u16) -> Self {
        Self {
            status,
            ..Self::ok("")
        }
    }

    pub(super) fn ok(body: impl Into<Vec<u8>>) -> Self {
        let body = body.into();
        let length = body.len();
        Self {
            status: 200,
            body,
            ..Self::default()
        }
        .with("content-length", length)
    }

    pub(super) fn manifest(document: &Document) -> Self {
        Self::ok(document.bytes())
            .with("content-type", &document.media_type)
            .with("docker-content-digest", document.digest())
    }

    pub(super) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.insert(name, value.to_string());
        self
    }
}

type Script = Arc<dyn Fn(&Request) -> Reply + Send + Sync>;

#[derive(Default)]
struct State {
    /// `None` stops the server.
    script: Option<Script>,
    requests: Vec<Request>,
}

pub(super) struct Scripted {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("the server has not panicked")
}

impl Scripted {
    pub(super) fn start(reply: Reply) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let this = Self {
            address: listener.local_addr().expect("an address"),
            state: Arc::default(),
        };
        this.always(reply);
        let state = Arc::clone(&this.state);
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let Some(script) = lock(&state).script.clone() else {
                    break;
                };
                let state = Arc::clone(&state);
                thread::spawn(move || serve(stream, &script, &state));
            }
        });
        this
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn script(&self, script: impl Fn(&Request) -> Reply + Send + Sync + 'static) {
        lock(&self.state).script = Some(Arc::new(script));
    }

    pub(super) fn always(&self, reply: Reply) {
        self.script(move |_| reply.clone());
    }

    /// The requests whose line starts with `prefix`.
    pub(super) fn requests(&self, prefix: &str) -> Vec<Request> {
        lock(&self.state)
            .requests
            .iter()
            .filter(|it| it.line.starts_with(prefix))
            .cloned()
            .collect()
    }
}

impl Drop for Scripted {
    fn drop(&mut self) {
        lock(&self.state).script = None;
        let _ = TcpStream::connect(self.address);
    }
}

fn serve(mut stream: TcpStream, script: &Script, state: &Mutex<State>) -> io::Result<()> {
    let mut reader = BufReader::new(&stream);
    let lines: Vec<_> = (&mut reader)
        .lines()
        .map_while(Result::ok)
        .take_while(|it| !it.is_empty())
        .collect();
    let Some(line) = lines.first() else {
        return Ok(());
    };
    let headers: BTreeMap<_, _> = lines
        .iter()
        .filter_map(|it| it.split_once(": "))
        .map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()))
        .collect();
    let header = |name: &str| headers.get(name).cloned().unwrap_or_default();
    let mut body = vec![0; header("content-length").parse().unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let request = Request {
        line: line.replace(" HTTP/1.1", ""),
        authorization: header("authorization"),
        host: header("host"),
        headers,
        body,
    };
    lock(state).requests.push(request.clone());
    let reply = script(&request);
    let mut head = format!("HTTP/1.1 {} \r\nconnection: close\r\n", reply.status);
    for (name, value) in &reply.headers {
        head += &format!("{name}: {value}\r\n");
    }
    stream.write_all((head + "\r\n").as_bytes())?;
    if let Some((last, most)) = reply
        .body
        .split_last()
        .filter(|_| !line.starts_with("HEAD"))
    {
        stream.write_all(most)?;
        poll(LONG, || {
            reply
                .gate
                .as_ref()
                .is_none_or(|it| it.load(Ordering::Acquire))
                .then_some(())
        });
        stream.write_all(&[*last])?;
    }
    Ok(())
}
