//! What `roadstead init` writes starts as it is, and admits only the administrator.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::cli::CliOutput;
use roadstead_tests::process::{self, free_port};
use roadstead_tests::tls::trusting;
use roadstead_tests::{Client, fixture, mount};

use super::scenario::{eventually, run_in};

pub(crate) struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(crate) fn spawn(command: &mut Command, log: &Path) -> Running {
    let log = fs::File::create(log).expect("a writable directory");
    command
        .stdout(log.try_clone().expect("a descriptor"))
        .stderr(log);
    Running(command.spawn().expect("the program starts"))
}

/// Writes a setup, starts its nodes and HAProxy, and uses the registry through each of them.
fn check(nodes: &[&str]) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let (root, setup) = (temporary.path(), temporary.path().join("roadstead-setup"));
    let [port, peer, admin, proxy, metrics] = [(); 5].map(|()| free_port());
    // Each node finds its files in its working directory, as if it had its own machine.
    let mut arguments = format!(
        "init --host 127.0.0.1 --admin o'neil --port {port} --peer-port {peer} --admin-port {admin} \
         --proxy-port {proxy} --metrics-port {metrics} \
         --config-dir /proc/self/cwd --data-dir /proc/self/cwd/data"
    );
    if nodes.len() > 1 {
        let (nodes, root) = (nodes.join(","), root.display());
        arguments += &format!(" --node {nodes} --shared-directory {root}/blobs");
    }
    let output = run_in(root, &arguments).expect_exit(0);
    let password = fs::read_to_string(setup.join("admin-password")).expect("a password");
    assert!(!output.stdout.contains(password.trim()));
    assert!(output.stdout.contains("cluster.admin.requireauth"));
    for secret in ["admin-password", "ca/https-ca.key", "haproxy/registry.pem"] {
        let mode = fs::metadata(setup.join(secret))
            .expect(secret)
            .permissions()
            .mode();
        assert_eq!(mode & 0o077, 0, "{secret}");
    }

    let key = |node| fs::read(setup.join(format!("nodes/{node}/secrets.key"))).expect("a key");
    assert!(nodes.iter().all(|node| key(node) == key(&nodes[0])));

    let mut running = Vec::new();
    for node in nodes {
        let directory = setup.join("nodes").join(node);
        let checked = run_in(&directory, "config check config.yml").expect_exit(0);
        assert_eq!(checked.stderr, "");
        let mut command = process::command();
        command
            .current_dir(&directory)
            .args(["serve", "config.yml"]);
        command.env("REGISTRY_CLUSTER_ADMIN_ADDR", format!("{node}:0"));
        command.env("REGISTRY_HTTP_DEBUG_ADDR", format!("{node}:0"));
        running.push(spawn(&mut command, &root.join(node)));
    }
    let balancer = setup.join("haproxy/haproxy.cfg");
    if !rustix::process::geteuid().is_root() {
        // Only root can change to another account.
        let text = fs::read_to_string(&balancer).expect("the configuration");
        let account = "    user haproxy\n    group haproxy\n";
        fs::write(&balancer, text.replace(account, "")).expect("a writable file");
    }
    let mut haproxy = mount::command("haproxy");
    haproxy.args(["-db", "-f"]).arg(balancer);

    let ca = fs::read(setup.join("ca/https-ca.pem")).expect("a CA");
    let login = format!(
        "Basic {}",
        STANDARD.encode(format!("o'neil:{}", password.trim()))
    );
    let blob = format!("/v2/team/app/blobs/{}", fixture::digest(b"layer"));
    let upload = blob.replace("blobs/", "blobs/uploads/?digest=");
    let addresses = nodes.iter().map(|node| format!("{node}:{port}"));
    for address in addresses.chain([format!("127.0.0.1:{proxy}")]) {
        let client = Client::https(&address, trusting(&ca));
        if address.ends_with(&format!(":{proxy}")) {
            running.push(spawn(&mut haproxy, &root.join("haproxy.log")));
        }
        eventually(&format!("{address} is ready"), || client.is_ready());
        let as_admin = |method, path| client.request(method, path).header("authorization", &login);
        client
            .request("POST", &upload)
            .body("layer")
            .send()
            .expect(401);
        as_admin("POST", &upload).body("layer").send().expect(201);
        let challenge = client.get(&blob).expect(401);
        let public = if nodes.len() > 1 { proxy } else { port };
        let realm = format!("https://127.0.0.1:{public}/v2/token");
        assert!(challenge.header("www-authenticate").contains(&realm));
        assert_eq!(as_admin("GET", &blob).send().expect(200).body, b"layer"[..]);
    }
    for node in nodes {
        let scraper = Client::new(&format!("{node}:{metrics}"));
        let scraped = scraper.get("/metrics").expect(200);
        assert!(String::from_utf8_lossy(&scraped.body).contains("roadstead_"));
        scraper.get("/debug/health").expect(404);
    }
    let pid = running.last().expect("HAProxy").0.id();
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("HAProxy runs");
    assert!(!status.contains("\nUid:\t0\t"), "HAProxy runs as root");
    let remotely = |arguments: &str| {
        let password = fs::File::open(setup.join("admin-password")).expect("a password");
        let mut command = process::command();
        command
            .current_dir(&setup)
            .args(arguments.split(' '))
            .stdin(password);
        command.env("ROADSTEAD_CONTEXTS", root.join("contexts.json"));
        CliOutput::from(command.output().expect("the binary runs"))
    };
    let options = "--ca ca/https-ca.pem --username o'neil --password-stdin";
    eventually("the administrator logs in", || {
        remotely(&format!("login https://127.0.0.1:{admin} {options}")).code == Some(0)
    });
    let again = format!("login https://127.0.0.1:{admin} --username o'neil --password-stdin");
    eventually("the saved CA is used", || remotely(&again).code == Some(0));
    eventually("doctor finds nothing", || {
        let report = remotely("doctor").stdout;
        let checks = [
            "quorum",
            "drift",
            "certificates",
            "store",
            "archive",
            "access",
        ];
        checks
            .iter()
            .all(|it| report.contains(&format!("ok       {it}\n")))
    });
}

