//! Renders untrusted Markdown. The result has no raw HTML, loads nothing, and links only to web and
//! mail addresses.

use pulldown_cmark::{
    Alignment, CodeBlockKind, CowStr, Event, HeadingLevel, LinkType, Options, Parser, Tag, TagEnd,
    html,
};
use url::Url;

const SCHEMES: [&str; 3] = ["http", "https", "mailto"];

/// Converts Markdown to HTML that is safe to embed in a page.
pub(crate) fn to_html(markdown: &str) -> String {
    let options = Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH;
    let mut links = OpenLinks::default();
    let events = Parser::new_ext(markdown, options).filter_map(|event| match event {
        Event::Html(text) | Event::InlineHtml(text) => Some(Event::Text(text)),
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
        Event::End(TagEnd::HtmlBlock) => Some(Event::End(TagEnd::Paragraph)),
        Event::End(TagEnd::Heading(level)) => Some(Event::End(TagEnd::Heading(demote(level)))),
        other => Some(other),
    });
    let mut output = String::new();
    html::push_html(&mut output, events);
    output
}

/// Removes what would become a `class` or `style` attribute.
fn start(tag: Tag<'_>) -> Tag<'_> {
    match tag {
        Tag::HtmlBlock => Tag::Paragraph,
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
