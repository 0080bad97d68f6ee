//! The keys that storage drivers and middleware share.

use roadstead_storage::limits::PART_BYTES_MIN;
use roadstead_storage::{Buffers, ObjectKey, Secret};
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use crate::limits::S3_ROOT_BYTES_MAX;
use crate::reading::{As, Place, form, text_form};
use crate::values::{Size, SizeText, http_url, is_plain, size};

pub(super) const NO_COPY: &str = "nothing is copied when an upload completes";

form!(Endpoint: String => Url, |text| endpoint(&text, true));

form!(Root: Option<String> => String, |text| {
    let wanted = "expected a key prefix of at most 512 bytes without empty or dot segments";
    root(&text.unwrap_or_default()).ok_or(wanted.to_owned())
});

text_form!(Container => String, "a name without slashes", |text| {
    root(text).filter(|name| !name.is_empty() && !name.contains('/'))
});

text_form!(UserAgent => String, "printable ASCII", |text| {
    text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ').then(|| text.to_owned())
});

form!(
    /// A password, without the line break that often ends a secret file.
    Password: String => Secret, |text| Ok(Secret::new(text.trim_end_matches(['\r', '\n'])))
);

form!(
    /// Distribution allows chunks below the minimum part size, so they are raised to it.
    Chunk: SizeText => u64, |text| {
        let bytes = size::bytes(&text.0).filter(|bytes| *bytes <= 1 << 30);
        Ok(bytes.ok_or("expected a size up to 1GiB")?.max(PART_BYTES_MIN))
    }
);

/// Parses a URL. As in Distribution, `is_secure` selects the scheme if the text has none.
pub(super) fn endpoint(text: &str, is_secure: bool) -> Result<Url, String> {
    if text.contains('@') {
        return Err("must not contain a user name or password".to_owned());
    }
    let url = match (text.contains("://"), is_secure) {
        (true, _) => http_url(text),
        (false, true) => http_url(&format!("https://{text}")),
        (false, false) => http_url(&format!("http://{text}")),
    };
    let wanted = "expected an http or https URL without credentials or a query";
    url.filter(is_plain).ok_or(wanted.to_owned())
}

fn root(text: &str) -> Option<String> {
    let root = text.trim_matches('/');
    let fits = root.is_empty() || ObjectKey::parse(root).is_ok();
    (fits && root.len() <= S3_ROOT_BYTES_MAX).then(|| root.to_owned())
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct BufferMemory {
    /// Memory for all uploads on a node. At least twice `chunksize`.
    #[serde(with = "As::<Size>")]
    #[schemars(extend("default" = "256MiB"))]
    buffermemory: u64,
}

impl BufferMemory {
    /// One part is sent while the next is received, so fewer than two would stall every upload.
    pub(super) fn bytes(&self, at: &Place<'_>, chunk_bytes: u64) -> Option<u64> {
        if at.has("buffermemory") && self.buffermemory < 2 * chunk_bytes {
            let wanted = "expected a size of at least twice the chunksize";
            return at.check("buffermemory", Err(wanted.to_owned()));
        }
        Some(self.buffermemory.max(2 * chunk_bytes))
    }

    pub(super) fn buffers(&self, at: &Place<'_>, chunk_bytes: u64) -> Option<Buffers> {
        Some(Buffers {
            chunk_bytes,
            total_bytes: self.bytes(at, chunk_bytes)?,
        })
    }
}