#[test]
fn a_single_node_starts_and_is_closed() {
    check(&["127.0.0.1"]);
}

#[test]
fn three_nodes_form_a_cluster_and_are_closed() {
    check(&["127.0.0.2", "127.0.0.3", "127.0.0.4"]);
}

#[test]
fn a_setup_for_s3_is_valid_and_is_never_overwritten() {
    let root = tempfile::tempdir().unwrap();
    let arguments = "init out --host Registry.Example.com --node a.test,10.0.0.2 --node fd00::3 \
                     --s3-bucket 123 --s3-region no --s3-endpoint https://s3.test --proxy 10.0.0.9 \
                     --config-dir /proc/self/cwd";
    run_in(root.path(), arguments).expect_exit(0);
    run_in(
        &root.path().join("out/nodes/fd00::3"),
        "config check config.yml",
    )
    .expect_exit(0);
    let key = || fs::read(root.path().join("out/ca/cluster-ca.key")).unwrap();
    let before = key();
    run_in(root.path(), arguments).expect_failure(1, &["out is not empty"]);
    assert_eq!(key(), before);
}

#[test]
fn metrics_listen_on_all_interfaces_at_an_unused_port() {
    for (options, port) in [("", 5002), (" --port 5002 --admin-port 5003", 5004)] {
        let root = tempfile::tempdir().unwrap();
        run_in(root.path(), &format!("init out --host a{options}")).expect_exit(0);
        let config = fs::read_to_string(root.path().join("out/nodes/a/config.yml")).unwrap();
        assert!(config.contains(&format!("addr: \":{port}\"")), "{config}");
    }
}

#[test]
fn bad_arguments_write_nothing() {
    let root = tempfile::tempdir().unwrap();
    for (arguments, words) in [
        ("--host https://a.test", "without a scheme"),
        ("--host ../a", "host name"),
        ("setup", "or --local"),
        ("--local --host a", "cannot be used with"),
        ("--local --port 5055", "in use"),
        ("--host a --node a,b", "three or five"),
        (
            "--host a --node a,b,B --shared-directory /mnt",
            "different hosts",
        ),
        ("--host a --node a,b,c", "share one store"),
        ("--host a --admin a:b", "user name"),
        ("--host a --admin *", "user name"),
        ("--host a --port 5055", "in use"),
        ("--host a --metrics-port 5000", "--metrics-port must differ"),
        ("--host a --data-dir data", "absolute path"),
    ] {
        run_in(root.path(), &format!("init {arguments}")).expect_failure(2, &[words]);
    }
    assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
}

#[test]
fn help_shows_examples_before_the_exit_codes() {
    let help = run_in(Path::new("."), "cluster status --help")
        .expect_exit(0)
        .stdout;
    let expected = "Examples:\n  roadstead cluster status --watch\n\nExit codes:";
    assert!(help.contains(expected), "{help}");
}
