//! The section `middleware`. Distribution ships storage middleware only.

use std::time::Duration;

use roadstead_storage::middleware::{CloudFront, IpFilter, Middleware, Rewrite};
use url::Url;

use super::parameters::{
    address, flag, optional, parsed, report_error, required, required_address, warn,
};
use super::reader::{Section, expected};
use super::schema::{Key, Shape};
use super::storage::Driver;

pub(super) const KEYS: &[Key] = &[
    Key::list(
        "storage",
        &Shape::Section(&[
            Key::string("name", "`redirect`, `rewrite` or `cloudfront`."),
            Key::boolean("disabled", "Skip this entry.").default("false"),
            Key::section("options", OPTIONS),
        ]),
    ),
    Key::unsupported("registry", "content would bypass it"),
    Key::unsupported("repository", "content would bypass it"),
];

const OPTIONS: &[Key] = &[
    Key::string(
        "baseurl",
        "`redirect`, `cloudfront`: URL that serves the objects. Required.",
    ),
    Key::string("scheme", "`rewrite`: new scheme."),
    Key::string("host", "`rewrite`: new host, with an optional port."),
    Key::string(
        "trimpathprefix",
        "`rewrite`: prefix to remove from the path.",
    ),
    Key::string(
        "privatekey",
        "`cloudfront`: path of the RSA signing key. Required.",
    ),
    Key::string("keypairid", "`cloudfront`: ID of the public key. Required."),
    Key::duration(
        "duration",
        "`cloudfront`: validity of a URL, capped at `20m`.",
    )
    .default("20m"),
    Key::string(
        "ipfilteredby",
        "`cloudfront`: clients sent directly to S3: `none`, `aws` or `awsregion`.",
    )
    .default("none"),
    Key::string(
        "awsregion",
        "`cloudfront`: comma-separated regions for `awsregion`.",
    ),
    Key::duration(
        "updatefrequency",
        "`cloudfront`: time between IP range updates.",
    )
    .default("12h"),
    Key::ignored("updatefrenquency", "use updatefrequency"),
    Key::string("iprangesurl", "`cloudfront`: source of the IP ranges.").default(IP_RANGES_URL),
];

const IP_RANGES_URL: &str = "https://ip-ranges.amazonaws.com/ip-ranges.json";
const SECOND: Duration = Duration::from_secs(1);

/// Reads the enabled storage middleware, innermost first.
pub(super) fn read(root: &mut Section<'_>, driver: &Driver) -> Vec<Middleware> {
    let entries = root.section("middleware").sections("storage").into_iter();
    entries
        .filter_map(|mut entry| read_entry(&mut entry, driver))
        .collect()
}

fn read_entry(entry: &mut Section<'_>, driver: &Driver) -> Option<Middleware> {
    let name = required(entry, "name");
    // Marks the options as read for entries that are skipped.
    entry.entry("options");
    if flag(entry, "disabled", false) {
        return None;
    }
    match (name.as_str(), driver) {
        ("redirect", _) => {
            required_address(&mut entry.section("options"), "baseurl").map(Middleware::Redirect)
        }
        ("rewrite", _) => Some(Middleware::Rewrite(rewrite(&mut entry.section("options")))),
        ("cloudfront", Driver::S3(s3)) => cloudfront(&mut entry.section("options"), &s3.root),
        ("cloudfront", _) => {
            let message = "the cloudfront middleware is ignored: it requires the s3 driver";
            warn(entry, "name", message.to_owned());
            None
        }
        _ => {
            let message = format!(
                "{} must be redirect, rewrite or cloudfront",
                entry.name("name")
            );
            report_error(entry, "name", message);
            None
        }
    }
}

fn rewrite(options: &mut Section<'_>) -> Rewrite {
    let scheme = |text: &str| matches!(text, "http" | "https").then(|| text.to_owned());
    let host = |text: &str| {
        Url::parse(&format!("https://{text}")).ok()?;
        (!text.contains(['/', '\\', '?', '#', '@'])).then(|| text.to_owned())
    };
    Rewrite {
        scheme: parsed(
            options,
            "scheme",
            expected("http or https", "https"),
            scheme,
        ),
        host: parsed(
            options,
            "host",
            expected("a host name", "cdn.example.com"),
            host,
        ),
        trim_path_prefix: optional(options, "trimpathprefix").unwrap_or_default(),
    }
}

fn cloudfront(options: &mut Section<'_>, root: &str) -> Option<Middleware> {
    Some(Middleware::CloudFront(Box::new(CloudFront {
        root: root.to_owned(),
        private_key: required(options, "privatekey").into(),
        key_pair_id: required(options, "keypairid"),
        duration: options.duration("duration", SECOND, 20 * 60 * SECOND),
        ip_filter: ip_filter(options),
        base_url: required_address(options, "baseurl")?,
    })))
}

fn ip_filter(options: &mut Section<'_>) -> Option<IpFilter> {
    let interval = options.duration("updatefrequency", SECOND, 12 * 3600 * SECOND);
    let url = address(options, "iprangesurl", true).or_else(|| IP_RANGES_URL.parse().ok())?;
    options.entry("awsregion");
    let mode = |text: &str| {
        ["none", "aws", "awsregion"]
            .into_iter()
            .find(|mode| text.trim().eq_ignore_ascii_case(mode))
    };
    let regions = match parsed(
        options,
        "ipfilteredby",
        expected("none, aws or awsregion", "aws"),
        mode,
    )? {
        "aws" => Vec::new(),
        "awsregion" => required(options, "awsregion")
            .split(',')
            .map(|region| region.trim().to_lowercase())
            .collect(),
        _ => return None,
    };
    Some(IpFilter {
        url,
        regions,
        interval,
    })
}
