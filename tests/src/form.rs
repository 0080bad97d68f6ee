//! A form of the web UI, with the values that a browser would submit.

use reqwest::Url;

use crate::Response;
use crate::visitor::{Visitor, text};

/// A form, and the button that submits it.
#[derive(Debug, Clone)]
pub struct Form {
    /// The path and the query that it posts to.
    pub target: String,
    fields: Vec<(String, String)>,
}

/// Returns the value of an attribute of the tag that `html` begins in.
fn attribute(html: &str, name: &str) -> Option<String> {
    let (_, rest) = html.split('>').next()?.split_once(&format!(" {name}=\""))?;
    rest.split('"').next().map(unescape)
}

fn has_flag(html: &str, name: &str) -> bool {
    let tag = html.split('>').next().unwrap_or_default();
    tag.split(' ').any(|word| word == name)
}

/// Returns the text that follows the tag that `html` begins in.
fn content(html: &str) -> String {
    let (_, rest) = html.split_once('>').unwrap_or_default();
    unescape(rest.split('<').next().unwrap_or_default().trim())
}

fn unescape(html: &str) -> String {
    let text = html.replace("&#34;", "\"").replace("&#39;", "'");
    let text = text.replace("&#60;", "<").replace("&#62;", ">");
    text.replace("&#38;", "&").replace("&amp;", "&")
}

fn fields(form: &str) -> Vec<(String, String)> {
    let inputs = form.split("<input").skip(1).filter_map(|input| {
        let is_box = attribute(input, "type").is_some_and(|kind| kind == "checkbox");
        let name = attribute(input, "name").filter(|_| !is_box || has_flag(input, "checked"))?;
        Some((name, attribute(input, "value").unwrap_or_default()))
    });
    let areas = form.split("<textarea").skip(1);
    let areas = areas.filter_map(|area| Some((attribute(area, "name")?, content(area))));
    let selects = form.split("<select").skip(1).filter_map(|select| {
        let mut options = select.split("</select>").next()?.split("<option").skip(1);
        let chosen = options.clone().find(|option| has_flag(option, "selected"));
        let chosen = chosen.or(options.next())?;
        let value = attribute(chosen, "value").unwrap_or_else(|| content(chosen));
        Some((attribute(select, "name")?, value))
    });
    inputs.chain(areas).chain(selects).collect()
}

impl Form {
    /// Opens a page, and reads the form of the button whose text or label begins with `button`.
    #[track_caller]
    pub fn open(visitor: &mut Visitor, page: &str, button: &str) -> Self {
        Self::of(&visitor.get(page).expect(200), page, button)
    }

    /// Like [`Self::open`], for a response from the address `page`.
    #[track_caller]
    pub fn of(response: &Response, page: &str, button: &str) -> Self {
        let html = text(response);
        let is_wanted = |tag: &&str| {
            let label = attribute(tag, "aria-label").unwrap_or_else(|| content(tag));
            label.starts_with(button)
        };
        // A button may follow its form.
        let found = html.split("<form").skip(1).find_map(|rest| {
            let pressed = rest.split("<button").skip(1).find(is_wanted)?;
            Some((rest.split("</form>").next()?, pressed))
        });
        let Some((form, pressed)) = found else {
            panic!("{page} has no button {button}: {html}");
        };
        let action = attribute(pressed, "formaction").or(attribute(form, "action"));
        let url = Url::parse(&format!("http://localhost{page}")).expect("a path");
        let url = url.join(&action.unwrap_or_default()).expect("an address");
        let mut fields = fields(form);
        fields.extend(attribute(pressed, "name").zip(attribute(pressed, "value")));
        Self {
            target: format!("{}?{}", url.path(), url.query().unwrap_or_default()),
            fields,
        }
    }

    /// Returns the value of a field.
    #[track_caller]
    pub fn value(&self, name: &str) -> &str {
        let field = self.fields.iter().find(|field| field.0 == name);
        &field.expect(name).1
    }

    /// Types into fields that the form has.
    #[must_use]
    #[track_caller]
    pub fn with(mut self, values: &[(&str, &str)]) -> Self {
        for (name, value) in values {
            let field = self.fields.iter_mut().find(|field| field.0 == *name);
            field.expect(name).1 = (*value).to_owned();
        }
        self
    }

    /// Submits the form.
    pub fn send(&self, visitor: &mut Visitor) -> Response {
        let fields = self.fields.iter();
        let fields = Vec::from_iter(fields.map(|(name, value)| (name.as_str(), value.as_str())));
        visitor.post(&self.target, &fields)
    }

    /// Submits the form, and follows its redirect.
    pub fn submit(&self, visitor: &mut Visitor) -> Response {
        let response = self.send(visitor);
        match response.status {
            303 => visitor.get(response.header("location")),
            _ => response,
        }
    }
}
