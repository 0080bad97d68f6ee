//! Property and format tests of the parsers.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, get_current_timestamp};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use roadstead_proto::RepositoryGlob;

use crate::tokens::token::Verifier;
use crate::users::htpasswd::Htpasswd;
use crate::{Clients, Credentials, Scope};

/// The hash of `pässword`, from Apache's `htpasswd -B -C 4`.
const HASH: &str = "$2y$04$unkpeBr4.6j2dGl3RoFqheJOs/iqJINwQMPLtYo0/3izzn0Q.8Jce";

#[test]
fn htpasswd_files_work_as_editors_save_them() {
    let line = format!("zoë:{HASH}");
    let windows = format!("\u{feff}# users\r\n\r\n{line}\r\n");
    let files: [Vec<u8>; 8] = [
        line.clone().into(),
        windows.clone().into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        format!("# users\r\t{line} \r").into(),
        format!("{line}:a comment\n\n").into(),
        [b"# caf\xe9\n", line.as_bytes()].concat(),
        format!("zoë:{}\n{line}", bcrypt::hash("old", 4).unwrap()).into(),
    ];
    for (index, contents) in files.iter().enumerate() {
        let file = Htpasswd::parse(contents).strict().unwrap();
        assert!(
            file.verify("zoë", "pässword".as_bytes()).is_some(),
            "{index}"
        );
        assert!(file.verify("zoë", b"old").is_none(), "{index}");
        assert!(
            file.verify("unknown", "pässword".as_bytes()).is_none(),
            "{index}"
        );
    }
    assert!(Htpasswd::parse(b"").value.verify("a", b"b").is_none());
}

#[test]
fn invalid_htpasswd_entries_are_reported_by_line() {
    for (line, reason) in [
        (format!("a:{}", &HASH[..59]), "not a bcrypt"),
        (format!("a:{}", HASH.replace("$04$", "$31$")), "cost"),
        (format!(":{HASH}"), "user name"),
        (format!("robot+a:{HASH}"), "reserved"),
    ] {
        let error = Htpasswd::parse(format!("\r\n{line}").as_bytes())
            .problem
            .unwrap();
        assert!(
            error.starts_with("2: ") && error.contains(reason),
            "{error}"
        );
    }
}

/// A reference implementation for patterns of whole components.
fn matches(pattern: &[String], name: &[String]) -> bool {
    match (pattern, name) {
        ([], _) | (_, []) => pattern.is_empty() && name.is_empty(),
        ([first, rest @ ..], [_, tail @ ..]) if first == "**" => {
            rest.is_empty() || matches(rest, name) || matches(pattern, tail)
        }
        ([first, rest @ ..], [head, tail @ ..]) => {
            (first == "*" || first == head) && matches(rest, tail)
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn basic_credentials_round_trip(
        scheme in "[bB]asic|BASIC",
        user in "[^:\\p{C}]{1,40}",
        password in vec(any::<u8>(), 1..100),
    ) {
        let pair = STANDARD.encode([user.as_bytes(), b":", &password].concat());
        let header = format!("{scheme} {pair}");
        let expected = Credentials::Basic { user, password };
        prop_assert!(Credentials::parse(header.as_bytes()) == expected);
    }

    #[test]
    fn garbage_is_never_anonymous(scheme in "(Basic |Bearer )?", rest in vec(any::<u8>(), 1..60)) {
        let header = [scheme.as_bytes(), &rest].concat();
        prop_assert!(Credentials::parse(&header) != Credentials::None);
    }

    #[test]
    fn damaged_hash_is_never_quoted(at in 0..60_usize, damage in "[^:\\s\\p{C}]{2,4}") {
        let line = format!("a:{}{damage}{}", &HASH[..at], &HASH[at + 1..]);
        let error = Htpasswd::parse(line.as_bytes()).problem.unwrap();
        prop_assert!(!error.contains(&HASH[7..15]) && !error.contains(&HASH[52..]));
    }

    #[test]
    fn scope_covers_exactly_what_it_names(
        name in "[ab](/[ab])?",
        other in "[ab](/[ab])?",
        actions in vec("pull|push|delete|pulls|", 0..4),
        wanted in "pull|push|delete",
    ) {
        let scope = Scope::parse(&format!("repository:{name}:{}", actions.join(","))).unwrap();
        let expected = name == other && actions.contains(&wanted);
        prop_assert_eq!(scope.covers("repository", &other, &wanted), expected);
        prop_assert!(!scope.covers("registry", &other, &wanted));
    }

    #[test]
    fn glob_agrees_with_the_reference(
        pattern in vec("a|ab|\\*|\\*\\*", 1..5),
        names in vec(vec("a|ab", 1..5), 20),
    ) {
        let glob: RepositoryGlob = pattern.join("/").parse().unwrap();
        for name in names {
            prop_assert_eq!(glob.matches(&name.join("/")), matches(&pattern, &name), "{:?}", name);
        }
    }

    #[test]
    fn client_cannot_choose_its_address(forged in vec(any::<u8>(), 0..40), claimed: IpAddr) {
        let clients = Clients::new(&roadstead_config::Clients {
            trusted_proxies: vec!["10.0.0.0/8".parse().unwrap()],
            rate_limit: None,
        });
        let client = IpAddr::from([192, 0, 2, 1]);
        let header = [&forged, format!(",{claimed}, {client}").as_bytes()].concat();
        for peer in [client, "::ffff:10.0.0.1".parse().unwrap()] {
            let headers = [&header[..], b"10.0.0.2"];
            prop_assert_eq!(clients.resolve(peer, headers.into_iter()).0, client);
        }
    }
}

#[test]
fn cache_does_not_extend_the_lifetime_of_a_token() {
    let (verifier, secret, now) = (Verifier::new("i", "a"), [7; 32], get_current_timestamp());
    for exp in [now - 1, now + 600] {
        let claims = serde_json::json!({ "iss": "i", "aud": "a", "exp": exp });
        let key = EncodingKey::from_secret(&secret).unwrap();
        let token = jsonwebtoken::encode(&Header::default(), &claims, &key).unwrap();
        let key = DecodingKey::from_secret(&secret).unwrap();
        verifier.verify(&token, &key, Algorithm::HS256).unwrap();
        assert_eq!(verifier.cached(&token).is_some(), exp > now);
    }
}
