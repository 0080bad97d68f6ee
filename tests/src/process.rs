//! Runs the registry binary as a child process with its own directory and ports.
//!
//! Invariant: every started process is terminated, by `stop`, by `kill`, or on drop.

mod clock;
mod logs;

use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

use roadstead_proto::Digest;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::directory::{self, Objects};
use crate::wait::{self, LONG};
use crate::{Client, Repository, Setup};

/// Below the kernel's ephemeral port range, so that no outgoing connection can take a port between
/// the availability check and the registry's bind.
const PORTS: std::ops::Range<u16> = 20_000..32_000;

/// The ID of the user and group `nobody`.
const NOBODY: u32 = 65_534;

/// A registry with its directory and ports, running or not.
#[derive(Debug)]
pub struct Registry {
    setup: Setup,
    directory: TempDir,
    port: u16,
    debug_port: u16,
    process: Option<Child>,
    // The number of starts so far. Each process has its own log files.
    run: u32,
    // The binary of an earlier release to run instead of this build.
    release: Option<PathBuf>,
}

/// The result of a process that exited instead of serving.
#[derive(Debug)]
pub struct Exited {
    /// The exit status.
    pub status: ExitStatus,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
}

/// Returns the binary under test: `$ROADSTEAD`, or the one built with the tests.
///
/// # Panics
/// If `$ROADSTEAD` is not set and the binary has not been built.
pub fn binary() -> PathBuf {
    std::env::var_os("ROADSTEAD").map_or_else(|| built("roadstead"), PathBuf::from)
}

/// Returns the path of a binary that was built with the tests.
pub(crate) fn built(name: &str) -> PathBuf {
    // This test is <build directory>/<profile>/build/<package>/<hash>/out/<name>.
    let test = std::env::current_exe().expect("the path of this test is known");
    let profile = test.ancestors().nth(5);
    let profile = profile.expect("Cargo has built this test");
    let binary = match (std::env::var_os("CARGO_TARGET_DIR"), profile.file_name()) {
        (Some(target), Some(profile)) => Path::new(&target).join(profile).join(name),
        _ => profile.join(name),
    };
    assert!(
        binary.is_file(),
        "there is no {}; `make test` and `make crash` build what their tests start",
        binary.display()
    );
    binary
}

/// Builds a command for the registry binary that ignores the user's registry settings.
pub fn command() -> Command {
    clean(Command::new(binary()))
}

/// Removes the user's registry and telemetry variables from the command's environment, and closes
/// its standard input.
pub(crate) fn clean(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("REGISTRY_")
            || text.starts_with("OTEL_")
            || text == "ROADSTEAD_ADMIN_ADDR"
            || text == "ROADSTEAD_CONTEXT"
        {
            command.env_remove(name);
        }
    }
    // The user's saved contexts could point to a real registry.
    command.env("ROADSTEAD_CONTEXTS", "/dev/null/contexts.json");
    // No test needs the system's CAs, and an unoptimized binary is slow to parse them.
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/process/unused_root.pem");
    command.env("SSL_CERT_FILE", root);
    command.env_remove("SSL_CERT_DIR");
    command.env_remove("AWS_CA_BUNDLE");
    command.stdin(Stdio::null());
    command
}

