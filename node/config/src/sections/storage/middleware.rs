//! The section `middleware`. Distribution ships storage middleware only.

use std::path::PathBuf;
use std::time::Duration;

use roadstead_storage::middleware::{CloudFront, IpFilter, Middleware, Rewrite};
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::Driver;
use super::parameters::Endpoint;
use crate::reading::{As, Place, text_form};

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("unsupported" = {
    "registry": "content would bypass it",
    "repository": "content would bypass it",
}))]
pub(crate) struct MiddlewareKeys {
    // A disabled entry is `None`.
    storage: Vec<Option<Entry>>,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("unset" = "blank"))]
struct Entry {
    /// `redirect`, `rewrite` or `cloudfront`.
    name: Name,
    /// Skip this entry.
    #[serde(rename = "disabled")]
    _is_disabled: bool,
    options: Options,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Name {
    Redirect,
    Rewrite,
    CloudFront,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("ignored" = {"updatefrenquency": "use updatefrequency"}))]
struct Options {
    /// `redirect`, `cloudfront`: URL that serves the objects. Required.
    #[serde(with = "As::<Option<Endpoint>>")]
    baseurl: Option<Url>,
    /// `rewrite`: new scheme.
    #[schemars(extend("enum" = ["http", "https"]))]
    scheme: Option<String>,
    /// `rewrite`: new host, with an optional port.
    #[serde(with = "As::<Option<Host>>")]
    host: Option<String>,
    /// `rewrite`: prefix to remove from the path.
    trimpathprefix: Option<String>,
    /// `cloudfront`: path of the RSA signing key. Required.
    privatekey: Option<PathBuf>,
    /// `cloudfront`: ID of the public key. Required.
    keypairid: Option<String>,
    /// `cloudfront`: validity of a URL, capped at `20m`.
    #[schemars(extend("default" = "20m", "shortest" = "1s"))]
    duration: Duration,
    /// `cloudfront`: clients sent directly to S3: `none`, `aws` or `awsregion`.
    #[serde(with = "As::<Filter>")]
    #[schemars(extend("default" = "none"))]
    ipfilteredby: String,
    /// `cloudfront`: comma-separated regions for `awsregion`.
    awsregion: Option<String>,
    /// `cloudfront`: time between IP range updates.
    #[schemars(extend("default" = "12h", "shortest" = "1s"))]
    updatefrequency: Duration,
    /// `cloudfront`: source of the IP ranges.
    #[serde(with = "As::<Endpoint>")]
    #[schemars(extend("default" = "https://ip-ranges.amazonaws.com/ip-ranges.json"))]
    iprangesurl: Url,
}

text_form!(Host => String, "a host name", |text| {
    Url::parse(&format!("https://{text}")).ok()?;
    (!text.contains(['/', '\\', '?', '#', '@'])).then(|| text.to_owned())
});

text_form!(Filter => String, "none, aws or awsregion", |text| {
    Some(text.trim().to_lowercase()).filter(|it| ["none", "aws", "awsregion"].contains(&it.as_str()))
});

impl MiddlewareKeys {
    /// Returns the enabled storage middleware, innermost first.
    pub(crate) fn finish(self, at: &Place<'_>, driver: &Driver) -> Vec<Middleware> {
        let entries = self.storage.into_iter().zip(at.items("storage"));
        entries
            .filter_map(|(entry, at)| entry?.finish(&at, driver))
            .collect()
    }
}

impl Entry {
    fn finish(self, entry: &Place<'_>, driver: &Driver) -> Option<Middleware> {
        let (options, at) = (self.options, entry.at("options"));
        Some(match (self.name, driver) {
            (Name::Redirect, _) => Middleware::Redirect(at.require("baseurl", options.baseurl)?),
            (Name::Rewrite, _) => Middleware::Rewrite(Rewrite {
                scheme: options.scheme,
                host: options.host,
                trim_path_prefix: options.trimpathprefix.unwrap_or_default(),
            }),
            (Name::CloudFront, Driver::S3(s3)) => {
                Middleware::CloudFront(options.cloudfront(&at, &s3.root)?.into())
            }
            (Name::CloudFront, _) => {
                entry.warn("the cloudfront middleware is ignored: it requires the s3 driver");
                return None;
            }
        })
    }
}

impl Options {
    fn cloudfront(self, at: &Place<'_>, root: &str) -> Option<CloudFront> {
        let regions = match self.ipfilteredby.as_str() {
            "aws" => Some(Vec::new()),
            "awsregion" => {
                let list = at.require("awsregion", self.awsregion)?;
                Some(list.split(',').map(|it| it.trim().to_lowercase()).collect())
            }
            _ => None,
        };
        Some(CloudFront {
            root: root.to_owned(),
            base_url: at.require("baseurl", self.baseurl)?,
            private_key: at.require("privatekey", self.privatekey)?,
            key_pair_id: at.require("keypairid", self.keypairid)?,
            duration: self.duration,
            ip_filter: regions.map(|regions| IpFilter {
                url: self.iprangesurl,
                regions,
                interval: self.updatefrequency,
            }),
        })
    }
}
