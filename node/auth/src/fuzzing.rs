//! Fuzz checks of credentials and of the headers that identify a client.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roadstead_config::ROBOT_PREFIX;
use roadstead_fuzzing::{Parser, accepted, samples};

use crate::ldap::wire;
use crate::users::htpasswd::Htpasswd;
use crate::{Clients, Credentials, Scope};

roadstead_fuzzing::parsers! {
    fuzz_htpasswd: HTPASSWD,
    fuzz_authorization: AUTHORIZATION,
    fuzz_ldap_responses: LDAP_RESPONSES,
    fuzz_scopes: SCOPES,
    fuzz_forwarded_for: FORWARDED_FOR,
}

const AUTHORIZATION: Parser = Parser {
    seeds: || samples(&["Basic YTpi", "Bearer a.b.c"]),
    check: |input| {
        let credentials = Credentials::parse(input);
        if let Credentials::Basic { user, password } = &credentials {
            assert!(!user.is_empty() && !password.is_empty());
            assert!(!user.contains(|c: char| c == ':' || c.is_control()));
            let pair = STANDARD.encode([user.as_bytes(), b":", password].concat());
            assert!(input.trim_ascii_end().ends_with(pair.as_bytes()));
        }
        credentials != Credentials::Malformed
    },
};

const LDAP_RESPONSES: Parser = Parser {
    seeds: || {
        let entry: &[u8] =
            b"\x30\x13\x02\x01\x01\x64\x0e\x04\0\x30\x0a\x30\x08\x04\x01o\x31\x03\x04\x01\xff";
        let refusal = b"\x30\x84\0\0\0\x0d\x02\x01\x01\x61\x08\x0a\x01\x31\x04\0\x04\x01\xe9";
        samples(&[entry, refusal])
    },
    check: |input| wire::response(input).is_some(),
};

/// A scope covers only what was requested, and is the same after it has been put in a token.
const SCOPES: Parser = Parser {
    seeds: || samples(&["repository(plugin):a/b:pull,push", "registry:catalog:*"]),
    check: |input| {
        let text = String::from_utf8_lossy(input);
        let Some(scope) = Scope::parse(&text) else {
            return false;
        };
        let name = text.split(':').nth(1).expect("a scope has a name");
        if scope.covers("repository", name, "delete") {
            assert!(text.contains("delete") || text.contains('*'));
        }
        let claim = serde_json::to_string(&scope).expect("a scope is JSON");
        assert_eq!(serde_json::from_str(&claim).ok(), Some(scope));
        true
    },
};

/// Nothing that a client puts in `X-Forwarded-For` changes the address that a proxy appended.
const FORWARDED_FOR: Parser = Parser {
    seeds: || samples(&["192.0.2.7, 10.0.0.3:80", "[2001:db8::1]:80,::ffff:10.0.0.3"]),
    check: |input| {
        let clients = Clients::new(&roadstead_config::Clients {
            trusted_proxies: vec!["10.0.0.0/8".parse().expect("a network")],
            rate_limit: None,
        });
        let (proxy, client) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([192, 0, 2, 1]));
        let resolve = |peer, header: &[u8]| clients.resolve(peer, [header].into_iter()).0;
        assert_eq!(resolve(client, input), client);
        assert_eq!(resolve(proxy, &[input, b", 192.0.2.1"].concat()), client);
        resolve(proxy, input) != proxy
    },
};

const HTPASSWD: Parser = Parser {
    seeds: || {
        let hash = "$2y$04$unkpeBr4.6j2dGl3RoFqheJOs/iqJINwQMPLtYo0/3izzn0Q.8Jce";
        samples(&[format!("# users\na:{hash}:note\r\nb:$apr1$x\n")])
    },
    check: |input| {
        let Some(users) = accepted(Htpasswd::parse(input).strict()) else {
            return false;
        };
        for name in roadstead_config::text::decode(input).split([':', '\n']) {
            if let Some(hash) = users.hash(name.trim()) {
                assert!(!name.trim().starts_with(ROBOT_PREFIX));
                assert!(hash.parse::<bcrypt::HashParts>().is_ok());
            }
        }
        true
    },
};
