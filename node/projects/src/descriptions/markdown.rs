//! Renders untrusted Markdown. The result has no raw HTML, loads nothing, and links only to web and
//! mail addresses. Of the HTML in the text, comments are dropped, `<br>` breaks the line, and the
//! rest stays text.

use std::mem::take;

use pulldown_cmark::{
    Alignment, CodeBlockKind, CowStr, Event, HeadingLevel, LinkType, Options, Parser, Tag, TagEnd,
    html,
};
use url::Url;

const SCHEMES: [&str; 3] = ["http", "https", "mailto"];

/// Converts Markdown to HTML that is safe to embed in a page.
pub fn to_html(markdown: &str) -> String {
    let options = Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH;
    let mut links = OpenLinks::default();
    let mut block = String::new();
    let events =
        Parser::new_ext(markdown, options).flat_map(|event| without_html(event, &mut block));
    let events = events.filter_map(|event| match event {
        // An image becomes a link, so that the reader's browser contacts no other host.
        Event::Start(
            Tag::Link {
                link_type,
                dest_url,
                ..
            }
            | Tag::Image {
                link_type,
                dest_url,
                ..
            },
        ) => links.open(link_type, &dest_url),
        Event::End(TagEnd::Link | TagEnd::Image) => links.close(),
        Event::Start(tag) => Some(Event::Start(start(tag))),
        Event::End(TagEnd::Heading(level)) => Some(Event::End(TagEnd::Heading(demote(level)))),
        other => Some(other),
    });
    let mut output = String::new();
    html::push_html(&mut output, events);
    output
}

/// Replaces an event of HTML. `block` collects the lines of a block, because a comment can span them.
fn without_html<'a>(event: Event<'a>, block: &mut String) -> Vec<Event<'a>> {
    match event {
        Event::InlineHtml(html) => as_text(&html),
        Event::Html(line) => {
            block.push_str(&line);
            Vec::new()
        }
        Event::Start(Tag::HtmlBlock) => Vec::new(),
        Event::End(TagEnd::HtmlBlock) => {
            let mut events = as_text(&take(block));
            let is_blank =
                |event: &Event<'_>| matches!(event, Event::Text(text) if text.trim().is_empty());
            if events.iter().all(is_blank) {
                return Vec::new();
            }
            events.insert(0, Event::Start(Tag::Paragraph));
            events.push(Event::End(TagEnd::Paragraph));
            events
        }
        other => vec![other],
    }
}

/// Returns only text and line breaks.
fn as_text(html: &str) -> Vec<Event<'static>> {
    let (mut events, mut text, mut rest) = (Vec::new(), String::new(), html);
    while let Some(start) = rest.find('<') {
        text.push_str(&rest[..start]);
        rest = &rest[start..];
        if rest.starts_with("<!--") {
            // A comment without an end stays, so that it cannot hide the rest of the document.
            let Some((_, after)) = rest[2..].split_once("-->") else {
                break;
            };
            rest = after;
        } else if let Some(after) = after_line_break(rest) {
            events.extend([Event::Text(take(&mut text).into()), Event::HardBreak]);
            rest = after;
        } else {
            text.push('<');
            rest = &rest[1..];
        }
    }
    events.push(Event::Text((text + rest).into()));
    events
}

/// Returns what follows a leading `<br>`, `<br />` or `</br>`.
fn after_line_break(html: &str) -> Option<&str> {
    let tag = html.strip_prefix("</").or_else(|| html.strip_prefix('<'))?;
    let (name, rest) = tag.split_at_checked(2)?;
    let rest = name.eq_ignore_ascii_case("br").then(|| rest.trim_start())?;
    rest.strip_prefix("/>").or_else(|| rest.strip_prefix('>'))
}

/// Removes what would become a `class` or `style` attribute.
fn start(tag: Tag<'_>) -> Tag<'_> {
    match tag {
        Tag::CodeBlock(_) => Tag::CodeBlock(CodeBlockKind::Indented),
        Tag::Table(columns) => Tag::Table(vec![Alignment::None; columns.len()]),
        Tag::Heading { level, .. } => Tag::Heading {
            level: demote(level),
            id: None,
            classes: Vec::new(),
            attrs: Vec::new(),
        },
        other => other,
    }
}

/// The page has its own top-level heading.
fn demote(level: HeadingLevel) -> HeadingLevel {
    HeadingLevel::try_from(level as usize + 1).unwrap_or(level)
}

/// The links and images that enclose the current event. HTML cannot nest links, so at most one of
/// them is rendered.
#[derive(Default)]
struct OpenLinks {
    depth: usize,
    rendered_at: Option<usize>,
}

impl OpenLinks {
    fn open(&mut self, link_type: LinkType, destination: &str) -> Option<Event<'static>> {
        self.depth += 1;
        let url = match link_type {
            LinkType::Email => Url::parse(&format!("mailto:{destination}")),
            _ => Url::parse(destination),
        };
        let url = url
            .ok()
            .filter(|url| self.rendered_at.is_none() && SCHEMES.contains(&url.scheme()))?;
        self.rendered_at = Some(self.depth);
        Some(Event::Start(Tag::Link {
            link_type: LinkType::Inline,
            dest_url: String::from(url).into(),
            title: CowStr::Borrowed(""),
            id: CowStr::Borrowed(""),
        }))
    }

    fn close(&mut self) -> Option<Event<'static>> {
        let rendered = self.rendered_at.take_if(|depth| *depth == self.depth);
        self.depth -= 1;
        rendered.map(|_| Event::End(TagEnd::Link))
    }
}
