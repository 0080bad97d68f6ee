//! `Location` headers: the prefix, the configured host, relative URLs and forwarding headers.

use roadstead_tests::{Client, Registry, Setup, fixture, shared};

/// Starts an upload in repository `a` with these request headers, and returns its `Location`.
#[track_caller]
fn location(client: &Client, headers: &[(&str, &str)]) -> String {
    let request = client.request("POST", "/v2/a/blobs/uploads/");
    let request = headers.iter().fold(request, |request, (name, value)| {
        request.header(name, value)
    });
    request.send().expect(202).header("location").to_owned()
}

#[track_caller]
fn check_prefix(location: &str, beginning: &str, case: &str) {
    let expected = format!("{beginning}/v2/a/blobs/uploads/");
    assert!(
        location.starts_with(&expected),
        "{location}, not {expected}: {case}"
    );
}

#[test]
fn location_uses_the_request_host() {
    let registry = shared::registry();
    let client = registry.client();
    let own = format!("http://{}", registry.address());
    check_prefix(&location(&client, &[]), &own, "no header");
    let named = [("host", "registry.example.org:8080")];
    check_prefix(
        &location(&client, &named),
        "http://registry.example.org:8080",
        "Host",
    );
}

#[test]
fn location_uses_forwarding_headers() {
    let registry = shared::registry();
    let client = registry.client();
    let own = registry.address();
    for (headers, expected) in [
        (
            vec![("x-forwarded-proto", "https")],
            format!("https://{own}"),
        ),
        (
            vec![("x-forwarded-host", "public.example.org")],
            "http://public.example.org".to_owned(),
        ),
        (
            vec![
                ("x-forwarded-proto", "https"),
                ("x-forwarded-host", "public.example.org:8443"),
            ],
            "https://public.example.org:8443".to_owned(),
        ),
        // With several proxies, the first value is the one that the client used.
        (
            vec![
                ("x-forwarded-proto", "https, http"),
                ("x-forwarded-host", "first.example.org, second.example.org"),
            ],
            "https://first.example.org".to_owned(),
        ),
        (
            vec![(
                "forwarded",
                "for=192.0.2.1;host=public.example.org;proto=https",
            )],
            "https://public.example.org".to_owned(),
        ),
        (
            vec![(
                "forwarded",
                "host=\"public.example.org:8443\"; Proto=https, host=b",
            )],
            "https://public.example.org:8443".to_owned(),
        ),
        (
            vec![
                ("forwarded", "host=standard.example.org;proto=https"),
                ("x-forwarded-host", "other.example.org"),
            ],
            "https://standard.example.org".to_owned(),
        ),
    ] {
        let case = format!("{headers:?}");
        check_prefix(&location(&client, &headers), &expected, &case);
    }
}

/// Client input must not be copied into a response header without validation.
#[test]
fn invalid_forwarding_headers_are_ignored() {
    let registry = shared::registry();
    let client = registry.client();
    for header in [
        ("forwarded", ";;;=,host"),
        ("forwarded", "host=\"unclosed"),
        ("x-forwarded-proto", "javascript"),
        ("x-forwarded-host", "not a host/../"),
        ("x-forwarded-host", ""),
    ] {
        let location = location(&client, &[header]);
        assert!(
            location.contains("/v2/a/blobs/uploads/"),
            "{location} for {header:?}"
        );
        assert!(
            !location.contains("javascript"),
            "{location} for {header:?}"
        );
        assert!(!location.contains(' '), "{location} for {header:?}");
    }
}

#[test]
fn configured_host_overrides_request_headers() {
    let setup = Setup::default().with("http", "host: https://registry.example.org:5443");
    let registry = Registry::start(setup);
    let client = registry.client();
    let forwarded = [("x-forwarded-host", "other.example.org")];
    for headers in [&[][..], &forwarded] {
        let case = format!("{headers:?}");
        check_prefix(
            &location(&client, headers),
            "https://registry.example.org:5443",
            &case,
        );
    }
    let repository = client.repository("a");
    let index = fixture::index(&[]);
    let response = repository.put_manifest("latest", &index).expect(201);
    let digest = index.digest();
    let expected = format!("https://registry.example.org:5443/v2/a/manifests/{digest}");
    assert_eq!(response.header("location"), expected);
}

/// A proxy may rewrite paths, so the public path can differ from the prefix that the registry sees.
#[test]
fn configured_host_replaces_the_prefix() {
    for host in ["https://registry.example.org", "https://example.org/images"] {
        let http = format!("host: {host}/\nprefix: /inside/\nrelativeurls: true");
        let registry = Registry::start(Setup::default().with("http", &http));
        let client = registry.client().with_prefix("/inside");
        check_prefix(&location(&client, &[]), host, "host and prefix");
    }
}

#[test]
fn locations_are_relative_if_configured() {
    let registry = Registry::start(Setup::default().with("http", "relativeurls: true"));
    let client = registry.client();
    let forwarded = [("x-forwarded-host", "other.example.org")];
    for headers in [&[][..], &forwarded] {
        check_prefix(&location(&client, headers), "", &format!("{headers:?}"));
    }
    // Relative locations work for a complete push.
    let repository = client.repository("locations/relative");
    let content = fixture::random(1, 2000);
    let digest = fixture::digest(&content);
    let mut upload = repository.start_upload();
    let response = upload.chunk(0, &content[..1000]).expect(202);
    assert!(response.header("location").starts_with('/'), "{response}");
    let response = upload.status().expect(204);
    assert!(response.header("location").starts_with('/'), "{response}");
    let response = upload.put(digest.as_str(), &content[1000..]).expect(201);
    let expected = format!("/v2/locations/relative/blobs/{digest}");
    assert_eq!(response.header("location"), expected);
    let image = repository.push_content(2).manifest;
    let response = repository.put_manifest("latest", &image).expect(201);
    let expected = format!("/v2/locations/relative/manifests/{}", image.digest());
    assert_eq!(response.header("location"), expected);
}

#[test]
fn all_api_paths_use_the_prefix() {
    let registry = Registry::start(Setup::default().with("http", "prefix: /deep/down/"));
    let outside = registry.client();
    let client = outside.with_prefix("/deep/down");
    client.get("/v2/").expect(200);
    outside.get("/v2/").expect(404);
    let own = format!("http://{}/deep/down", registry.address());
    check_prefix(&location(&client, &[]), &own, "prefix");
    let repository = client.repository("locations/prefix");
    let image = repository.push_image("a", 3).manifest;
    repository.put_manifest("b", &image).expect(201);
    let response = repository.put_manifest("c", &image).expect(201);
    let request = client.request_to("GET", response.header("location"));
    assert_eq!(request.send().expect(200).body, image.bytes());
    let next = repository
        .tags("?n=2")
        .expect(200)
        .next_page()
        .expect("there is more");
    let response = client.request_to("GET", &next).send().expect(200);
    assert_eq!(response.json()["tags"][0], "c");
    let response = client.get("/v2/_catalog?n=1").expect(200);
    assert_eq!(response.json()["repositories"][0], "locations/prefix");
}