/// Returns an unused loopback port that this process has not returned before.
pub fn free_port() -> u16 {
    static NEXT: LazyLock<AtomicU16> = LazyLock::new(|| {
        let spread = std::process::id().wrapping_mul(7919) % u32::from(PORTS.end - PORTS.start);
        AtomicU16::new(u16::try_from(spread).unwrap_or_default())
    });
    for _ in PORTS {
        let offset = NEXT.fetch_add(1, Ordering::Relaxed) % (PORTS.end - PORTS.start);
        let port = PORTS.start + offset;
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
    panic!("no port of 127.0.0.1 between {PORTS:?} is free");
}

impl Registry {
    /// Starts a registry in an empty directory and waits until it is ready.
    #[track_caller]
    pub fn start(setup: Setup) -> Self {
        let mut registry = Self::prepare(setup);
        registry.run();
        registry
    }

    /// Starts a registry as a non-root user with a writable data directory, because root bypasses
    /// permission checks.
    #[track_caller]
    pub fn start_unprivileged(setup: Setup) -> Self {
        let mut registry = Self::prepare(setup.unprivileged());
        fs::create_dir(registry.data()).expect("it can be made");
        fs::set_permissions(registry.data(), fs::Permissions::from_mode(0o777)).expect("own it");
        registry.run();
        registry
    }

    /// Creates a registry in an empty directory without starting it.
    pub fn prepare(setup: Setup) -> Self {
        let directory = tempfile::Builder::new()
            .prefix("roadstead-test-")
            .permissions(fs::Permissions::from_mode(0o755))
            .tempdir()
            .expect("a temporary folder can be made");
        let registry = Self {
            setup,
            directory,
            port: free_port(),
            debug_port: free_port(),
            process: None,
            run: 0,
            release: None,
        };
        if let Some(text) = registry.setup.file() {
            registry.write_config(&registry.expand_placeholders(&text));
        }
        registry
    }

    /// Sets an environment variable for the next start.
    pub fn variable(&mut self, name: &str, value: &str) {
        self.setup = self.setup.clone().variable(name, value);
    }

    /// Selects the binary for the next start: an earlier release, or this build if `None`.
    pub fn use_release(&mut self, binary: Option<PathBuf>) {
        self.release = binary;
    }

    /// Returns the binary that this registry runs.
    pub fn binary(&self) -> PathBuf {
        self.release.clone().unwrap_or_else(binary)
    }

    /// Overwrites the configuration file.
    pub fn write_config(&self, text: &str) {
        fs::write(self.config(), text).expect("the configuration can be written");
    }

    /// Returns the path of the configuration file, which may not exist.
    pub fn config(&self) -> PathBuf {
        self.directory().join("config.yml")
    }

    /// Replaces the `{folder}`, `{host}`, `{port}` and `{debug}` placeholders in `text`.
    pub fn expand_placeholders(&self, text: &str) -> String {
        text.replace("{folder}", &self.directory().display().to_string())
            .replace("{host}", &self.host())
            .replace("{port}", &self.port.to_string())
            .replace("{debug}", &self.debug_port.to_string())
    }

    /// Starts the process and waits until it is ready.
    #[track_caller]
    pub fn run(&mut self) {
        if let Err(reason) = self.try_run() {
            panic!("{reason}");
        }
    }

    /// Like `run`, but returns an error that includes the logs if the registry does not become
    /// ready.
    pub fn try_run(&mut self) -> Result<(), String> {
        self.spawn();
        let client = match &self.setup.authority {
            // The registry may require a client certificate.
            Some(ca) => ca.client_as(&self.address(), &ca.issue("probe", &[])),
            None => self.client(),
        };
        let outcome = wait::poll(LONG, || match self.try_wait() {
            Some(status) => Some(Err(format!("ended at start with {status}"))),
            None => client.is_ready().then_some(Ok(())),
        });
        let result = outcome.unwrap_or_else(|| Err(format!("not ready after {LONG:?}")));
        result.map_err(|reason| format!("{reason}\n{}", self.logs()))
    }

    /// Starts the process and waits for it to exit on its own.
    #[track_caller]
    pub fn run_until_exit(&mut self) -> Exited {
        self.spawn();
        let status = self.wait();
        self.process = None;
        Exited {
            status,
            stdout: self.stdout(),
            stderr: self.stderr(),
        }
    }

    /// Starts the process without waiting.
    pub fn spawn(&mut self) {
        assert!(self.process.is_none(), "it runs already");
        self.run += 1;
        let log = |name| File::create(self.log(name)).expect("a log file can be made");
        let mut command = self.command();
        command.stdout(log("stdout")).stderr(log("stderr"));
        self.process = Some(command.spawn().expect("the registry can be started"));
    }

    /// Builds a command that runs the binary as this registry's user, without arguments.
    pub fn bare_command(&self) -> Command {
        let is_root = rustix::process::geteuid().is_root();
        let program = if self.setup.is_unprivileged() && is_root {
            crate::unprivileged::install(&self.binary(), self.directory())
                .expect("the binary can be copied")
        } else {
            self.binary()
        };
        let mut command = match self.setup.descriptors_max() {
            None => self.program(&program),
            Some(max) => {
                let mut shell = Command::new("/bin/sh");
                shell
                    .arg("-c")
                    .arg(format!("ulimit -n {max} && exec \"$0\" \"$@\""));
                shell.arg(program);
                shell
            }
        };
        if self.setup.is_unprivileged() && is_root {
            command.uid(NOBODY).gid(NOBODY);
            command.env("LD_LIBRARY_PATH", self.directory());
        }
        clean(command)
    }

    fn command(&self) -> Command {
        let mut command = self.bare_command();
        command.current_dir(self.directory()).arg("serve");
        if self.config().exists() {
            command.arg(self.config());
        }
        if !self.setup.has_default_admin_address() {
            // The default admin port would conflict between tests.
            command.env("REGISTRY_CLUSTER_ADMIN_ADDR", "127.0.0.1:0");
        }
        command.env("ROADSTEAD_CLOCK", self.clock());
        for (name, value) in self.setup.environment() {
            command.env(name, self.expand_placeholders(value));
        }
        command
    }

    /// Builds a command that runs a program on this registry's host.
    pub fn program(&self, program: &Path) -> Command {
        match self.setup.host() {
            None => Command::new(program),
            Some(host) => host.program(program),
        }
    }

    /// Sends `SIGTERM` and waits for the process to exit. No feature may keep the metadata open.
    #[track_caller]
    pub fn stop(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        let status = self.wait_for_exit();
        let logs = self.logs();
        assert!(!logs.contains("timed out closing the metadata"), "{logs}");
        status
    }

    /// Kills the process with `SIGKILL`, simulating a crash.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // The process may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Shuts the process down gracefully and restarts it on the same data.
    #[track_caller]
    pub fn restart(&mut self) {
        let status = self.stop();
        assert!(status.success(), "ended with {status}\n{}", self.logs());
        self.run();
    }

    /// Sends a signal to the process.
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        let process = self.process.as_ref().expect("it runs");
        kill_process(Pid::from_child(process), signal).expect("a child can be signalled");
    }

    /// Returns whether the process was started and has not since been stopped through this handle.
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// Waits for the process to exit.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        match wait::poll(LONG * 2, || self.try_wait()) {
            Some(status) => status,
            None => panic!("it goes on running\n{}", self.logs()),
        }
    }

    /// Waits for the process to exit on its own, after which it can be started again.
    #[track_caller]
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        let status = self.wait();
        self.process = None;
        status
    }

    /// Returns the exit status if the process has exited.
    pub fn try_wait(&mut self) -> Option<ExitStatus> {
        let process = self.process.as_mut().expect("it was started");
        process.try_wait().expect("a child can be waited for")
    }

    /// Returns this registry's private directory, which is also its working directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the store's root directory in file-based setups.
    pub fn data(&self) -> PathBuf {
        self.directory().join("data")
    }

    /// Returns the metadata directory in file-based setups.
    pub fn metadata(&self) -> PathBuf {
        self.data().join("roadstead").join("metadata")
    }

    /// Returns the process's peak resident memory in KiB, which the kernel labels kB.
    ///
    /// # Panics
    /// If the process is not running.
    #[track_caller]
    pub fn peak_resident_kib(&self) -> u64 {
        self.memory_kib("VmHWM:")
    }

    /// Returns the process's current resident memory in KiB.
    ///
    /// # Panics
    /// If the process is not running.
    #[track_caller]
    pub fn resident_kib(&self) -> u64 {
        self.memory_kib("VmRSS:")
    }

    #[track_caller]
    fn memory_kib(&self, name: &str) -> u64 {
        let process = self.process.as_ref().expect("it runs");
        let status = fs::read_to_string(format!("/proc/{}/status", process.id()));
        let status = status.expect("the system tells");
        let found = status.lines().find_map(|line| line.strip_prefix(name));
        let found = found.and_then(|rest| rest.split_whitespace().next());
        found
            .and_then(|kib| kib.parse().ok())
            .expect("a number of KiB")
    }

    /// Returns the targets of the process's open file descriptors.
    ///
    /// # Panics
    /// If the process is not running.
    #[track_caller]
    pub fn open_files(&self) -> Vec<PathBuf> {
        let process = self.process.as_ref().expect("it runs");
        let open = fs::read_dir(format!("/proc/{}/fd", process.id())).expect("the system tells");
        // A descriptor may be closed between the listing and `read_link`.
        open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok())
            .collect()
    }

    /// Counts the objects in the store.
    pub fn objects(&self) -> Objects {
        match self.setup.bucket_root() {
            Some(bucket_root) => bucket_root.count_objects(),
            None => directory::objects(&self.data()),
        }
    }

    /// Reads every complete object in the store, and returns its location and digest.
    pub fn digests(&self) -> Vec<(String, Digest)> {
        if let Some(bucket_root) = self.setup.bucket_root() {
            return bucket_root.digests();
        }
        let found = directory::digests(&self.data()).into_iter();
        let found = found.map(|(path, digest)| (path.display().to_string(), digest));
        found.collect()
    }

    /// Waits until the store has exactly `finished` objects and no unfinished writes.
    #[track_caller]
    pub fn wait_for_objects(&self, finished: usize) {
        let expected = Objects {
            finished,
            partial: 0,
        };
        let found = wait::poll(wait::LONG, || (self.objects() == expected).then_some(()));
        let actual = self.objects();
        assert!(
            found.is_some(),
            "expected {expected:?} in the store, not {actual:?}"
        );
    }

    /// Returns the registry address as `host:port`.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host(), self.port)
    }

    fn host(&self) -> String {
        let host = self.setup.host().map(|host| host.address.to_string());
        host.unwrap_or_else(|| "127.0.0.1".to_owned())
    }

    /// Returns the debug address, which is served only if the setup enables it.
    pub fn debug_address(&self) -> String {
        format!("{}:{}", self.host(), self.debug_port)
    }

    /// Returns the running process's admin API address as `host:port`.
    #[track_caller]
    pub fn admin_address(&self) -> String {
        // Release ffbcb9b logs the second phrase.
        const PHRASES: [&str; 2] = ["admin API available at ", "administration is served on "];
        let line = self.wait_for_line("the admin address", |line| {
            PHRASES.iter().any(|phrase| line.contains(phrase))
        });
        let split = PHRASES.iter().find_map(|phrase| line.split_once(phrase));
        let (_, rest) = split.expect("the line has a phrase");
        let end = |c: char| c.is_whitespace() || c == '"';
        rest.split(end).next().unwrap_or_default().to_owned()
    }

    /// Returns a client for this registry.
    pub fn client(&self) -> Client {
        match &self.setup.authority {
            Some(authority) => authority.client(&self.address()),
            None => self.client_of(&self.address()),
        }
    }

    /// Returns a client for the debug listener.
    pub fn debug_client(&self) -> Client {
        self.client_of(&self.debug_address())
    }

    fn client_of(&self, address: &str) -> Client {
        match self.setup.host() {
            None => Client::new(address),
            Some(host) => Client::with(address, &host.http),
        }
    }

    /// Returns a client for one repository.
    pub fn repository(&self, name: &str) -> Repository {
        self.client().repository(name)
    }

    /// Asserts that a blob can be pushed, pulled and deleted.
    #[track_caller]
    pub fn assert_serving(&self) {
        let repository = self.repository("still/serving");
        let content = crate::fixture::random(u64::from(self.port), 1000);
        let digest = repository.push_blob(&content);
        let response = repository.get_blob(&digest).expect(200);
        assert_eq!(response.body, content);
        repository.delete_blob(&digest).expect(202);
    }

    /// Scrapes `/metrics` once every request sent so far has been recorded.
    ///
    /// A request is recorded when the server drops its response body, which can be after the client
    /// has read it. It leaves the in-flight gauge last. Do not call this with a request still open.
    #[track_caller]
    pub fn settled_metrics(&self) -> String {
        let client = self.debug_client();
        let scrape =
            || String::from_utf8_lossy(&client.get("/metrics").expect(200).body).into_owned();
        let is_busy = |line: &str| {
            line.starts_with("registry_http_in_flight_requests") && !line.ends_with(" 0")
        };
        wait::until("no request is in flight", LONG, || {
            (!scrape().lines().any(is_busy)).then_some(())
        });
        // A scrape is not atomic: the last one may have read other metrics before the gauge.
        scrape()
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.kill();
        self.show_if_failing();
    }
}

impl Exited {
    /// Asserts that the process exited with an error, without a signal or panic, and wrote all of
    /// `words` to standard error.
    #[track_caller]
    pub fn expect_failure(&self, words: &[&str]) {
        let Self {
            status,
            stdout,
            stderr,
        } = self;
        let what = format!("{status}\n--- stdout\n{stdout}\n--- stderr\n{stderr}");
        assert!(!status.success(), "it succeeded: {what}");
        assert_eq!(status.signal(), None, "it crashed: {what}");
        assert!(!stderr.contains("panicked at"), "it panicked: {what}");
        for word in words {
            assert!(stderr.contains(word), "does not say {word:?}: {what}");
        }
    }
}
