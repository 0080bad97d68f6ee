//! Puts the reason for a refused read into a header and, for `HEAD`, into the status line.
//!
//! containerd resolves a tag with `HEAD`, and shows only the status line to its user. HTTP/2 has no
//! reason phrase.

use std::collections::BTreeSet;
use std::sync::Mutex;

use actix_web::http::Method;
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::{HttpRequest, HttpResponse};
use roadstead_base::runtime::mutex::lock;
use roadstead_remote::sites::REFUSAL;

use crate::limits::{REASON_PHRASE_BYTES_MAX, REASON_PHRASES_MAX};

/// actix-web accepts only a static phrase, so each distinct one is kept until the process ends.
static PHRASES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());

/// Adds `message` to the head of a response to `GET` or `HEAD`.
pub(crate) fn explain(request: &HttpRequest, response: &mut HttpResponse, message: &str) {
    if !request.method().is_safe() {
        return;
    }
    // The client knows what it requested. Without the name, most images share their phrase.
    let reason = match message.split_once(' ') {
        Some((name, reason)) if name.contains('@') => format!("the content {reason}"),
        _ => message.to_owned(),
    };
    let reason = reason.replace(|it: char| it != ' ' && !it.is_ascii_graphic(), "?");
    let reason = &reason[..reason.len().min(REASON_PHRASE_BYTES_MAX)];
    if let Ok(value) = HeaderValue::from_str(reason) {
        response
            .headers_mut()
            .insert(HeaderName::from_static(REFUSAL), value);
    }
    if request.method() != Method::HEAD {
        return;
    }
    let standard = response.status().canonical_reason().unwrap_or_default();
    let phrase = format!("{standard}: {reason}");
    let mut phrases = lock(&PHRASES);
    if !phrases.contains(phrase.as_str()) && phrases.len() < REASON_PHRASES_MAX {
        phrases.insert(phrase.clone().leak());
    }
    response.head_mut().reason = phrases.get(phrase.as_str()).copied();
}
