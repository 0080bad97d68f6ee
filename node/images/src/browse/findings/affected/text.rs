//! Refuses the texts that a search cannot match, because finding nothing would read as an all-clear.

use roadstead_cluster::scans::Query;

use crate::browse::Error;

const FORMS: &str = "specify the ID of a vulnerability, such as CVE-2021-44228, or part of one \
                     package name without a version, such as log4j-core";

/// Begin the IDs of advisories that a scanner can know without reporting them.
const UNREPORTED: [&str; 16] = [
    "alas", "alas2", "alas2023", "alsa", "cwe", "elsa", "fedora", "glsa", "gms", "go", "osv",
    "pysec", "rlsa", "rustsec", "snyk", "usn",
];

/// Returns the text to search for, unless no ID or package could contain it.
pub(super) fn normalize(text: &str) -> Result<String, Error> {
    // Advisories and word processors use typographic dashes.
    let text = text.replace(|it| matches!(it, '\u{2010}'..='\u{2015}' | '\u{2212}'), "-");
    let rest = text.strip_prefix("cve");
    let rest = rest.map(|it| it.trim_start_matches(['-', '_', ' ']));
    let is_like_cve = rest.is_some_and(|it| !it.starts_with(char::is_alphabetic));
    let is_word = !text.is_empty() && text.chars().all(|it| it.is_ascii_graphic() && it != ',');
    if !is_word || is_like_cve && !Query::new(&text).is_cve() {
        return Err(Error::Invalid(FORMS.to_owned()));
    }
    Ok(text)
}

/// Checks a text that nothing has matched. A few packages do have such names.
pub(super) fn check_unmatched(text: &str) -> Result<(), Error> {
    let starts_with_digit = |it: &str| it.starts_with(|it: char| it.is_ascii_digit());
    let (family, number) = text.split_once('-').unwrap_or_default();
    if UNREPORTED.contains(&family) && (starts_with_digit(number) || family == "snyk") {
        return Err(Error::Invalid(format!(
            "no verdict names {}, but scanners do not report every advisory; search for its CVEs",
            text.to_ascii_uppercase()
        )));
    }
    let is_version = |part: &str| {
        let numbers = part.trim_start_matches('v').split_once('.');
        numbers.is_some_and(|(major, rest)| major.parse::<u64>().is_ok() && starts_with_digit(rest))
    };
    let is_in_name = |it: char| it.is_ascii_alphanumeric() || "+-./:_".contains(it);
    // npm's scopes begin with `@`.
    let is_name = text.trim_start_matches('@').chars().all(is_in_name)
        && text.contains(char::is_alphabetic)
        && !text.split(['-', ':', '_', '/']).any(is_version)
        && !["pkg:", "cpe:", "/"].iter().any(|it| text.starts_with(it))
        && !text.contains("://")
        && !text.ends_with(".jar")
        && !text.split('.').skip(1).any(|it| it == "so")
        && (!text.contains("cve-") || Query::new(text).is_cve());
    if !is_name {
        return Err(Error::Invalid(FORMS.to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_or_a_reported_id_can_be_absent() {
        let names = "cve-2021-44228 ghsa-jfh8-c2jp-5v3q dsa-5022-1 rhsa-2024:1234 openssl libssl1.1 \
                     gcc-12 libstdc++6 @babel/core org.sonatype:nexus golang.org/x/net go-git alsa-lib";
        for text in names.split_whitespace() {
            assert!(check_unmatched(text).is_ok(), "{text}");
        }
        let others = "demo@1.0 demo@1 demo=1.0 demo:1.0 demo-1.0 demo_1.0 demo<2 demo* xz-v5.6.1 5.6.1 \
                      pkg:deb/debian/demo https://example.test/cve-2021-44228 2021-44228 \
                      cve-2021-44228. (cve-2021-44228) log4j-core.jar liblzma.so.5 /usr/bin/xz \
                      usn-6854-1 go-2024-2687 rustsec-2023-0071 snyk-js-lodash-567746";
        for text in others.split_whitespace() {
            assert!(check_unmatched(text).is_err(), "{text}");
        }
    }
}
