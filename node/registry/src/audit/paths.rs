//! Keeps the path of a webhook's URL, which can be a token, out of the description of a change.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use roadstead_config::resources::settings::secrets::{STORED, authority_end};

/// Captures the one or two values of the key `url`. Each is plain or quoted, and may be truncated.
static URLS: LazyLock<Regex> = LazyLock::new(|| {
    let value = r#"("(?:[^"\\]|\\.)*"?|[^ ;]+)"#;
    Regex::new(&format!("url: {value}(?: -> {value})?")).expect("the pattern is valid")
});

/// Returns the description of a webhook's change without the paths of its URLs.
pub fn hide_paths(description: &str) -> String {
    let hidden = URLS.replace_all(description, |found: &Captures<'_>| {
        let values = found.iter().skip(1).flatten();
        let values = Vec::from_iter(values.map(|value| without_path(value.as_str())));
        format!("url: {}", values.join(" -> "))
    });
    hidden.into_owned()
}

fn without_path(value: &str) -> String {
    let url = value.trim_matches('"');
    match authority_end(url) {
        Some(end) if !matches!(&url[end + 1..], "" | STORED) => {
            format!("{}/(hidden)", &url[..end])
        }
        _ => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_origin_of_each_url_remains() {
        for (description, expected) in [
            (
                "url: https://a/t0ken; x: 1",
                "url: https://a/(hidden); x: 1",
            ),
            (
                r#"url: "https://a/t; \"u?(stored)" -> http://b:1/v"#,
                "url: https://a/(hidden) -> http://b:1/(hidden)",
            ),
            (
                "url: https://a/t -> (none)",
                "url: https://a/(hidden) -> (none)",
            ),
            (
                r#"url: "https://a/t= (truncated)"#,
                "url: https://a/(hidden)",
            ),
            (
                r#"url: "https://a/(stored)""#,
                r#"url: "https://a/(stored)""#,
            ),
            ("url: https://a/", "url: https://a/"),
        ] {
            assert_eq!(hide_paths(description), expected);
            assert_eq!(hide_paths(expected), expected);
        }
    }
}
