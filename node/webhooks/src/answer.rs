//! What a receiver said when it rejected an event. It may quote the request, so secrets are removed.

use reqwest::Response;
use roadstead_config::Webhook;
use roadstead_proto::rpc::state::Delivery;

use crate::limits::{
    ANSWER_BYTES_READ, ANSWER_CHARS_MAX, PATH_TOKEN_BYTES_MIN, QUERY_TOKEN_BYTES_MIN,
};

const HIDDEN: &str = "(hidden)";

/// Precedes the answer in an error.
const SEPARATOR: &str = ": ";

/// Returns the error for a response that rejects an event: its status and the start of its body.
pub(crate) async fn describe(mut response: Response, config: &Webhook, route: &str) -> String {
    let mut body = Vec::new();
    while body.len() < ANSWER_BYTES_READ
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend_from_slice(&chunk[..chunk.len().min(ANSWER_BYTES_READ - body.len())]);
    }
    let is_whole = body.len() < ANSWER_BYTES_READ;
    let body = String::from_utf8_lossy(&body);
    // The start of a secret would not be recognized.
    let body = body.trim_end_matches(|it| !is_whole && is_in_token(it));
    let answer = hide(body, &secrets(config)).replace(char::is_control, " ");
    let answer = Vec::from_iter(answer.split_whitespace()).join(" ");
    let mut error = format!("endpoint returned {}{route}", response.status());
    if !answer.is_empty() {
        error.push_str(SEPARATOR);
        error.extend(answer.chars().take(ANSWER_CHARS_MAX));
    }
    error
}

/// Returns the error of a delivery without the answer, which only those who operate the webhook
/// may read.
pub(crate) fn omit(delivery: &Delivery) -> &str {
    match delivery.error.split_once(SEPARATOR) {
        Some((status, _)) if delivery.status > 0 => status,
        _ => &delivery.error,
    }
}

fn is_in_token(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_')
}

/// Returns the secrets, and the parts of them that remain when a receiver escapes or parses them.
fn secrets(config: &Webhook) -> Vec<String> {
    let url = &config.url;
    let mut secrets = Vec::from_iter(config.secret.as_deref());
    secrets.extend(url.password());
    secrets.extend(url.query());
    secrets.extend(Some(url.path()).filter(|it| *it != "/"));
    // A scheme, such as `Bearer`, may precede the credential.
    let values = config.headers.iter().flat_map(|it| &it.values);
    secrets.extend(values.filter_map(|it| it.split_whitespace().next_back()));
    let tokens = secrets
        .iter()
        .flat_map(|it| it.split(|it| !is_in_token(it)));
    let tokens = Vec::from_iter(tokens.filter(|it| it.len() >= PATH_TOKEN_BYTES_MIN));
    let values = url.query_pairs().map(|(_, value)| value.into_owned());
    let values = values.filter(|it| it.len() >= QUERY_TOKEN_BYTES_MIN);
    let secrets = secrets.into_iter().chain(tokens).map(str::to_owned);
    secrets.chain(values).collect()
}

/// Replaces the secrets in a text, in any letter case and even if they overlap.
fn hide(text: &str, secrets: &[String]) -> String {
    let (folded, mut is_secret) = (text.to_ascii_lowercase(), vec![false; text.len()]);
    for secret in secrets {
        for (start, found) in folded.match_indices(&secret.to_ascii_lowercase()) {
            is_secret[start..start + found.len()].fill(true);
        }
    }
    let mut shown = String::new();
    for (index, letter) in text.char_indices() {
        if !is_secret[index] {
            shown.push(letter);
        } else if !shown.ends_with(HIDDEN) {
            shown.push_str(HIDDEN);
        }
    }
    shown
}
