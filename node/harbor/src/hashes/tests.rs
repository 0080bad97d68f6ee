use super::*;

/// A real Harbor wrote the hashes of `shop+ci` and `alice`.
const EXPORT: &str = "\
kind,name,version,salt,hash
robot,shop+ci,sha256,cdR1oJ9ESDCzIYFlaYZXJTzTc42EJehx,bb71011271e53f734199cd362a2dfc46
robot,robot$old,sha256,,
user,alice,pbkdf2_sha256,NIcXHKJ25Z61UwbVk8upObNHOiJSJa6e,7a9c8c1392247c1c41ce3459012e01e6
user,\"b,o;b\",sha1,oTYTlI2AZlV6zvC1xQP5oHLaE3YVb9D9,d97364e0a4e4610fdbca3a6d0033ccc4
";

fn parse(text: &str) -> Result<Hashes, String> {
    Hashes::parse(text.as_bytes())
}

#[test]
fn each_version_of_hash_accepts_only_its_secret() {
    let hashes = parse(EXPORT).unwrap();
    for (hash, secret) in [
        (hashes.robot("shop+ci"), "Secret-1-shop-ci"),
        (hashes.user("alice"), "Alice-pass-1"),
        (hashes.user("b,o;b"), "Carol-pass-1"),
    ] {
        let hash = Pbkdf2::parse(hash.unwrap()).unwrap();
        assert!(hash.verify(secret.as_bytes()) && !hash.verify(b"other"));
    }
    assert_eq!(hashes.robot("robot$old"), None);
    assert_eq!(hashes.user("shop+ci"), None);
}

#[test]
fn the_export_is_read_however_it_was_saved() {
    let with = |separator| {
        let separated = EXPORT.replace("b,o", "b_o").replace(',', separator);
        separated.replace("b_o", "b,o")
    };
    let table = with(" | ").replacen('\n', "\n------+------\n", 1) + "(4 rows)\n\n";
    let texts = [
        EXPORT.trim_end().to_owned(),
        format!("\u{feff}{}", EXPORT.replace('\n', "\r\n")),
        EXPORT.replace('\n', "\r\r\n"),
        format!("Defaulted container \"database\" out of: database, init\n{EXPORT}COPY 4\n"),
        EXPORT.repeat(2),
        with(";"),
        with("\t"),
        table,
    ];
    let utf16 = format!("\u{feff}{EXPORT}");
    let utf16 = Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes));
    let expected = parse(EXPORT).unwrap();
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
        let is_same = Hashes::parse(&bytes).unwrap() == expected;
        assert!(is_same, "{}", bytes.escape_ascii());
    }
}

#[test]
fn a_damaged_export_is_refused_without_quoting_it() {
    let start = EXPORT.find("user,alice").unwrap();
    let length = EXPORT[start..].find('\n').unwrap();
    for end in start + 1..start + length {
        let error = parse(&EXPORT[..end]).err().unwrap();
        assert!(error.starts_with("line 4: "), "{error}");
        assert!(!error.contains("alice"), "{error}");
    }
    let twice = EXPORT.replace("\"b,o;b\"", "alice");
    let unknown = EXPORT.replace("sha1", "argon2");
    for (text, reason) in [
        ("", "header"),
        ("ERROR:  relation \"robot\" does not exist", "header"),
        (twice.as_str(), "another hash"),
        (unknown.as_str(), "not supported"),
    ] {
        assert!(parse(text).err().unwrap().contains(reason), "{reason}");
    }
}

#[test]
fn every_robot_gets_a_valid_name_of_its_own() {
    for name in ["shop+ci", "deploy", "shop+a.b_c-d"] {
        assert_eq!(robot_name(name), name);
    }
    let (long, longer) = ("a".repeat(65), "a".repeat(66));
    let names = ["CI", "Ci", "c i", "a+b", "é", "-", &long, &longer];
    let names = names.map(|it| robot_name(&format!("shop+{it}")));
    for (index, name) in names.iter().enumerate() {
        assert!(name.starts_with("shop+"), "{name}");
        assert_eq!(validate_owned_name("robot", name), Ok(()));
        assert!(!names[..index].contains(name), "{name}");
    }
}
