//! One line for Slack or Microsoft Teams. Nothing that a user or a remote wrote becomes markup.

use roadstead_base::format::{count, size, time};
use roadstead_cluster::metadata::events::notices::{
    CREDENTIAL_EXPIRING, EXCEPTION_EXPIRING, IMAGE_REFUSED, QUOTA_EXCEEDED, REPLICATION_FAILED,
    SCAN_FINISHED,
};
use roadstead_proto::rpc::state::Notice;
use roadstead_proto::rpc::state::event::Kind;
use serde_json::{Value, json};

use super::Report;
use crate::limits::CHAT_VALUE_CHARS_MAX;

const LINK_TEXT: &str = "Open";

/// `sha256:` and twelve digits.
const DIGEST_CHARS: usize = 19;

const SEVERITIES: [&str; 5] = ["critical", "high", "medium", "low", "unknown"];

enum Part {
    /// The registry's own words.
    Words(String),
    /// Text from elsewhere, without the characters that could end its quotation.
    Quoted(String),
}

#[derive(Default)]
struct Line(Vec<Part>);

impl Line {
    fn say(&mut self, words: impl Into<String>) -> &mut Self {
        self.0.push(Part::Words(words.into()));
        self
    }

    /// Adds `value` after `words`, or neither if it is empty.
    fn quote(&mut self, words: &str, value: &str) -> &mut Self {
        let value = String::from_iter(value.chars().take(CHAT_VALUE_CHARS_MAX).map(disarm));
        if !value.trim().is_empty() {
            self.say(words);
            self.0.push(Part::Quoted(value.trim().to_owned()));
        }
        self
    }
}

/// Replaces what begins a mention, a link, an entity or a template, ends a code span or the line,
/// or changes the direction of the text.
fn disarm(letter: char) -> char {
    match letter {
        '<' => '‹',
        '>' => '›',
        '&' => '＆',
        '`' => '\'',
        '{' => '(',
        '}' => ')',
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => ' ',
        _ if letter.is_control() || letter.is_whitespace() => ' ',
        _ => letter,
    }
}

fn line(report: &Report<'_>) -> Vec<Part> {
    let (mut line, image) = (Line::default(), report.reference());
    match (report.event.kind(), &report.event.notice) {
        (Kind::ManifestPush, _) => line.quote("Pushed ", &image),
        (Kind::ManifestPull, _) => line.quote("Pulled ", &image),
        (Kind::TagDelete, _) => line.quote("Deleted ", &image),
        (_, Some(notice)) => {
            announce(&mut line, report, notice);
            return line.0;
        }
        (_, None) => line.say("Test message from Roadstead"),
    }
    .quote(" by ", report.user);
    line.0
}

