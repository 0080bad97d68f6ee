//! Bounded reading of responses.

use std::time::Duration;

use bytes::Bytes;
use chrono::{DateTime, Utc};
use reqwest::{Response, StatusCode};
use roadstead_storage::proxy;
use serde_json::Value;
use tokio::time::timeout;
use url::Url;

use crate::Error;
use crate::limits::{PAUSE_DEFAULT, PAUSE_MAX, QUOTED_MAX, RESPONSE_TIMEOUT, SMALL_BYTES_MAX};
use crate::sites::REFUSAL;

pub(crate) fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

pub(crate) fn is_denial(response: &Response) -> bool {
    matches!(response.status().as_u16(), 401 | 403)
}

pub(crate) fn location(response: &Response) -> Result<Url, Error> {
    let location =
        header(response, "location").ok_or_else(|| Error::invalid("no Location header"))?;
    response.url().join(location).map_err(Error::invalid)
}

pub(crate) async fn body(mut response: Response, bytes_max: usize) -> Result<Bytes, Error> {
    let read = async {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            if body.len() + chunk.len() > bytes_max {
                return Err(Error::invalid("the document is too large"));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Bytes::from(body))
    };
    timeout(RESPONSE_TIMEOUT, read)
        .await
        .map_err(|_| Error::Timeout)?
}

/// Converts an unsuccessful response to an error.
pub(crate) async fn successful(response: Response) -> Result<Response, Error> {
    let status = response.status();
    let pause = header(&response, "retry-after").and_then(|text| retry_after(text, Utc::now()));
    match (status, pause) {
        _ if status.is_success() => Ok(response),
        (StatusCode::TOO_MANY_REQUESTS, _) | (StatusCode::SERVICE_UNAVAILABLE, Some(_)) => {
            Err(Error::Throttled(pause.unwrap_or(PAUSE_DEFAULT)))
        }
        (StatusCode::FORBIDDEN | StatusCode::SERVICE_UNAVAILABLE, _)
            if header(&response, REFUSAL).is_some() =>
        {
            let reason = printable(header(&response, REFUSAL).unwrap_or_default());
            Err(Error::Refused { status, reason })
        }
        _ => {
            // Callers take a 401 or 404 with a detail for the registry's own.
            let route = proxy::route(response.url()).filter(|_| status != 401 && status != 404);
            let body = body(response, SMALL_BYTES_MAX).await.unwrap_or_default();
            let document: Value = serde_json::from_slice(&body).unwrap_or_default();
            let field = |name: &str| document["errors"][0][name].as_str();
            let message = field("message").unwrap_or_default();
            let detail = field("code").map(|code| printable(&format!(": {code}: {message}")));
            let detail = detail.or(route.map(|route| format!(": {route}")));
            Err(Error::Status {
                status,
                detail: detail.unwrap_or_default(),
            })
        }
    }
}

/// Makes remote text safe for logs and terminals.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .filter(|it| !it.is_control())
        .take(QUOTED_MAX)
        .collect()
}

/// Parses the value of a `Retry-After` header.
pub fn retry_after(text: &str, now: DateTime<Utc>) -> Option<Duration> {
    let pause = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => (DateTime::parse_from_rfc2822(text).ok()?.to_utc() - now)
            .to_std()
            .unwrap_or_default(),
    };
    Some(pause.min(PAUSE_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_a_delay_or_a_date() {
        let now = "2015-10-21T07:28:00Z".parse().unwrap();
        for (text, seconds) in [
            ("7", Some(7)),
            ("18446744073709551615", Some(3600)),
            ("Wed, 21 Oct 2015 07:30:00 GMT", Some(120)),
            ("Wed, 21 Oct 2015 07:00:00 GMT", Some(0)),
            ("-1", None),
        ] {
            assert_eq!(
                retry_after(text, now),
                seconds.map(Duration::from_secs),
                "{text}"
            );
        }
    }
}
