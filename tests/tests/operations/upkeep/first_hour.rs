//! From `init --local` to a team, with the commands that a newcomer would guess.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_tests::cli::CliOutput;
use roadstead_tests::process::{self, free_port};
use roadstead_tests::{Client, fixture};

use super::init::spawn;
use super::scenario::{eventually, run_in};

#[test]
fn a_local_setup_is_private_and_serves_a_team() {
    let temporary = tempfile::tempdir().unwrap();
    let (root, [port, admin]) = (temporary.path(), [(); 2].map(|()| free_port()));
    let init = format!("init setup --local --port {port} --admin-port {admin}");
    let printed = run_in(root, &init).expect_exit(0).stdout;
    let saved = root.join("setup/admin-password");
    let password = fs::read_to_string(&saved).unwrap();
    assert!(printed.contains(&password) && printed.contains(&format!("localhost:{port}/ui/")));
    let mode = fs::metadata(root.join("setup"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o077, 0);
    run_in(root, &init).expect_failure(1, &["not empty"]);
    assert_eq!(
        run_in(root, "config check setup/config.yml")
            .expect_exit(0)
            .stderr,
        ""
    );

    let mut serve = process::command();
    serve.arg("serve").arg(root.join("setup/config.yml"));
    let _node = spawn(&mut serve, &root.join("log"));
    let client = Client::new(&format!("127.0.0.1:{port}"));
    eventually("the node is ready", || client.is_ready());
    let run = |arguments: &str| -> CliOutput {
        let mut command = process::command();
        command.current_dir(root).args(arguments.split(' '));
        command.env("ROADSTEAD_CONTEXTS", root.join("contexts"));
        command.stdin(fs::File::open(&saved).unwrap());
        command.output().unwrap().into()
    };
    run(&format!("user create mallory --address 127.0.0.1:{admin}")).expect_failure(7, &["login"]);
    let login = |port| {
        run(&format!(
            "login http://127.0.0.1:{port} -u admin --password-stdin"
        ))
    };
    login(port).expect_failure(6, &["not an admin API endpoint", "5055"]);
    login(admin).expect_exit(0);
    // The disks are those of the test machine, and may be nearly full.
    let report = run("doctor").stdout;
    let mut errors = report.lines().filter(|line| line.starts_with("error"));
    assert!(errors.all(|line| line.contains("disks:")), "{report}");
    assert!(report.contains("ok       access"), "{report}");

    let added = run("user create alice --output json").expect_exit(0).stdout;
    let added: serde_json::Value = serde_json::from_str(&added).unwrap();
    run("user create alice --password-stdin").expect_failure(7, &["already exists"]);
    run("project create shop --owner alice --quota 1GiB").expect_exit(0);
    run("project create shop --visibility public").expect_failure(7, &["already exists"]);
    run("project create other --quota lots").expect_failure(2, &["quota"]);
    assert!(run("project list").expect_exit(0).stdout.contains("shop"));

    let alice = STANDARD.encode(format!("alice:{}", added["password"].as_str().unwrap()));
    let alice = format!("Basic {alice}");
    let as_alice = |method, tag: &str| {
        let request = client.request(method, &format!("/v2/shop/web/manifests/{tag}"));
        request
            .header("authorization", &alice)
            .header("accept", "*/*")
    };
    let index = fixture::index(&[]);
    for tag in ["old", "new"] {
        let put = as_alice("PUT", tag).header("content-type", &index.media_type);
        put.body(index.bytes()).send().expect(201);
    }
    client.get("/v2/shop/web/manifests/new").expect(401);
    run("tag delete shop/web:old").expect_exit(0);
    run("tag delete shop/web:old").expect_failure(5, &["not found"]);
    as_alice("GET", "old").send().expect(404);
    as_alice("GET", "new").send().expect(200);
    run("tag restore shop/web:old").expect_exit(0);
    as_alice("GET", "old").send().expect(200);

    let backup = run("cluster backup metadata.backup").expect_exit(0).stdout;
    assert!(backup.contains("back up the store too"), "{backup}");
    run("cluster backup metadata.backup").expect_exit(0);
    run("restore metadata.backup").expect_failure(2, &["roadstead cluster restore"]);
    run("cache create docker.io").expect_failure(2, &["roadstead upstream create"]);
    run("user delete alice").expect_exit(0);
}