/// The details are missing if they concern more than the webhook's project.
fn announce(line: &mut Line, report: &Report<'_>, notice: &Notice) {
    let text = |key: &str| notice.texts.get(key).map_or("", String::as_str);
    let number = |key: &str| notice.numbers.get(key).copied();
    let expiry = || {
        let end = number("expires_at_unix_ms").unwrap_or_default();
        let has_ended = end <= report.event.at_unix_ms;
        let verb = if has_ended { "expired" } else { "expires" };
        format!(" {verb} at {}", time(end))
    };
    // The platforms of an index share its tag.
    let platform = match (text("index"), report.tag) {
        ("", _) | (_, "") => "",
        _ => notice.digest.get(..DIGEST_CHARS).unwrap_or_default(),
    };
    match notice.action.as_str() {
        SCAN_FINISHED if text("status") == "failed" => {
            line.quote("Could not scan ", &report.reference())
                .quote(", platform ", platform)
                .quote(": ", text("error"));
        }
        SCAN_FINISHED => {
            let found = SEVERITIES.into_iter().filter_map(|severity| {
                let count = number(severity).filter(|it| *it > 0)?;
                Some(format!("{count} {severity}"))
            });
            let found = Some(Vec::from_iter(found).join(", ")).filter(|it| !it.is_empty());
            line.quote("Scanned ", &report.reference())
                .quote(", platform ", platform)
                .say(format!(": {}", found.as_deref().unwrap_or("no findings")))
                .quote("; the scanner does not support ", text("unsupported_os"));
            if text("lacks_packages") == "true" {
                line.say("; the image has unchecked packages, so it may have more");
            }
        }
        QUOTA_EXCEEDED => {
            line.quote("A quota refused content for ", &report.repository);
            if let (Some(used), Some(limit)) = (number("used"), number("limit")) {
                line.say(format!(": {} of {} used", size(used), size(limit)));
                if let Some(requested) = number("requested") {
                    line.say(format!(", {} requested", size(requested)));
                }
            }
        }
        REPLICATION_FAILED => {
            line.say("Replication failed")
                .quote(" for ", &report.reference())
                .quote(" in rule ", text("rule"))
                .quote(": ", text("error"));
        }
        CREDENTIAL_EXPIRING => {
            let robot = match text("secret") {
                "" => "Robot ",
                _ => "The previous secret of robot ",
            };
            line.quote(robot, text("robot"))
                .quote("Token ", text("token"))
                .quote(" of ", text("user"))
                .say(expiry());
        }
        EXCEPTION_EXPIRING => {
            let images = count(number("images").unwrap_or_default(), "image");
            line.quote("The exception for ", text("id"))
                .say(expiry())
                .say(format!("; it is needed by {images}"))
                .quote(" in ", text("repositories"));
        }
        IMAGE_REFUSED => {
            line.quote("The pull gate refuses ", &report.reference())
                .quote(", which is in use by ", text("used_by"))
                .quote(": it ", text("reason"))
                .quote("; ", text("rule"));
        }
        action => {
            line.quote("Event ", action)
                .quote(" for ", &report.reference());
        }
    }
}

/// Code spans turn off formatting, and `verbatim` the automatic links and mentions.
pub(crate) fn slack(report: &Report<'_>) -> Value {
    let mut text = String::from_iter(line(report).into_iter().map(|part| match part {
        Part::Words(words) => words,
        Part::Quoted(value) => format!("`{value}`"),
    }));
    if let Some(link) = report.link() {
        text = format!("{text} · <{link}|{LINK_TEXT}>");
    }
    let section = json!({ "type": "mrkdwn", "text": text, "verbatim": true });
    json!({
        "text": text,
        "blocks": [{ "type": "section", "text": section }],
        "unfurl_links": false,
        "unfurl_media": false,
    })
}

/// An Adaptive Card. Unlike its other elements, a `TextRun` is not Markdown.
pub(crate) fn teams(report: &Report<'_>) -> Value {
    let mut runs = Vec::from_iter(line(report).into_iter().map(|part| match part {
        Part::Words(words) => json!({ "type": "TextRun", "text": words }),
        Part::Quoted(value) => json!({ "type": "TextRun", "text": value, "fontType": "Monospace" }),
    }));
    if let Some(link) = report.link() {
        let action = json!({ "type": "Action.OpenUrl", "url": link });
        runs.push(json!({ "type": "TextRun", "text": " · " }));
        runs.push(json!({ "type": "TextRun", "text": LINK_TEXT, "selectAction": action }));
    }
    json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "content": {
                "type": "AdaptiveCard",
                "version": "1.2",
                "body": [{ "type": "RichTextBlock", "inlines": runs }],
            },
        }],
    })
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::state::Event;

    use super::super::Site;
    use super::*;

    #[test]
    fn a_scan_without_packages_is_no_all_clear() {
        let event = Event {
            notice: Some(Notice {
                action: SCAN_FINISHED.to_owned(),
                texts: [("lacks_packages".to_owned(), "true".to_owned())].into(),
                ..Notice::default()
            }),
            ..Event::default()
        };
        let message = slack(&Report::new(&event, &Site::default(), None));
        assert!(message.to_string().contains("has unchecked packages"));
    }
}
