//! What other products require of a webhook request. The rules for the four deployment tools are
//! from their source as of August 2026, and those for Slack and Teams from their documentation.

use aws_lc_rs::hmac;
use roadstead_tests::receiver::{Check, Delivery, Receiver};
use roadstead_tests::wait::{LONG, until};
use serde_json::Value;

/// The secret that every receiver is configured with.
pub(super) const TOKEN: &str = "shared-with-the-receiver";

/// The receivers of Harbor's format.
pub(super) const HARBOR: [(&str, Check); 5] = [
    ("image-updater", image_updater),
    ("kargo", kargo),
    ("keel", keel),
    ("flux", is_authorized),
    ("flux-hmac", flux_hmac),
];

/// Waits for `count` requests, and returns their bodies. All must have been accepted.
#[track_caller]
pub(super) fn accepted(receiver: &Receiver, count: usize) -> Vec<Value> {
    let requests = until(&format!("{count} requests arrive"), LONG, || {
        Some(receiver.deliveries()).filter(|it| it.len() >= count)
    });
    for request in &requests {
        assert_eq!(request.status, 200, "{}", request.json());
    }
    requests.iter().map(Delivery::json).collect()
}

fn require(holds: bool, problem: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| problem.to_owned())
}

fn header<'a>(request: &'a Delivery, name: &str) -> &'a str {
    request.headers.get(name).map_or("", String::as_str)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The header must be the bare secret. Flux's `harbor` receiver checks nothing else.
fn is_authorized(request: &Delivery) -> Result<(), String> {
    require(header(request, "authorization") == TOKEN, "wrong secret")
}

/// Go refuses a value of the wrong type for a field that it decodes.
fn decode_harbor(request: &Delivery) -> Result<Value, String> {
    let body = request.json();
    let is_typed = body["occur_at"].is_i64()
        && body["operator"].is_string()
        && body["event_data"]["resources"].is_array();
    require(is_typed, "cannot decode").map(|()| body)
}

fn image_updater(request: &Delivery) -> Result<(), String> {
    kargo(request)?;
    require(request.target.contains("type=harbor"), "no type in the URL")?;
    let is_json = header(request, "content-type").contains("application/json");
    require(is_json, "wrong content type")?;
    let data = &request.json()["event_data"];
    require(!text(&data["resources"][0]["tag"]).is_empty(), "no tag")?;
    let name = text(&data["repository"]["repo_full_name"]);
    require(!name.is_empty(), "no repository")
}

fn kargo(request: &Delivery) -> Result<(), String> {
    is_authorized(request)?;
    let body = decode_harbor(request)?;
    require(body["type"] == "PUSH_ARTIFACT", "not a push")
}

/// Keel takes the registry, the repository and the tag from one image reference.
fn keel(request: &Delivery) -> Result<(), String> {
    let body = decode_harbor(request)?;
    let image = &body["event_data"]["resources"][0];
    let (host, rest) = text(&image["resource_url"])
        .split_once('/')
        .unwrap_or_default();
    require(host.contains(['.', ':']), "this would be Docker Hub")?;
    let tag = rest.split_once(':').unwrap_or_default().1;
    require(tag == text(&image["tag"]), "another tag")
}

fn flux_hmac(request: &Delivery) -> Result<(), String> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, TOKEN.as_bytes());
    let tag = hmac::sign(&key, &request.body);
    let hex = String::from_iter(tag.as_ref().iter().map(|it| format!("{it:02x}")));
    let signature = header(request, "x-signature").split_once('=');
    require(signature == Some(("sha256", &hex)), "wrong signature")
}

pub(super) fn image_updater_cloudevents(request: &Delivery) -> Result<(), String> {
    let is_structured = header(request, "content-type") == "application/cloudevents+json";
    require(is_structured, "wrong content type")?;
    let body = request.json();
    require(body["specversion"] == "1.0", "no version")?;
    require(text(&body["type"]).contains("image"), "not a push")?;
    let mut fields = ["registry", "repository", "tag"].into_iter();
    let is_whole = fields.all(|it| !text(&body["data"][it]).is_empty());
    require(is_whole, "no image")
}

pub(super) fn slack(request: &Delivery) -> Result<(), String> {
    let body = request.json();
    require(!text(&body["text"]).is_empty(), "no_text")?;
    let length = text(&body["blocks"][0]["text"]["text"]).chars().count();
    require((1..=3_000).contains(&length), "invalid_blocks")
}

pub(super) fn teams(request: &Delivery) -> Result<(), String> {
    let body = request.json();
    let card = &body["attachments"][0];
    let is_card = body["type"] == "message"
        && card["contentType"] == "application/vnd.microsoft.card.adaptive"
        && card["content"]["type"] == "AdaptiveCard";
    require(is_card, "no card")
}
