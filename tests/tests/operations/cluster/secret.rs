//! `cluster create-secret`, against a local HTTPS endpoint.

use std::fs;
use std::sync::Arc;

use roadstead_tests::cli::CliOutput;
use roadstead_tests::process;
use roadstead_tests::receiver::Receiver;
use rustls::{ServerConnection, StreamOwned};
use serde_json::{Value, json};

#[test]
fn secret_is_sent_only_to_the_trusted_server_and_may_exist() {
    let issue = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (issued, directory) = (issue(), tempfile::tempdir().unwrap());
    let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
    write("ca.crt", &issued.cert.pem());
    for name in ["token", "namespace", "ca", "certificate", "key"] {
        write(name, &format!("{name}\n"));
    }
    let config = roadstead_tests::tls::server_config(issued.cert.into(), issued.signing_key.into());
    let config = Arc::new(config);
    let server = Receiver::start_with(201, move |stream| {
        StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), stream)
    });
    let port = reqwest::Url::parse(&server.url()).unwrap().port().unwrap();
    let create_from = |files: &str| {
        let line = format!("cluster create-secret peers {files} --service-account .");
        let output = process::command()
            .args(line.split(' '))
            .current_dir(&directory)
            .env("KUBERNETES_SERVICE_HOST", "127.0.0.1")
            .env("KUBERNETES_SERVICE_PORT", port.to_string())
            .output();
        CliOutput::from(output.unwrap())
    };
    let create = || create_from("--ca ca --certificate certificate --key key");

    assert_eq!(create().expect_exit(0).stdout, "created Secret peers\n");
    let request = server.deliveries().remove(0);
    assert_eq!(request.headers["authorization"], "Bearer token");
    let secret: Value = serde_json::from_slice(&request.body).unwrap();
    assert_eq!(secret["metadata"]["name"], "peers");
    assert_eq!(
        secret["stringData"],
        json!({ "ca.crt": "ca\n", "tls.crt": "certificate\n", "tls.key": "key\n" })
    );
    create_from("--admin-password key").expect_exit(0);
    let secret: Value = serde_json::from_slice(&server.deliveries()[1].body).unwrap();
    assert_eq!(secret["stringData"]["password"], "key");
    let entry = secret["stringData"]["htpasswd"].as_str().unwrap();
    assert!(bcrypt::verify("key", entry.trim().strip_prefix("admin:").unwrap()).unwrap());
    server.respond_with(409);
    assert!(create().expect_exit(0).stdout.contains("already exists"));
    server.respond_with(403);
    create().expect_failure(1, &["403"]);
    write("ca.crt", &issue().cert.pem());
    create().expect_failure(1, &["cannot create Secret peers"]);
    assert_eq!(server.deliveries().len(), 4);
}
